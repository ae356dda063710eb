//! Maintains the index of holder details that waiting messages read (`messages/holders.rs`).
//!
//! A request composes its own timeout message and cannot read other requests, so the details are
//! kept in the context. No decision depends on them.

use super::Ledger;
use crate::data::Uid;
use crate::messages::HolderDetails;

impl Ledger {
    /// Updates the index after a request was reconciled.
    pub(super) fn update_holder_details(&mut self, uid: &Uid) {
        let (request, now) = (self.requests.get(uid), self.context.now.server);
        let index = &mut self.context.holder_details;
        match request.and_then(|request| HolderDetails::of(request.view(), now)) {
            Some(details) => index.insert(uid.clone(), details),
            None => index.remove(uid),
        };
    }
}

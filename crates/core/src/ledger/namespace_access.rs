//! Isolates served namespaces that the controller cannot read (docs/internals/design.md 5.4).
//!
//! An absent namespace is empty. A denied one may contain holders, so the limits that serve it are
//! quarantined, and all others continue.
//!
//! After a 403, the controller reads the Namespace, because only a 404 proves that it is absent.
//! The quarantine ends once it is absent, or has been listed and searched again.

use std::collections::BTreeSet;

use super::Ledger;
use crate::data::{HolderKind, LimitKind, Name, NamespaceAccess};

impl Ledger {
    /// Returns `false` if a list of all requests must omit this namespace.
    pub fn can_list(&self, namespace: &Name) -> bool {
        !self.unlisted_namespaces.contains(namespace)
    }

    pub(super) fn on_namespace_access(&mut self, name: &Name, access: NamespaceAccess) {
        self.recounts.invalidate_list();
        if access == NamespaceAccess::Readable {
            self.unlisted_namespaces.remove(name);
        } else {
            self.unlisted_namespaces.insert(name.clone());
        }

        if access == NamespaceAccess::Absent {
            for kind in [LimitKind::Limit, LimitKind::Lock] {
                self.on_limits_listed(kind, Some(name), Vec::new());
            }
            for kind in [HolderKind::Pod, HolderKind::Claim, HolderKind::Job] {
                self.on_relist_complete(kind, Some(name), &BTreeSet::new());
            }
        }

        let is_denied = access == NamespaceAccess::Denied;
        for key in self.context.limits.set_denied(name, is_denied) {
            if self.leads() {
                self.emit_quarantine(&key);
            }
            self.enqueue_requests_of(&key);
            self.enqueue_limit_and_family(&key);
        }
    }
}

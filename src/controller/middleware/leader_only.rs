//! Restricts writes to the leader: a write starts only under a valid mandate, and is cancelled when
//! the mandate expires.
//!
//! Reads and Lease requests need no mandate. A write without a mandate waits for the next one; if
//! it is stale by then, it fails with a conflict. A cancelled write has an unknown outcome, like
//! any write that gets no response.

use std::future::Future;

use super::intercepted::{Intercepted, Interceptor, WriteKind};
use crate::controller::kube_transport::SharedTransport;
use crate::controller::transport::Failure;
use crate::election::MandateSeen;

/// An interceptor that allows writes only while this process is the leader.
pub(in crate::controller) struct LeaderOnly(MandateSeen);

/// Wraps a transport so that writes require a mandate.
pub(in crate::controller) fn leader_only(
    transport: SharedTransport,
    mandate: MandateSeen,
) -> Intercepted<LeaderOnly> {
    let interceptor = LeaderOnly(mandate);
    Intercepted {
        transport,
        interceptor,
    }
}

impl Interceptor for LeaderOnly {
    async fn intercept<T: Send>(
        &self,
        _kind: WriteKind,
        request: impl Future<Output = Result<T, Failure>> + Send,
    ) -> Result<T, Failure> {
        let mandate = self.0.clone();
        mandate.begun().await;
        tokio::select! {
            biased;
            result = request => result,
            () = mandate.ended() => Err(Failure::Unknown(
                "leadership expired while the request was in flight".to_owned(),
            )),
        }
    }
}

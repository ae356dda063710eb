//! Chooses how often the watches reconnect.
//!
//! Each watch request costs a connection, a SNAT port and audit events, and a short one escapes a
//! silent server sooner. Only the leader needs that, and it opens about one connection per second.

use crate::controller::config::{IDLE_WATCH_SECONDS, WATCH_SECONDS_MAX, WATCH_SECONDS_MIN};
use crate::controller::kube_transport::SharedTransport;
use crate::election::MandateSeen;

/// Sets the duration of `watches` watches, and shortens it when this replica becomes the leader.
pub(in crate::controller) async fn pace(
    transport: SharedTransport,
    watches: usize,
    mandate: Option<MandateSeen>,
) {
    let as_leader = leader_seconds(watches);
    if let Some(mandate) = mandate {
        transport.set_watch_seconds(as_leader.max(IDLE_WATCH_SECONDS));
        mandate.begun().await;
    }
    transport.set_watch_seconds(as_leader);
}

fn leader_seconds(watches: usize) -> u32 {
    u32::try_from(watches)
        .unwrap_or(u32::MAX)
        .clamp(WATCH_SECONDS_MIN, WATCH_SECONDS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn up_to_50_namespaces_reconnect_once_per_second() {
        assert_eq!(leader_seconds(6), WATCH_SECONDS_MIN);
        for watches in (1..=50).map(|namespaces| 5 * namespaces) {
            assert!(watches <= leader_seconds(watches) as usize);
        }
        assert!(leader_seconds(usize::MAX) * 9 / 8 < 295);
    }
}

//! Encodes the host and network namespace of a process in its session name.
//!
//! Name locks ([`crate::engine::name_lock`]) are only visible within one network namespace. A
//! process in a nested container can inherit the pod's environment variables but have a separate
//! namespace, so it cannot tell who is using a name. Session names therefore have the form
//! `SESSION-MACHINE-NETWORK`, which records where the previous holder ran.

use sha2::{Digest as _, Sha256};

use crate::data::random;

/// Length of the machine hash and of the network hash.
const HASH_LENGTH: usize = 8;

/// Generates a session name for this process.
pub(crate) fn new_session() -> String {
    let random = random::name("");
    match local_host_id() {
        Some((machine, network)) => format!("{random}-{machine}-{network}"),
        None => random,
    }
}

/// Returns whether a free name lock, as observed by session `own`, proves that session `previous`
/// has stopped.
///
/// It does if both share a network namespace, or if the machine has rebooted since. Sessions
/// without a host ID are assumed to be local.
pub(crate) fn lock_proves_exit(previous: &str, own: &str) -> bool {
    match (parse_host_id(previous), parse_host_id(own)) {
        (Some((previous, from)), Some((machine, network))) => {
            previous != machine || from == network
        }
        _ => true,
    }
}

fn parse_host_id(session: &str) -> Option<(&str, &str)> {
    let (rest, network) = session.rsplit_once('-')?;
    let (_, machine) = rest.rsplit_once('-')?;
    Some((machine, network))
}

/// Returns hashes of the boot ID and the network namespace, or `None` on platforms without network
/// namespaces.
fn local_host_id() -> Option<(String, String)> {
    let boot = std::fs::read("/proc/sys/kernel/random/boot_id").ok()?;
    let network = std::fs::read_link("/proc/self/ns/net")
        .ok()?
        .into_os_string()
        .into_encoded_bytes();
    Some((short_hash(&boot), short_hash(&network)))
}

fn short_hash(text: &[u8]) -> String {
    let hash: [u8; 32] = Sha256::digest(text).into();
    let first = hash.first_chunk().copied().unwrap_or_default();
    random::letters(u128::from_le_bytes(first), HASH_LENGTH)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_name_proves_nothing_about_another_network() {
        let own = "own-mmmmmmmm-nnnnnnnn";
        assert!(lock_proves_exit("former-mmmmmmmm-nnnnnnnn", own));
        assert!(!lock_proves_exit("former-mmmmmmmm-oooooooo", own));
        assert!(
            lock_proves_exit("former-llllllll-oooooooo", own),
            "the machine was rebooted"
        );
        assert!(
            lock_proves_exit("former", own),
            "a session from an older client"
        );
    }

    #[test]
    fn sessions_are_unique_and_share_the_host_id() {
        let (one, other) = (new_session(), new_session());
        assert_ne!(one, other);
        assert_eq!(parse_host_id(&one), parse_host_id(&other));
        assert!(one.len() <= sluice_api::claim::MAX_SESSION_LENGTH);
    }
}

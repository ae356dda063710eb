//! Inter-process locks on claim names within a pod.
//!
//! A process that locks a name knows that no previous holder of that name is still running.
//! Identical concurrent requests get different names.
//!
//! On Linux, the lock is an abstract Unix socket bound in the network namespace that the pod's
//! containers share. Only one process can bind it, and the kernel frees it however that process
//! exits. No data is sent over it. Only pod-bound claims lock their names. Other platforms do not
//! run pods, so there the lock only covers the current process.
//!
//! The guardian of `sluice run` may briefly outlive it, together with the command. The guardian
//! therefore holds a second lock for the name, and the next owner of the name waits until that one
//! is free too.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::data::locked;

/// Maximum number of identical concurrent requests from one container.
pub(crate) const NUMBERS_MAX: u32 = 1_000;
/// Poll interval while waiting for a name to become free.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// Socket address prefix for claim name locks.
#[cfg(target_os = "linux")]
const PREFIX: &str = "sluice/claim/";
/// Socket address prefix for guardian locks.
#[cfg(target_os = "linux")]
const GUARD_PREFIX: &str = "sluice/guard/";

/// The name locks held by one client.
#[derive(Debug, Default)]
pub(crate) struct NameLocks {
    taken: Arc<Mutex<BTreeMap<String, NameHeld>>>,
}

/// A locked name. It is freed on drop, or when the process exits.
#[derive(Debug)]
pub(crate) struct NameLock {
    name: String,
    taken: Arc<Mutex<BTreeMap<String, NameHeld>>>,
}

impl NameLocks {
    /// Locks a name. Returns `None` if a live process in this pod holds it.
    pub(crate) fn take(&self, name: &str) -> Option<NameLock> {
        let handle = held(name)?;
        let name = name.to_owned();
        locked(&self.taken).insert(name.clone(), handle);
        let taken = Arc::clone(&self.taken);
        Some(NameLock { name, taken })
    }

    /// Locks the first free name among `name-0`, `name-1` and so on.
    pub(crate) fn take_numbered(&self, name: &str) -> Option<NameLock> {
        (0..NUMBERS_MAX).find_map(|number| self.take(&format!("{name}-{number}")))
    }

    /// Closes the sockets that a forked child inherited, so that the names become free when the
    /// parent frees them. If another thread was locking a name during the fork, the sockets stay
    /// open until the child exits.
    pub(crate) fn abandon(&self) {
        if let Ok(mut taken) = self.taken.try_lock() {
            taken.clear();
        }
    }
}

impl NameLock {
    /// Returns whether the guardian of a previous `sluice run` with this name is still terminating
    /// its command.
    pub(crate) fn is_guarded(&self) -> bool {
        #[cfg(target_os = "linux")]
        return linux::is_bound(GUARD_PREFIX, &self.name);
        #[cfg(not(target_os = "linux"))]
        false
    }

    /// Returns the name.
    pub(crate) fn as_str(&self) -> &str {
        &self.name
    }
}

impl Drop for NameLock {
    fn drop(&mut self) {
        locked(&self.taken).remove(&self.name);
    }
}

/// Waits until no process in this pod holds the name. A child spawned by another thread inherits
/// our sockets for a few milliseconds, until it calls `exec`.
pub(crate) async fn wait_until_free(name: &str) {
    while is_taken(name) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The lock that a guardian holds while it supervises a command running under the named claim.
#[derive(Debug)]
#[doc(hidden)]
pub struct LockedName {
    #[cfg(target_os = "linux")]
    _bound: Option<std::os::unix::net::UnixDatagram>,
}

impl LockedName {
    /// Locks the name. This fails only if another process guards the same name, which is harmless
    /// because the next holder waits for both to exit.
    #[doc(hidden)]
    pub fn by(name: &str) -> Self {
        #[cfg(target_os = "linux")]
        return Self {
            _bound: linux::bound(GUARD_PREFIX, name),
        };
        #[cfg(not(target_os = "linux"))]
        {
            let _ = name;
            Self {}
        }
    }
}

#[cfg(target_os = "linux")]
pub(crate) use linux::is_taken;
#[cfg(target_os = "linux")]
use linux::{NameHeld, held};

#[cfg(target_os = "linux")]
mod linux {
    use std::os::linux::net::SocketAddrExt as _;
    use std::os::unix::net::{SocketAddr, UnixDatagram};

    /// The socket that holds a name while it is open.
    pub(crate) type NameHeld = UnixDatagram;

    /// Locks a name, unless a live process in this pod holds it.
    pub(crate) fn held(name: &str) -> Option<NameHeld> {
        bound(super::PREFIX, name)
    }

    /// Returns whether a live process in this pod holds the name.
    pub(crate) fn is_taken(name: &str) -> bool {
        is_bound(super::PREFIX, name)
    }

    pub(crate) fn bound(prefix: &str, name: &str) -> Option<UnixDatagram> {
        UnixDatagram::bind_addr(&address(prefix, name)?).ok()
    }

    /// Probes the name without binding it, even briefly.
    pub(crate) fn is_bound(prefix: &str, name: &str) -> bool {
        let address = address(prefix, name);
        UnixDatagram::unbound()
            .ok()
            .zip(address)
            .is_some_and(|(socket, address)| socket.connect_addr(&address).is_ok())
    }

    fn address(prefix: &str, name: &str) -> Option<SocketAddr> {
        SocketAddr::from_abstract_name(format!("{prefix}{name}")).ok()
    }
}

#[cfg(not(target_os = "linux"))]
pub(crate) use elsewhere::is_taken;
#[cfg(not(target_os = "linux"))]
use elsewhere::{NameHeld, held};

#[cfg(not(target_os = "linux"))]
mod elsewhere {
    use std::collections::BTreeSet;
    use std::sync::Mutex;

    use crate::data::locked;

    static TAKEN: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

    #[derive(Debug)]
    pub(crate) struct NameHeld(String);

    pub(crate) fn held(name: &str) -> Option<NameHeld> {
        let name = name.to_owned();
        locked(&TAKEN).insert(name.clone()).then(|| NameHeld(name))
    }

    pub(crate) fn is_taken(name: &str) -> bool {
        locked(&TAKEN).contains(name)
    }

    impl Drop for NameHeld {
        fn drop(&mut self) {
            locked(&TAKEN).remove(&self.0);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);

    async fn assert_becomes_free(name: &str) {
        timeout(TIMEOUT, wait_until_free(name)).await.unwrap();
    }

    fn unused(what: &str) -> String {
        format!("test-{what}-{}-{}", std::process::id(), fastrand::u64(..))
    }

    #[tokio::test]
    async fn locked_name_makes_the_next_request_use_another_number() {
        let (name, names) = (unused("one"), NameLocks::default());
        let first = names.take_numbered(&name).unwrap();
        let second = names.take_numbered(&name).unwrap();
        assert_eq!(first.as_str(), format!("{name}-0"));
        assert_eq!(second.as_str(), format!("{name}-1"));
        assert!(NameLocks::default().take(first.as_str()).is_none());
        drop(first);
        assert_becomes_free(&format!("{name}-0")).await;
        let third = names.take_numbered(&name).unwrap();
        assert_eq!(third.as_str(), format!("{name}-0"));
        drop(second);
    }

    #[tokio::test]
    async fn forked_child_closes_its_inherited_locks() {
        let (name, copies) = (unused("fork"), NameLocks::default());
        let copy = copies.take(&name).unwrap();
        copies.abandon();
        assert_becomes_free(&name).await;
        let own = NameLocks::default();
        let next = own.take(&name).unwrap();
        drop(copy);
        assert!(own.take(&name).is_none());
        drop(next);
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn released_name_becomes_free_while_processes_spawn() {
        let (name, names) = (unused("started"), NameLocks::default());
        let starts = std::thread::spawn(|| {
            for _ in 0..50 {
                std::process::Command::new("true").status().unwrap();
            }
        });
        while !starts.is_finished() {
            let taken = names.take(&name).unwrap();
            tokio::time::sleep(POLL_INTERVAL).await;
            drop(taken);
            assert_becomes_free(&name).await;
        }
        starts.join().unwrap();
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn guardian_that_outlives_its_sluice_run_is_detected() {
        let (name, names) = (unused("guard"), NameLocks::default());
        let previous = names.take(&name).unwrap();
        assert!(!previous.is_guarded());
        let guardian = LockedName::by(&name);
        drop(previous);
        assert_becomes_free(&name).await;
        let next = names.take(&name).unwrap();
        assert!(next.is_guarded());
        drop(guardian);
        let ended = async {
            while next.is_guarded() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        timeout(TIMEOUT, ended).await.unwrap();
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn longest_claim_name_fits() {
        let name = format!("pod-{}-{}", "f".repeat(24), NUMBERS_MAX);
        assert!(NameLocks::default().take(&name).is_some());
    }
}

//! A read-write lock on the machine, which each test of the tier `timed` takes first.
//!
//! These tests need a responsive API server. Most cause little load and run concurrently.

use tokio::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};

static MACHINE: RwLock<()> = RwLock::const_new(());

/// Waits until no timed test is saturating the machine.
pub(crate) async fn share() -> RwLockReadGuard<'static, ()> {
    MACHINE.read().await
}

/// Waits until no other timed test is running, for a test that saturates the machine.
pub(crate) async fn reserve() -> RwLockWriteGuard<'static, ()> {
    MACHINE.write().await
}

//! The `sluice::` paths that the SDK's doc examples use.
//!
//! A dependency on `kube-sluice` itself would rebuild the SDK's tests after every edit of the CLI or
//! the controller.

pub use sluice_api as api;
pub use sluice_client as client;

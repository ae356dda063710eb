//! Read-only checks of the installation: the CRDs and the admission policies.

pub(super) mod crd_check;
pub(super) mod policy_check;

//! Ledger configuration.

use super::bounds::{FINISHED_CLAIM_RETENTION, NAMESPACE_REQUESTS_KB, REQUESTS_KB};
use super::ids::Name;
use super::time::Span;

/// The configuration of a ledger.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Options {
    /// A random ID for this process, used in batch IDs.
    pub process: Name,
    /// Whether to emit Kubernetes events. Benchmarks measure both settings.
    pub events: bool,
    /// Options that apply to all claims.
    pub claims: ClaimOptions,
    /// Memory quotas for requests.
    pub memory: MemoryBounds,
    /// Whether statuses are stored in etcd. If so, writes of large statuses are throttled to avoid
    /// filling it.
    pub spares_etcd: bool,
}

/// Memory quotas for tracked requests, in kilobytes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct MemoryBounds {
    /// The quota for the nominal size of the requests of one namespace: 2 per limit of a request.
    pub namespace: usize,
    /// The quota for the real size of all requests.
    pub total: usize,
}

impl MemoryBounds {
    /// No quotas, for a ledger that only tracks its own user's requests.
    pub const NONE: Self = Self {
        namespace: usize::MAX,
        total: usize::MAX,
    };
}

impl Default for MemoryBounds {
    fn default() -> Self {
        Self {
            namespace: NAMESPACE_REQUESTS_KB,
            total: REQUESTS_KB,
        }
    }
}

/// Options that apply to all claims.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct ClaimOptions {
    /// How long a denied, timed-out or revoked claim is retained, so that it can be read.
    pub ended: Span,
    /// How long a released claim is retained. If zero, the claim is deleted immediately and
    /// `Released` is never written.
    pub released: Span,
    /// Whether clients may reuse a grant for successive acquisitions.
    pub reuse: bool,
}

impl Default for ClaimOptions {
    fn default() -> Self {
        Self {
            ended: FINISHED_CLAIM_RETENTION,
            released: Span(0),
            reuse: true,
        }
    }
}

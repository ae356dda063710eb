//! Derives the memory budget for waiting pods and claims from the container's memory limit.

use crate::ledger::MemoryBounds;
use crate::ledger::bounds::REQUEST_KB;

/// The cgroup v2 memory limit: a number of bytes, or `max`.
const CGROUP_LIMIT_PATH: &str = "/sys/fs/cgroup/memory.max";
/// Memory reserved for the rest of the controller: code, connections and the largest list page.
const RESERVED_BYTES: u64 = 96 * 1024 * 1024;

/// Returns the memory bounds for a controller that tracks up to `requests_per_namespace` requests
/// in each namespace.
pub(in crate::cli) fn bounds(requests_per_namespace: u32) -> MemoryBounds {
    let requests = usize::try_from(requests_per_namespace).unwrap_or(usize::MAX);
    let limit = std::fs::read_to_string(CGROUP_LIMIT_PATH).ok();
    let total = limit.as_deref().and_then(request_budget);
    MemoryBounds {
        namespace: requests.saturating_mul(REQUEST_KB),
        total: total.unwrap_or_else(|| MemoryBounds::default().total),
    }
}

/// Returns the kilobytes available for requests under the cgroup `limit`, or `None` if unlimited.
fn request_budget(limit: &str) -> Option<usize> {
    let bytes: u64 = limit.trim().parse().ok()?;
    usize::try_from(bytes.saturating_sub(RESERVED_BYTES) / 1024).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_budget_reserves_process_overhead() {
        assert_eq!(request_budget("268435456\n"), Some(160 * 1024));
        assert_eq!(request_budget("1048576"), Some(0));
        assert_eq!(request_budget("max\n"), None);
    }
}

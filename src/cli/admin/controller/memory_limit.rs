//! Derives the memory budget for waiting pods and claims from the container's memory limit.

use crate::ledger::MemoryBounds;
use crate::ledger::bounds::REQUEST_KB;

/// The memory limit in cgroup v2 and v1: a number of bytes, or `max`.
const CGROUP_LIMIT_PATHS: [&str; 2] = [
    "/sys/fs/cgroup/memory.max",
    "/sys/fs/cgroup/memory/memory.limit_in_bytes",
];
/// cgroup v1 reports a value above this if there is no limit.
const LIMIT_BYTES_MAX: u64 = 1 << 60;
/// The part of the limit that the controller plans to use.
const USABLE_PERCENT: u64 = 85;
/// Memory reserved for the rest of the controller: code, connections, limits and lists in progress.
const RESERVED_BYTES: u64 = 56 * 1024 * 1024;

/// Disables transparent huge pages, which inflate the heap on nodes that always supply them. Child
/// processes inherit the setting, so only the controller uses it.
pub(crate) fn disable_huge_pages() {
    #[cfg(target_os = "linux")]
    if let Err(error) = nix::sys::prctl::set_thp_disable(true) {
        tracing::warn!(%error, "failed to disable transparent huge pages; memory usage may be higher");
    }
}

/// Returns the memory bounds for a controller that tracks up to `requests_per_namespace` requests
/// in each namespace.
pub(crate) fn bounds(requests_per_namespace: u32) -> MemoryBounds {
    let requests = usize::try_from(requests_per_namespace).unwrap_or(usize::MAX);
    let total = CGROUP_LIMIT_PATHS
        .iter()
        .find_map(|path| std::fs::read_to_string(path).ok())
        .as_deref()
        .and_then(request_budget);
    MemoryBounds {
        namespace: requests.saturating_mul(REQUEST_KB),
        total: total.unwrap_or_else(|| MemoryBounds::default().total),
    }
}

/// Returns the kilobytes available for requests under the cgroup `limit`, or `None` if unlimited.
fn request_budget(limit: &str) -> Option<usize> {
    let bytes: u64 = limit.trim().parse().ok()?;
    if bytes > LIMIT_BYTES_MAX {
        return None;
    }
    let usable = bytes / 100 * USABLE_PERCENT;
    usize::try_from(usable.saturating_sub(RESERVED_BYTES) / 1024).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_budget_reserves_process_overhead() {
        assert_eq!(request_budget("268435456\n"), Some(165_478));
        assert_eq!(request_budget("9223372036854771712\n"), None);
        assert_eq!(request_budget("1048576"), Some(0));
        assert_eq!(request_budget("max\n"), None);
    }
}

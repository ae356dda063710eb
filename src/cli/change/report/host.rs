//! The canonical form of host names and addresses, in which uses and holders are compared.

use std::net::IpAddr;

/// The canonical form of all loopback addresses and names.
pub(super) const LOCALHOST: &str = "localhost";
/// Maximum host name length on Linux. Longer pod names are truncated.
const HOST_CHARS: usize = 63;

/// Normalizes a name for comparison: lowercased, without its domain, and truncated to the host name
/// limit. IP addresses are only canonicalized.
pub(super) fn normalize_host(name: &str) -> String {
    match name.parse().map(|address: IpAddr| address.to_canonical()) {
        Ok(address) if address.is_loopback() => LOCALHOST.to_owned(),
        Ok(address) => address.to_string(),
        Err(_) => {
            let first = name.split('.').next().unwrap_or_default();
            let truncated: String = first.chars().take(HOST_CHARS).collect();
            // The kubelet removes a hyphen that truncation leaves at the end.
            truncated.trim_end_matches('-').to_lowercase()
        }
    }
}

/// Returns `true` if `name` is an IP address.
pub(super) fn is_address(name: &str) -> bool {
    name.parse::<IpAddr>().is_ok()
}

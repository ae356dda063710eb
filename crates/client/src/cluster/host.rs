//! The host name and IP addresses that a client records in its claims. `sluice report` matches them
//! against the users of a resource, so that it does not count a holder twice.
//!
//! Nothing is resolved through DNS, and no packet is sent.

use std::net::IpAddr;

use serde_json::{Value, json};
use sluice_api::names;

use crate::data::host_name;

/// The maximum number of recorded addresses. Further ones are omitted.
const ADDRESSES_MAX: usize = 16;

/// Returns the annotations for this host. An unknown value is `null`, which a merge patch removes.
pub(super) fn annotations() -> Value {
    let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
    let addresses = join(interfaces.iter().map(if_addrs::Interface::ip));
    json!({(names::HOST): host_name(), (names::ADDRESSES): addresses})
}

/// Lists the distinct addresses that can identify a host.
fn join(addresses: impl Iterator<Item = IpAddr>) -> Option<String> {
    let mut listed: Vec<String> = Vec::new();
    for address in addresses {
        let is_link_local = match address {
            IpAddr::V4(address) => address.is_link_local(),
            IpAddr::V6(address) => address.is_unicast_link_local(),
        };
        let text = address.to_string();
        let is_useful = !is_link_local && !address.is_loopback() && !listed.contains(&text);
        if is_useful && listed.len() < ADDRESSES_MAX {
            listed.push(text);
        }
    }

    (!listed.is_empty()).then(|| listed.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_distinct_routable_addresses_are_listed() {
        let listed = |addresses: &str| join(addresses.split(' ').map(|text| text.parse().unwrap()));
        assert_eq!(
            listed("10.1.0.7 127.0.0.1 169.254.0.9 10.1.0.7 ::1 fe80::2 fd00::7").as_deref(),
            Some("10.1.0.7,fd00::7")
        );
        assert_eq!(listed("127.0.0.1"), None);
        let many = join((0..99).map(|last| IpAddr::from([10, 0, 0, last])));
        assert_eq!(many.unwrap().split(',').count(), ADDRESSES_MAX);
    }
}

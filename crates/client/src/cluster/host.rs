//! The host name and IP addresses that a client records in its claims. `sluice report` matches them
//! against the users of a resource, so that it does not count a holder twice.
//!
//! Nothing is resolved through DNS, and no packet is sent.

use std::fs::File;
use std::io::Read as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

use serde_json::{Value, json};
use sluice_api::names;

use crate::data::host_name;

/// The maximum number of recorded addresses. Further ones are omitted.
const ADDRESSES_MAX: usize = 16;
/// The maximum number of bytes read from each of the kernel's tables.
const TABLE_BYTES_MAX: u64 = 1 << 20;

/// Returns the annotations for this host. An unknown value is `null`, which a merge patch removes.
///
/// `server` is the host of the API server's URL.
pub(super) fn annotations(server: Option<&str>) -> Value {
    let routed = server.and_then(source_address).into_iter();
    let ipv4 = table("/proc/net/fib_trie");
    let ipv6 = table("/proc/net/if_inet6");
    let addresses = join(routed.chain(local_ipv4(&ipv4)).chain(local_ipv6(&ipv6)));
    json!({(names::HOST): host_name(), (names::ADDRESSES): addresses})
}

/// Returns the address from which this host reaches `server`, if that is an IP address. This also
/// works on systems without `/proc`.
fn source_address(server: &str) -> Option<IpAddr> {
    let server: IpAddr = server.trim_matches(['[', ']']).parse().ok()?;
    let any = match server {
        IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
    };

    // Connecting a UDP socket only selects a route.
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect((server, 443)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// Reads one of the kernel's tables. It is empty if the system has none.
fn table(path: &str) -> String {
    let mut text = String::new();
    let read =
        File::open(path).and_then(|file| file.take(TABLE_BYTES_MAX).read_to_string(&mut text));
    read.map(|_| text).unwrap_or_default()
}

/// Parses `fib_trie`, in which a line with the route's type follows each address.
fn local_ipv4(table: &str) -> impl Iterator<Item = IpAddr> {
    let pairs = table.lines().zip(table.lines().skip(1));
    let local = pairs.filter(|(_, route)| route.trim() == "/32 host LOCAL");
    local.filter_map(|(address, _)| address.split_whitespace().last()?.parse().ok())
}

/// Parses `if_inet6`, whose lines start with an address in hexadecimal.
fn local_ipv6(table: &str) -> impl Iterator<Item = IpAddr> {
    table.lines().filter_map(|line| {
        let bits = u128::from_str_radix(line.split_whitespace().next()?, 16).ok()?;
        Some(IpAddr::V6(bits.into()))
    })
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
        let entry = |address: &str, route: &str| format!("  |-- {address}\n     {route}\n");
        let ipv4 = [
            entry("10.1.0.0", "/24 link UNICAST"),
            entry("10.1.0.7", "/32 host LOCAL"),
            entry("10.1.0.255", "/32 link BROADCAST"),
            entry("127.0.0.1", "/32 host LOCAL"),
            entry("169.254.0.9", "/32 host LOCAL"),
        ];
        let ipv4 = ipv4.concat().repeat(2);
        let ipv6 = "00000000000000000000000000000001 01 80 10 80 lo\n\
                    fe800000000000000000000000000002 02 40 20 80 eth0\n\
                    fd000000000000000000000000000007 02 40 00 80 eth0\n";
        let listed = join(local_ipv4(&ipv4).chain(local_ipv6(ipv6)));
        assert_eq!(listed.as_deref(), Some("10.1.0.7,fd00::7"));
        assert_eq!(join(source_address("127.0.0.1").into_iter()), None);
        let many = join((0..99).map(|last| IpAddr::from([10, 0, 0, last])));
        assert_eq!(many.unwrap().split(',').count(), ADDRESSES_MAX);
    }
}

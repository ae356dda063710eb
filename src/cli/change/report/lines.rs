//! Parses the script's output: lines of the form `HOST [COUNT]`.
//!
//! A line that could mean another count is rejected rather than counted as one use.

use std::net::IpAddr;

use super::host::is_address;
use super::uses::Use;
use crate::ledger::SlotCount;

/// Maximum count on one line.
const COUNT_MAX: SlotCount = 1_000_000;
/// Maximum sum of all counts. The controller rejects a report that exceeds `u32`.
const TOTAL_MAX: SlotCount = 1_000_000_000;
/// Maximum number of characters of a line to quote in an error.
const QUOTED_CHARS: usize = 80;
/// The lowest port that clients connect from. A lower number after a colon may be a count.
const CLIENT_PORT_MIN: u16 = 1024;
/// Words that tools print for a missing value, a failure or a column heading.
const NOT_HOSTS: [&str; 18] = [
    "null",
    "nil",
    "none",
    "undefined",
    "unknown",
    "true",
    "false",
    "ok",
    "error",
    "failed",
    "host",
    "hostname",
    "name",
    "user",
    "address",
    "client_addr",
    "count",
    "total",
];

/// A line that cannot be interpreted with certainty.
#[derive(Debug, thiserror::Error)]
#[error("printed {quoted:?} in line {number}; {problem}")]
pub(super) struct InvalidLine {
    quoted: String,
    number: usize,
    problem: LineError,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
enum LineError {
    #[error(
        "expected a host name or address, then optionally a space and a count, such as \"desk-1 17\""
    )]
    Syntax,
    #[error(
        "expected a host before the count, such as \"desk-1 17\", or \"unknown 17\" for uses \
         that are all outside Sluice"
    )]
    NoHost,
    #[error(
        "this looks like a heading or a missing value; omit the line, or add a count if it is a host"
    )]
    NotAHost,
    #[error("the number after the colon may be a port or a count; add the count after a space")]
    PortOrCount,
    #[error("a total would count the other lines twice; omit the line")]
    Total,
    #[error("the count must be at most {COUNT_MAX} on a line and {TOTAL_MAX} in total")]
    TooLarge,
}

/// Returns the uses in `text`. Blank lines are ignored.
pub(super) fn parse_uses(text: &str) -> Result<Vec<Use>, InvalidLine> {
    let lines = text
        .trim_start_matches('\u{feff}')
        .lines()
        .zip(1..)
        .filter(|(line, _)| !line.trim().is_empty());
    let has_several = lines.clone().nth(1).is_some();

    let mut total: SlotCount = 0;
    let mut parse = |line| {
        let (host, count) = parse_line(line)?;
        total += count;
        if has_several && host.eq_ignore_ascii_case("total") {
            Err(LineError::Total)
        } else if total > TOTAL_MAX {
            Err(LineError::TooLarge)
        } else {
            Ok(Use::new(host, count))
        }
    };

    lines
        .map(|(line, number)| {
            parse(line).map_err(|problem| InvalidLine {
                quoted: line.chars().take(QUOTED_CHARS).collect(),
                number,
                problem,
            })
        })
        .collect()
}

fn parse_line(line: &str) -> Result<(&str, SlotCount), LineError> {
    let mut words = line.split_whitespace();
    let (Some(word), count, None) = (words.next(), words.next(), words.next()) else {
        return Err(LineError::Syntax);
    };
    let (host, port) = split_host(word)?;

    let is_placeholder = NOT_HOSTS
        .iter()
        .any(|placeholder| host.eq_ignore_ascii_case(placeholder));
    let count = match count {
        Some(count) => count.parse().map_err(|_| LineError::Syntax)?,
        // Such as `1e3` and `NaN`.
        None if host.parse::<f64>().is_ok() => return Err(LineError::NoHost),
        None if is_placeholder => return Err(LineError::NotAHost),
        None if port.is_some_and(|port| port < CLIENT_PORT_MIN) => {
            return Err(LineError::PortOrCount);
        }
        None => 1,
    };
    if count <= COUNT_MAX {
        Ok((host, count))
    } else {
        Err(LineError::TooLarge)
    }
}

/// Returns the host and the port of `HOST`, `USER@HOST`, `HOST:PORT`, `[IPV6]:PORT`, `IPV6%ZONE`,
/// `IPV4/32` or `IPV6/128`.
fn split_host(word: &str) -> Result<(&str, Option<u16>), LineError> {
    let word = match word.split_once('@') {
        Some((user, host)) if is_name(user) => host,
        _ => word,
    };
    if let Some(address) = address(word) {
        return Ok((address, None));
    }

    let (host, port) = match word.rsplit_once(':') {
        Some((host, port)) => (host, Some(port.parse().map_err(|_| LineError::Syntax)?)),
        None => (word, None),
    };
    match address(host) {
        Some(address) => Ok((address, port)),
        None if !is_name(host) => Err(LineError::Syntax),
        None if host.contains(char::is_alphabetic) => Ok((host, port)),
        None if host.parse::<f64>().is_ok() => Err(LineError::NoHost),
        None => Err(LineError::Syntax),
    }
}

/// Returns the address of a single host without its brackets, zone or prefix length.
fn address(text: &str) -> Option<&str> {
    let bracketed = text
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    let text = bracketed.unwrap_or(text);
    if let Some((address, length)) = text.split_once('/') {
        let is_v4 = address.parse::<IpAddr>().ok()?.is_ipv4();
        return (length == if is_v4 { "32" } else { "128" }).then_some(address);
    }

    let zoned = text.split_once('%').filter(|(_, zone)| is_name(zone));
    Some(zoned.map_or(text, |(address, _)| address)).filter(|address| is_address(address))
}

fn is_name(text: &str) -> bool {
    let is_allowed = |character: char| character.is_alphanumeric() || "-_.".contains(character);
    text.starts_with(char::is_alphanumeric) && text.chars().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_host_and_count_lines() {
        let uses = parse_uses("\u{feff}\nws-17\r\n  10.0.0.7\t12\nws-17 0\n").unwrap();
        let expected = [("ws-17", 1), ("10.0.0.7", 12), ("ws-17", 0)];
        assert_eq!(uses, expected.map(|(name, number)| Use::new(name, number)));
        assert_eq!(parse_uses("").unwrap(), []);
    }

    #[test]
    fn host_spellings_are_normalized() {
        for (line, host, count) in [
            ("10.0.0.7/32 2", "10.0.0.7", 2),
            ("10.0.0.7:53412", "10.0.0.7", 1),
            ("10.0.0.7:17 2", "10.0.0.7", 2),
            ("::ffff:10.0.0.7", "10.0.0.7", 1),
            ("::ffff:10.0.0.7:53412", "10.0.0.7", 1),
            ("[::ffff:10.0.0.7]:53412", "10.0.0.7", 1),
            ("FD00::0007/128", "fd00::7", 1),
            ("[fd00::7]", "fd00::7", 1),
            ("[fe80::7%eth0]:53412", "fe80::7", 1),
            ("::1", "127.0.1.1", 1),
            ("ana@Desk-1.example.com.", "desk-1", 1),
            ("desk-1:53412 3", "desk-1", 3),
            ("unknown 17", "unknown", 17),
            ("total 17", "total", 17),
        ] {
            assert_eq!(parse_uses(line).unwrap(), [Use::new(host, count)], "{line}");
        }
    }

    #[test]
    fn ambiguous_line_is_rejected_with_line_number() {
        let cases: [(LineError, &[&str]); 6] = [
            (
                LineError::NoHost,
                &["17", "0", "17.0", "1e3", "NaN", "17 20"],
            ),
            (
                LineError::Syntax,
                &[
                    "10.0.0.7|17",
                    "desk-1,17",
                    "desk-1;17",
                    "desk-1=17",
                    "desk-1: 17",
                    "10.0.0.7/17",
                    "10.0.0.7.5432",
                    "17/20",
                    "[]",
                    "\"desk-1\"",
                    "-----",
                    "(3 rows)",
                    "d\0e\0",
                    "d\u{fffd}sk",
                    "b two",
                    "b 1 2",
                    "b -3",
                    "b 1.5",
                ],
            ),
            (LineError::NotAHost, &["null", "None", "HOST"]),
            (LineError::PortOrCount, &["desk-1:17", "10.0.0.7:17"]),
            (LineError::Total, &["Total 17"]),
            (LineError::TooLarge, &["b 99999999"]),
        ];
        for (problem, lines) in cases {
            for line in lines {
                let error = parse_uses(&format!("a 1\n{line}\n")).unwrap_err();
                assert_eq!(error.problem, problem, "{line}");
                assert!(error.to_string().contains("in line 2"), "{error}");
            }
        }
        let error = parse_uses(&"a 1000000\n".repeat(1_001)).unwrap_err();
        assert_eq!((error.problem, error.number), (LineError::TooLarge, 1_001));
    }
}

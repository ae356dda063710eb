//! Parses and updates the `caBundle`, which concatenates the certificates of all replicas.
//!
//! Each certificate is preceded by a header line with its replica and expiry. PEM allows such
//! lines, and API servers ignore them. Each replica adds its own certificate and prunes those that
//! are no longer needed, including any without a header, since no replica has the key for them.

use k8s_openapi::jiff::Timestamp;

/// Prefix of a header line.
const HEADER_PREFIX: &str = "sluice: replica ";
/// Separator between the replica name and the expiry in a header line.
const UNTIL: &str = " until ";
/// The last line of a certificate.
const END: &str = "-----END CERTIFICATE-----";
/// Maximum number of certificates per replica: the current one and its successor.
const ENTRIES_PER_REPLICA_MAX: usize = 2;
/// Maximum total number of certificates. The chart allows ten replicas.
const ENTRIES_MAX: usize = 64;

/// A certificate in the bundle.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct BundleEntry {
    /// The replica that has the private key.
    pub(super) replica: String,
    /// Expiry time.
    pub(super) until: Timestamp,
    /// The PEM-encoded certificate.
    pub(super) pem: String,
}

/// Returns the bundle with `own` added and obsolete certificates removed.
pub(super) fn merge(bundle: &str, own: &BundleEntry, now: Timestamp) -> String {
    let mut entries = prune(read(bundle), now);
    if !entries.contains(own) {
        entries.push(own.clone());
        entries = prune(entries, now);
    }
    entries.iter().map(write).collect()
}

/// Retains the newest unexpired certificates. Entries are appended, so the newest are last.
fn prune(entries: Vec<BundleEntry>, now: Timestamp) -> Vec<BundleEntry> {
    let mut retained: Vec<BundleEntry> = Vec::new();
    for entry in entries.into_iter().rev() {
        let same_replica = retained
            .iter()
            .filter(|other| other.replica == entry.replica);
        let fits = retained.len() < ENTRIES_MAX && same_replica.count() < ENTRIES_PER_REPLICA_MAX;
        if fits && entry.until > now && !retained.contains(&entry) {
            retained.push(entry);
        }
    }
    retained.reverse();
    retained
}

fn write(entry: &BundleEntry) -> String {
    let BundleEntry {
        replica,
        until,
        pem,
    } = entry;
    format!("{HEADER_PREFIX}{replica}{UNTIL}{until}\n{}\n", pem.trim())
}

/// Parses the certificates that have a header line.
fn read(text: &str) -> Vec<BundleEntry> {
    let mut entries = Vec::new();
    let mut rest = text;
    while let Some((_, after)) = rest.split_once(HEADER_PREFIX) {
        rest = after;
        let Some((line, below)) = after.split_once('\n') else {
            break;
        };
        let Some((replica, until)) = line.split_once(UNTIL) else {
            continue;
        };
        // A header followed by another header before the end marker has no certificate.
        let own = below.split(HEADER_PREFIX).next().unwrap_or_default();
        let (Ok(until), Some((pem, _))) = (until.parse(), own.split_once(END)) else {
            continue;
        };
        entries.push(BundleEntry {
            replica: replica.to_owned(),
            until,
            pem: format!("{pem}{END}"),
        });
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(hour: i64) -> Timestamp {
        Timestamp::from_second(1_800_000_000 + hour * 3_600).unwrap()
    }

    fn entry(replica: &str, until: i64) -> BundleEntry {
        BundleEntry {
            replica: replica.to_owned(),
            until: at(until),
            pem: format!("-----BEGIN CERTIFICATE-----\n{replica}{until}\n{END}"),
        }
    }

    fn names(bundle: &str) -> Vec<(String, i64)> {
        let hours = |it: &BundleEntry| (it.until.as_second() - at(0).as_second()) / 3_600;
        let entries = read(bundle);
        let named = entries.iter().map(|it| (it.replica.clone(), hours(it)));
        named.collect()
    }

    #[test]
    fn replicas_converge_on_one_bundle() {
        let one = merge("", &entry("a", 72), at(0));
        let both = merge(&one, &entry("b", 72), at(0));
        assert_eq!(names(&both), [("a".to_owned(), 72), ("b".to_owned(), 72)]);
        // Neither replica has anything further to write.
        for own in [entry("a", 72), entry("b", 72)] {
            assert_eq!(merge(&both, &own, at(1)), both);
        }
        assert_eq!(read(&both), [entry("a", 72), entry("b", 72)]);
    }

    #[test]
    fn expired_and_unknown_certificates_are_removed() {
        let foreign = "-----BEGIN CERTIFICATE-----\nforeign\n-----END CERTIFICATE-----\n";
        let old = merge(foreign, &entry("gone", 1), at(0));
        assert!(!old.contains("foreign"), "{old}");
        let now = merge(&old, &entry("a", 73), at(1));
        assert_eq!(names(&now), [("a".to_owned(), 73)]);
        // Malformed entries: no certificate, an invalid expiry, and an empty header.
        let broken = format!(
            "{HEADER_PREFIX}x{UNTIL}{}\n{HEADER_PREFIX}y{UNTIL}never\n{END}\n{HEADER_PREFIX}",
            at(9)
        );
        assert_eq!(merge(&broken, &entry("a", 73), at(1)), now);
    }

    #[test]
    fn restarting_replica_does_not_evict_other_certificates() {
        let mut bundle = merge("", &entry("calm", 72), at(0));
        for hour in 1..200 {
            bundle = merge(&bundle, &entry("restless", 72 + hour), at(0));
        }
        let [stable, last, newest] = &names(&bundle)[..] else {
            panic!("{bundle}");
        };
        assert_eq!(stable.0, "calm");
        assert_eq!((last.1, newest.1), (270, 271));
        for replica in 0..200 {
            bundle = merge(&bundle, &entry(&replica.to_string(), 72), at(0));
        }
        assert_eq!(names(&bundle).len(), ENTRIES_MAX);
    }
}

//! Human-readable formatting of ages, times, amounts and modes.

pub(crate) use crate::client::convert::timestamp;
use crate::ledger::{Amount, Micros};

/// Formats an age as kubectl does: at most two units, omitting a second unit of zero.
pub(crate) fn age(now: Micros, then: Micros) -> String {
    let seconds = now.since(then).0 / 1_000;
    let minutes = seconds / 60;
    let hours = seconds / 3_600;
    let days = seconds / 86_400;

    match (seconds, minutes, hours) {
        (..120, ..) => format!("{seconds}s"),
        (_, ..10, _) if !seconds.is_multiple_of(60) => format!("{minutes}m{}s", seconds % 60),
        (_, ..180, _) => format!("{minutes}m"),
        (_, _, ..8) if !minutes.is_multiple_of(60) => format!("{hours}h{}m", minutes % 60),
        (_, _, ..48) => format!("{hours}h"),
        (_, _, ..192) if !hours.is_multiple_of(24) => format!("{days}d{}h", hours % 24),
        _ => format!("{days}d"),
    }
}

/// Formats a time as RFC 3339 with one-second precision, as the API does.
pub(crate) fn time(at: Micros) -> String {
    format!("{:.0}", timestamp(at))
}

/// Formats a time for use in a message.
pub(crate) fn display_time(at: Micros) -> String {
    timestamp(at).strftime("%F %T UTC").to_string()
}

/// A time that serializes as RFC 3339 and is displayed as an age.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Time(pub(crate) Micros);

impl serde::Serialize for Time {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&time(self.0))
    }
}

/// Formats an amount: `2`, `exclusive` or `shared`.
pub(crate) fn amount(amount: Amount) -> String {
    match amount {
        Amount::Slots(slots) | Amount::Rate(slots) => slots.to_string(),
        Amount::Shared => "shared".to_owned(),
        Amount::Exclusive => "exclusive".to_owned(),
    }
}

/// Splits an amount into a slot count or a lock mode.
pub(crate) fn parts(of: Amount) -> (Option<u32>, Option<String>) {
    match of {
        Amount::Slots(slots) | Amount::Rate(slots) => (Some(slots), None),
        Amount::Shared | Amount::Exclusive => (None, Some(amount(of))),
    }
}

/// Formats the slot names of a holder as it receives them, such as `2,3`, or `-` if it has none.
pub(crate) fn slot_names(names: &[String]) -> String {
    match names {
        [] => "-".to_owned(),
        names => names.join(","),
    }
}

/// Formats a name in command-line form: bare for limits and pods, otherwise prefixed with the kind,
/// as in `lock/production`.
pub(crate) fn short(kind: &str, name: &str) -> String {
    match kind {
        "limit" | "pod" => name.to_owned(),
        _ => format!("{kind}/{name}"),
    }
}

/// Formats a count with a pluralized noun: `1 slot`, `2 slots`.
pub(crate) fn counted(count: impl std::fmt::Display, noun: &str) -> String {
    match count.to_string().as_str() {
        "1" => format!("1 {noun}"),
        many => format!("{many} {noun}s"),
    }
}

/// Formats a combined count: `1 limit or lock`, `3 limits and locks`.
pub(crate) fn limits_and_locks(count: usize) -> String {
    match count {
        1 => "1 limit or lock".to_owned(),
        _ => format!("{count} limits and locks"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_format_matches_kubectl() {
        let now = Micros(1_000_000 * 1_000_000);
        for (seconds, written) in [
            (0, "0s"),
            (119, "119s"),
            (120, "2m"),
            (125, "2m5s"),
            (600, "10m"),
            (10_799, "179m"),
            (10_860, "3h1m"),
            (36_000, "10h"),
            (176_400, "2d1h"),
            (999_999, "11d"),
        ] {
            let then = Micros(now.0 - seconds * 1_000_000);
            assert_eq!(age(now, then), written, "{seconds}");
        }
        // If the local clock is behind, the age saturates at zero.
        assert_eq!(age(Micros(0), now), "0s");
        assert_eq!(time(now), "1970-01-12T13:46:40Z");
    }
}

//! Parses and validates the `SLUICE_LOG` filter, such as `info,sluice=debug`.
//!
//! A bare word that is neither a level nor a known target is rejected. `EnvFilter` would treat it
//! as a target name and log nothing at all. The chart rejects the same values
//! (`tests/data/cases/log_levels.yaml`).

use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

/// The environment variable that holds the filter.
const VARIABLE: &str = "SLUICE_LOG";
/// The filter used if the variable is unset or empty.
const DEFAULT: &str = "info";
/// The crates in this binary that emit logs.
const TARGETS: [&str; 10] = [
    "sluice",
    "kube_client",
    "kube_runtime",
    "hyper_rustls",
    "hyper_util",
    "mio",
    "rustls",
    "rustls_platform_verifier",
    "tower",
    "tower_http",
];

/// The filter is malformed, or has no directive that applies to this binary.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "invalid {VARIABLE}={text:?}: {entry:?} is neither a log level nor a known module; use off, \
     error, warn, info, debug or trace, or per-module levels such as \"info,sluice=debug\""
)]
pub(super) struct InvalidLogFilter {
    text: String,
    entry: String,
}

/// Reads the filter from the environment.
pub(super) fn from_environment() -> Result<EnvFilter, InvalidLogFilter> {
    let text = std::env::var_os(VARIABLE).unwrap_or_default();
    parse_filter(&text.to_string_lossy())
}

fn parse_filter(text: &str) -> Result<EnvFilter, InvalidLogFilter> {
    let entries: Vec<&str> = text
        .split(',')
        .map(str::trim)
        .filter(|entry| !entry.is_empty())
        .collect();
    let invalid = |entry: &str| InvalidLogFilter {
        text: text.to_owned(),
        entry: entry.to_owned(),
    };

    if let Some(word) = entries
        .iter()
        .find(|entry| !entry.contains(['=', '[']) && !is_known_directive(entry))
    {
        return Err(invalid(word));
    }
    // Several programs may share one filter, so directives for other targets are accepted as long
    // as one applies to this binary.
    if let Some(first) = entries.first()
        && !entries.iter().any(|entry| is_known_directive(entry))
    {
        return Err(invalid(first));
    }

    let entries = match entries.as_slice() {
        [] => DEFAULT.to_owned(),
        entries => entries.join(","),
    };
    EnvFilter::builder()
        .parse(&entries)
        .map_err(|_| invalid(&entries))
}

/// Returns `true` if `entry` is a global level, a known target or a span filter. Span names are not
/// validated.
fn is_known_directive(entry: &str) -> bool {
    let name = entry.split('=').next().unwrap_or(entry);
    let is_target = |target: &&str| {
        target.starts_with(name)
            || name
                .strip_prefix(*target)
                .is_some_and(|rest| rest.starts_with("::"))
    };
    entry.parse::<LevelFilter>().is_ok() || entry.contains('[') || TARGETS.iter().any(is_target)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn log_filter_must_cover_sluice() {
        let cases = include_str!("../../../../tests/data/cases/log_levels.yaml");
        let cases: BTreeMap<String, Vec<String>> = serde_yaml::from_str(cases).unwrap();
        for text in &cases["accepted"] {
            assert!(parse_filter(text).is_ok(), "{text:?}");
        }
        for text in &cases["refused"] {
            assert!(parse_filter(text).is_err(), "{text:?}");
        }
        assert_eq!(parse_filter("").unwrap().to_string(), DEFAULT);
        assert_eq!(
            parse_filter("warn, sluice=debug").unwrap().to_string(),
            "sluice=debug,warn"
        );
    }
}

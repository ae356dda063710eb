//! How the slot names of a limit restrict its grants, for explaining why a request is waiting.

use sluice_api::key::quoted;
use sluice_api::text::truncated_list;
use sluice_core::bounds::PAUSED_NAMES_LISTED_MAX;
use sluice_core::{LimitSpec, NAMES_SCHEMA};

/// An informational summary of a limit's slot names. The default describes a limit without names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NameStatus {
    paused: Option<String>,
    idle: Option<String>,
}

impl NameStatus {
    /// Summarizes a limit from its spec, its `status.schema`, and whether any lease lacks names.
    pub(crate) fn new(spec: &LimitSpec, schema: i64, has_unnamed_holder: bool) -> Self {
        let Some(names) = &spec.names else {
            let lost = "has lost its slot names; reapply its manifest with spec.slotNames";
            return Self {
                paused: None,
                idle: (schema == NAMES_SCHEMA).then(|| lost.to_owned()),
            };
        };

        let paused = list_paused(spec);
        let is_all_paused = spec.paused_names().count() == names.in_service(spec.capacity).len();
        let idle = match &paused {
            Some(paused) if is_all_paused => Some(format!("has only paused names: {paused}")),
            _ if has_unnamed_holder => {
                Some("grants nothing until its holders without a slot name finish".to_owned())
            }
            _ => None,
        };
        Self { paused, idle }
    }

    /// Returns the paused names that are in service with their reasons, if there are any.
    pub(super) fn paused(&self) -> Option<&str> {
        self.paused.as_deref()
    }

    /// Returns why the names prevent every grant, in the form of [`Found::idle`](super::Found::idle).
    pub(crate) fn idle(&self) -> &str {
        self.idle.as_deref().unwrap_or_default()
    }
}

fn list_paused(spec: &LimitSpec) -> Option<String> {
    let paused = spec.paused_names().map(|(name, reason)| {
        if reason.is_empty() {
            name.to_string()
        } else {
            format!("{name} ({})", quoted(reason))
        }
    });

    Some(truncated_list(paused, PAUSED_NAMES_LISTED_MAX)).filter(|list| !list.is_empty())
}

#[cfg(test)]
pub(super) mod tests {
    use sluice_api::ConcurrencyLimitSpec;

    use super::*;
    use crate::convert::limit_spec;

    /// Returns a limit with the names 0 to 5.
    pub(crate) fn named(slots: i32, paused: &[(&str, &str)]) -> LimitSpec {
        let paused = paused.iter().map(|&(name, why)| (name.into(), why.into()));
        let spec = ConcurrencyLimitSpec {
            slots,
            paused_names: paused.collect(),
            ..ConcurrencyLimitSpec::with_names(["0..5"])
        };
        limit_spec(spec).unwrap()
    }

    #[test]
    fn only_paused_names_in_service_are_listed() {
        let paused = [("0", "a\u{1b}[2J\n"), ("1", ""), ("2", ""), ("3", "")];
        let status = |slots| NameStatus::new(&named(slots, &paused), NAMES_SCHEMA, false);
        let listed = r#"0 ("a\u{1b}[2J\n"), 1"#;
        assert_eq!(status(2).idle(), format!("has only paused names: {listed}"));
        assert_eq!(status(6).idle(), "");
        assert_eq!(
            status(6).paused().unwrap(),
            format!("{listed}, 2 and 1 more")
        );
        assert_eq!(status(0), NameStatus::default());
    }

    #[test]
    fn unknown_names_make_a_limit_idle() {
        let (named, plain) = (named(2, &[]), LimitSpec::new(2));
        let idle = |spec, schema| NameStatus::new(spec, schema, true).idle().to_owned();
        assert!(idle(&named, NAMES_SCHEMA).contains("holders without a slot name"));
        assert!(idle(&plain, NAMES_SCHEMA).contains("reapply its manifest"));
        assert_eq!(idle(&plain, 1), "");
    }
}

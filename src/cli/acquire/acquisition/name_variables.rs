//! The environment variables that pass slot names to a command or script.

use std::collections::BTreeMap;

use crate::api::request::{Mention, MentionKind};
use crate::api::slot_names::variable_name;
use crate::cli::error::CliError;

/// The variable of each requested limit. `None` means that the limit granted no names and the
/// variable must be unset: a value inherited from an outer `sluice run` belongs to another grant.
pub(crate) type NameVariables = BTreeMap<String, Option<String>>;

/// Returns the variables for a request. `granted` has the names by first key segment.
///
/// Fails if two segments with names map to the same variable, as `a-b` and `a.b` do.
pub(crate) fn build(
    requested: &[Mention],
    granted: &BTreeMap<String, Vec<String>>,
) -> Result<NameVariables, CliError> {
    let mut variables: NameVariables = requested
        .iter()
        .filter(|mention| mention.kind() == MentionKind::Limit)
        .map(|mention| (variable_name(&mention.key.to_string()), None))
        .collect();

    let mut segments = BTreeMap::new();
    for (segment, names) in granted {
        let variable = variable_name(segment);
        if let Some(other) = segments.insert(variable.clone(), segment) {
            return Err(CliError::Usage(format!(
                "cannot pass the slot names of both {other} and {segment} in {variable}; rename one of the limits"
            )));
        }
        variables.insert(variable, Some(names.join(",")));
    }
    Ok(variables)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{names, request};

    fn variables(slots: &str, granted: &[(&str, &str)]) -> Result<NameVariables, CliError> {
        let annotations = [(names::SLOTS, slots), (names::LOCKS, "door")];
        let annotations = annotations.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let requested = request::parse(&annotations.into()).unwrap().unwrap();
        let granted = granted.iter().map(|(segment, names)| {
            (
                (*segment).to_owned(),
                names.split(' ').map(str::to_owned).collect(),
            )
        });
        build(&requested.mentions, &granted.collect())
    }

    #[test]
    fn requested_limits_without_names_are_unset() {
        let variables = variables(
            "gpu:w=2,ops/test-db,plain",
            &[("gpu", "2 3"), ("test-db", "eu")],
        );
        let expected = [
            ("SLUICE_SLOT_NAMES_GPU", Some("2,3")),
            ("SLUICE_SLOT_NAMES_PLAIN", None),
            ("SLUICE_SLOT_NAMES_TEST_DB", Some("eu")),
        ];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.map(str::to_owned)));
        assert_eq!(variables.unwrap(), expected.into());
    }

    #[test]
    fn segments_collide_only_if_both_have_names() {
        let error = variables("a-b,a.b", &[("a-b", "x"), ("a.b", "y")]).unwrap_err();
        let expected = "both a-b and a.b in SLUICE_SLOT_NAMES_A_B";
        assert!(error.to_string().contains(expected), "{error}");
        let one = variables("a-b,a.b", &[("a-b", "x")]).unwrap();
        assert_eq!(one["SLUICE_SLOT_NAMES_A_B"].as_deref(), Some("x"));
    }
}

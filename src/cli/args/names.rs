//! Validation of object names and labels in command-line arguments.
//!
//! Empty values are rejected during parsing: they usually come from an unset variable, and must
//! never mean "everything".

use std::ops::Deref;
use std::str::FromStr;

use k8s_openapi::api::core::v1::Namespace as NamespaceObject;
use kube::{Api, Client};

use crate::api::key::is_subdomain;
use crate::api::worker::is_label_value;
use crate::apiserver;
use crate::cli::api_error::is_forbidden;
use crate::cli::command_line::CommandLine;
use crate::cli::error::{CliError, failed};

/// The maximum length of a namespace, a label value, or a label name without its prefix.
const LABEL_MAX: usize = 63;
/// The maximum length of an object name or a label prefix.
const SUBDOMAIN_MAX: usize = 253;

/// The reason why a name is invalid.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum InvalidName {
    /// The name is empty.
    #[error("the value is empty (is a variable unset?); specify a name or omit the option")]
    Empty,
    /// The name exceeds the given maximum length.
    #[error("must be at most {0} characters")]
    TooLong(usize),
    /// The name contains invalid characters. The string describes the expected format.
    #[error("expected {0}")]
    Characters(&'static str),
}

/// A validated namespace name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Namespace(String);

/// A validated object name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ObjectName(String);

impl FromStr for Namespace {
    type Err = InvalidName;

    fn from_str(text: &str) -> Result<Self, InvalidName> {
        let hint = "lowercase letters, digits and '-', such as team-a";
        check(text, LABEL_MAX, is_subdomain_part, hint)?;
        Ok(Self(text.to_owned()))
    }
}

impl FromStr for ObjectName {
    type Err = InvalidName;

    fn from_str(text: &str) -> Result<Self, InvalidName> {
        let hint = "lowercase letters, digits, '-' and '.', such as nightly-42";
        check(text, SUBDOMAIN_MAX, is_subdomain, hint)?;
        Ok(Self(text.to_owned()))
    }
}

impl Deref for Namespace {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl Deref for ObjectName {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

/// Validates a label name, such as `team` or `example.com/team`.
pub(crate) fn check_label(text: &str) -> Result<(), InvalidName> {
    let hint = "a label name, such as team or example.com/team";
    let (prefix, name) = match text.split_once('/') {
        Some((prefix, name)) => (Some(prefix), name),
        None => (None, text),
    };
    check(name, LABEL_MAX, is_label_value, hint)?;
    prefix.map_or(Ok(()), |prefix| {
        check(prefix, SUBDOMAIN_MAX, is_subdomain, hint)
    })
}

/// Validates a label value, which may be empty.
pub(crate) fn check_label_value(text: &str) -> Result<(), InvalidName> {
    let hint = "letters, digits, '-', '_' and '.', starting and ending with a letter or digit";
    match text {
        "" => Ok(()),
        text => check(text, LABEL_MAX, is_label_value, hint),
    }
}

/// Fails if any of the namespaces does not exist. Namespaces that the user cannot read are assumed
/// to exist.
pub(crate) async fn namespaces_exist(client: &Client, names: &[Namespace]) -> Result<(), CliError> {
    for name in names.iter().map(|name| &**name) {
        if is_namespace_absent(client, name).await? {
            return Err(CliError::Missing(format!(
                "namespace {name} does not exist, so nothing was changed; run `{}` to list them",
                CommandLine::kubectl("get namespaces")
            )));
        }
    }
    Ok(())
}

/// Returns `true` if the API server reports that a namespace does not exist, and `false` without
/// permission to read it.
pub(crate) async fn is_namespace_absent(client: &Client, name: &str) -> Result<bool, CliError> {
    let api: Api<NamespaceObject> = Api::all(client.clone());
    let found = api.get_metadata(name).await;
    match apiserver::optional(&api, name, found).await {
        Ok(found) => Ok(found.is_none()),
        Err(error) if is_forbidden(&error) => Ok(false),
        Err(source) => Err(failed(format!("failed to read namespace {name}"), source)),
    }
}

/// Fails if `text` is empty, too long, or not in the format that `hint` describes.
fn check(
    text: &str,
    max_length: usize,
    is_valid: fn(&str) -> bool,
    hint: &'static str,
) -> Result<(), InvalidName> {
    match text.len() {
        0 => Err(InvalidName::Empty),
        length if length > max_length => Err(InvalidName::TooLong(max_length)),
        _ if !is_valid(text) => Err(InvalidName::Characters(hint)),
        _ => Ok(()),
    }
}

fn is_subdomain_part(text: &str) -> bool {
    is_subdomain(text) && !text.contains('.')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_names_are_rejected() {
        for good in ["a", "team-a", "0", &"x".repeat(63)] {
            assert!(good.parse::<Namespace>().is_ok(), "{good}");
        }
        for bad in [" ", "a ", "A", "-a", "a-", "a.b", "a/b", &"x".repeat(64)] {
            assert!(bad.parse::<Namespace>().is_err(), "{bad:?}");
        }
        for good in ["sluice-gate", "a.b-c.d"] {
            assert!(good.parse::<ObjectName>().is_ok(), "{good}");
        }
        for bad in ["a..b", ".a", "a/b", "a_b", "?x"] {
            assert!(bad.parse::<ObjectName>().is_err(), "{bad:?}");
        }
        assert_eq!("".parse::<Namespace>(), Err(InvalidName::Empty));
        assert_eq!("".parse::<ObjectName>(), Err(InvalidName::Empty));
    }

    #[test]
    fn invalid_labels_and_values_are_rejected() {
        for good in ["team", "Team_1", "example.com/team"] {
            assert_eq!(check_label(good), Ok(()), "{good}");
        }
        for bad in [
            "",
            "bad label!",
            "/team",
            "example.com/",
            "a/b/c",
            "Ex.com/a",
            "-a",
        ] {
            assert!(check_label(bad).is_err(), "{bad:?}");
        }
        for good in ["", "a", "A.b_c-d"] {
            assert_eq!(check_label_value(good), Ok(()), "{good}");
        }
        for bad in ["a b", "a-", "é", &"x".repeat(64)] {
            assert!(check_label_value(bad).is_err(), "{bad:?}");
        }
    }
}

//! Resolves the API server, user and namespace from kubeconfig files, using kubectl's loading
//! rules.
//!
//! - The kubeconfig is the file that the caller specified, else the files in `KUBECONFIG`, else
//!   `~/.kube/config` if it exists.
//! - Missing files in a list are skipped. An unreadable or invalid file is an error.
//! - The first file wins for each entry and for the current context. Paths are relative to the file
//!   that contains them.
//!
//! One rule is stricter. kubectl falls back to the in-cluster configuration if a kubeconfig names
//! no cluster. Here that happens only if there is no kubeconfig at all, because a lock in the wrong
//! cluster protects nothing.
//!
//! `kube::Config::infer` does not follow these rules: it treats any error as a missing kubeconfig.
//! `tests/it/cli/kubeconfig.rs` compares this module with a real kubectl.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::{self, Read as _};
use std::path::Path;

use kube::Config;
use kube::config::{AuthInfo, Cluster, Context};
use serde::Deserialize as _;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::client_config;
use crate::data::KubeconfigError;

/// Maximum kubeconfig size in bytes. Files with hundreds of clusters need less than a tenth of
/// this.
const SIZE_MAX: u64 = 16 * 1024 * 1024;

/// The configuration of the selected context.
pub(super) struct Selected {
    pub(super) config: Config,
    /// The name of that context.
    pub(super) context: Option<String>,
}

/// Loads the configuration from the kubeconfig files. Returns `None` if there is no kubeconfig.
pub(super) fn configuration(
    file: Option<&Path>,
    context: Option<&str>,
) -> Result<Option<Selected>, KubeconfigError> {
    let variable = std::env::var_os("KUBECONFIG").filter(|list| !list.is_empty());
    let merged = match (file.filter(|file| !file.as_os_str().is_empty()), variable) {
        (Some(file), _) => Kubeconfig::read(file)?,
        (None, Some(list)) => Kubeconfig::read_list(&list)?,
        (None, None) => match std::env::home_dir() {
            Some(home) => match Kubeconfig::read(&home.join(".kube").join("config")) {
                Err(error) if error.is_not_found() => return absent(context),
                read => read?,
            },
            None => return absent(context),
        },
    };
    let name = context.filter(|name| !name.is_empty());
    Ok(Some(Selected {
        context: name.or(merged.current.as_deref()).map(str::to_owned),
        config: merged.configuration(context)?,
    }))
}

/// Handles the absence of a kubeconfig, which is an error only if the caller specified a context.
fn absent(context: Option<&str>) -> Result<Option<Selected>, KubeconfigError> {
    match context {
        None => Ok(None),
        Some(name) => Err(KubeconfigError::UnknownContext {
            name: name.to_owned(),
            known: Vec::new(),
        }),
    }
}

impl KubeconfigError {
    /// Returns whether the file does not exist.
    fn is_not_found(&self) -> bool {
        matches!(self, Self::Unreadable { source, .. } if source.kind() == io::ErrorKind::NotFound)
    }
}

/// The merged contents of all kubeconfigs.
#[derive(Debug, Default)]
struct Kubeconfig {
    clusters: BTreeMap<String, Cluster>,
    users: BTreeMap<String, AuthInfo>,
    contexts: BTreeMap<String, Context>,
    current: Option<String>,
}

impl Kubeconfig {
    /// Reads and merges a list of files in the format of `KUBECONFIG`.
    fn read_list(list: &OsStr) -> Result<Self, KubeconfigError> {
        let mut merged: Option<Self> = None;
        for path in std::env::split_paths(list).filter(|path| !path.as_os_str().is_empty()) {
            match Self::read(&path) {
                Ok(next) => merged = Some(merged.unwrap_or_default().or(next)),
                Err(error) if error.is_not_found() => {}
                Err(error) => return Err(error),
            }
        }

        let list = || list.to_string_lossy().into_owned();
        merged.ok_or_else(|| KubeconfigError::Missing(list()))
    }

    /// Merges two kubeconfigs. Entries of `self` take precedence.
    fn or(mut self, next: Self) -> Self {
        fn add<T>(first: &mut BTreeMap<String, T>, next: BTreeMap<String, T>) {
            for (name, entry) in next {
                first.entry(name).or_insert(entry);
            }
        }

        add(&mut self.clusters, next.clusters);
        add(&mut self.users, next.users);
        add(&mut self.contexts, next.contexts);
        self.current = self.current.or(next.current);
        self
    }

    fn read(path: &Path) -> Result<Self, KubeconfigError> {
        let unreadable = |source| KubeconfigError::Unreadable {
            path: path.to_owned(),
            source,
        };

        let mut text = Vec::new();
        // The file may be a pipe, whose size is not known in advance.
        let file = std::fs::File::open(path).map_err(unreadable)?;
        let read = file.take(SIZE_MAX + 1).read_to_end(&mut text);
        read.map_err(unreadable)?;

        let invalid = |why| KubeconfigError::Damaged {
            path: path.to_owned(),
            why,
        };
        if text.len() as u64 > SIZE_MAX {
            return Err(invalid(format!("the file is larger than {SIZE_MAX} bytes")));
        }

        let folder = std::path::absolute(path).map_err(unreadable)?;
        let folder = folder.parent().unwrap_or(Path::new("/"));
        let text = decoded(&text).map_err(invalid)?;
        Self::parse(&text, folder).map_err(invalid)
    }

    /// Parses the first YAML document, resolving its paths against `folder`.
    fn parse(text: &str, folder: &Path) -> Result<Self, String> {
        super::check_yaml_nesting(text)?;
        let Some(document) = serde_yaml::Deserializer::from_str(text).next() else {
            return Ok(Self::default());
        };
        let document = match Value::deserialize(document).map_err(|error| error.to_string())? {
            Value::Null => Map::new(),
            Value::Object(document) => document,
            _ => return Err("the document must be a map".to_owned()),
        };

        for (key, expected) in [("kind", "Config"), ("apiVersion", "v1")] {
            let value = string_value(document.get(key), key)?;
            if !value.is_empty() && value != expected {
                return Err(format!("{key} is {value:?}, expected {expected}"));
            }
        }

        let current = string_value(document.get("current-context"), "current-context")?;
        let mut kubeconfig = Self {
            clusters: entries(&document, "clusters", "cluster")?,
            users: entries(&document, "users", "user")?,
            contexts: entries(&document, "contexts", "context")?,
            current: Some(current.to_owned()).filter(|name| !name.is_empty()),
        };

        for cluster in kubeconfig.clusters.values_mut() {
            resolve(folder, &mut cluster.certificate_authority);
        }
        for user in kubeconfig.users.values_mut() {
            resolve(folder, &mut user.client_certificate);
            resolve(folder, &mut user.client_key);
            resolve(folder, &mut user.token_file);
            // A command without a `/` is resolved through PATH.
            if let Some(exec) = &mut user.exec
                && exec
                    .command
                    .as_ref()
                    .is_some_and(|command| command.contains('/'))
            {
                resolve(folder, &mut exec.command);
            }
        }
        Ok(kubeconfig)
    }

    fn configuration(&self, context: Option<&str>) -> Result<Config, KubeconfigError> {
        let known = || self.contexts.keys().cloned().collect();
        let Some(name) = context.or(self.current.as_deref()) else {
            return Err(KubeconfigError::NoContext { known: known() });
        };
        let Some(context) = self.contexts.get(name) else {
            return Err(KubeconfigError::UnknownContext {
                name: name.to_owned(),
                known: known(),
            });
        };

        let unusable = |why| KubeconfigError::Unusable {
            context: name.to_owned(),
            why,
        };
        let cluster = match self.clusters.get(&context.cluster) {
            Some(cluster) => cluster,
            None if context.cluster.is_empty() => {
                return Err(unusable("no cluster is specified".to_owned()));
            }
            None => {
                return Err(unusable(format!(
                    "cluster {} is not defined",
                    context.cluster
                )));
            }
        };

        let user = match &context.user {
            None => AuthInfo::default(),
            Some(user) => match self.users.get(user) {
                Some(user) => user.clone(),
                None => return Err(unusable(format!("user {user} is not defined"))),
            },
        };

        let mut config = client_config::configuration(cluster, user).map_err(unusable)?;
        if let Some(namespace) = &context.namespace {
            config.default_namespace.clone_from(namespace);
        }
        Ok(config)
    }
}

/// Decodes a file as UTF-8 or UTF-16 (which PowerShell writes), and strips the byte order mark.
fn decoded(bytes: &[u8]) -> Result<String, String> {
    let wide = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let (pairs, _) = bytes.as_chunks::<2>();
        let units: Vec<u16> = pairs.iter().map(|pair| unit(*pair)).collect();
        String::from_utf16(&units).map_err(|error| error.to_string())
    };

    match bytes {
        [0xff, 0xfe, text @ ..] => wide(text, u16::from_le_bytes),
        [0xfe, 0xff, text @ ..] => wide(text, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, text @ ..] | text => {
            String::from_utf8(text.to_vec()).map_err(|error| error.to_string())
        }
    }
}

/// Returns a value as a string, which is empty if the value is absent.
fn string_value<'a>(value: Option<&'a Value>, what: &str) -> Result<&'a str, String> {
    match value {
        None | Some(Value::Null) => Ok(""),
        Some(Value::String(text)) => Ok(text),
        Some(_) => Err(format!("{what} must be a string")),
    }
}

/// Returns the entries of a list, keyed by name.
fn entries<T: DeserializeOwned>(
    document: &Map<String, Value>,
    list: &str,
    field: &str,
) -> Result<BTreeMap<String, T>, String> {
    let entries = match document.get(list) {
        None | Some(Value::Null) => return Ok(BTreeMap::new()),
        Some(Value::Array(entries)) => entries,
        Some(_) => return Err(format!("{list} must be a list")),
    };

    let mut found = BTreeMap::new();
    for entry in entries {
        let name = string_value(entry.get("name"), &format!("a name in {list}"))?;
        let value = match entry.get(field) {
            None | Some(Value::Null) => Map::new(),
            Some(Value::Object(value)) => value.clone(),
            Some(_) => return Err(format!("{field} {name} must be a map")),
        };

        let parsed = serde_json::from_value(Value::Object(normalize(field, value)))
            .map_err(|error| format!("{field} {name}: {error}"))?;
        if found.insert(name.to_owned(), parsed).is_some() {
            return Err(format!("{list} has two entries named {name}"));
        }
    }
    Ok(found)
}

/// Normalizes an entry so that kube reads it as kubectl would.
///
/// Removes empty strings, which kubectl treats as unset and kube as values. Removes the line breaks
/// that `base64` inserts and kubectl skips. Adds the fields that only kube requires.
fn normalize(field: &str, mut entry: Map<String, Value>) -> Map<String, Value> {
    let is_empty = |value: &Value| value.is_null() || value.as_str().is_some_and(str::is_empty);
    for (_, value) in entry.iter_mut().filter(|(name, _)| name.ends_with("-data")) {
        if let Value::String(encoded) = value {
            encoded.retain(|character| !matches!(character, '\n' | '\r'));
        }
    }

    entry.retain(|_, value| !is_empty(value));
    if field == "context" {
        entry.entry("cluster").or_insert_with(|| "".into());
    }

    if let Some(Value::Object(exec)) = entry.get_mut("exec") {
        exec.retain(|_, value| !is_empty(value));
        let variables = exec.get_mut("env").and_then(Value::as_array_mut);
        for variable in variables.into_iter().flatten() {
            if let Value::Object(variable) = variable {
                variable.retain(|_, value| !value.is_null());
                variable.entry("value").or_insert_with(|| "".into());
            }
        }
    }
    entry
}

fn resolve(folder: &Path, path: &mut Option<String>) {
    if let Some(path) = path {
        // kube stores paths as strings, so a path stays unresolved if the directory name is not
        // UTF-8.
        if let Some(resolved) = folder.join(&*path).to_str() {
            *path = resolved.to_owned();
        }
    }
}

#[cfg(test)]
#[path = "kubeconfig_tests.rs"]
mod tests;

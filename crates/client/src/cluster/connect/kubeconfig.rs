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
//! kube's loaders do not follow these rules. `Config::infer` treats any error as a missing kubeconfig.
//! `Kubeconfig::read_from` has no size limit, merges the documents that kubectl ignores, and rejects
//! files that kubectl accepts, such as one with a repeated key or a context without a cluster.
//!
//! A file that kubectl accepts selects the same server, user and namespace here, which
//! `tests/it/cli/common/kubeconfig.rs` checks. No error quotes a file, because it can contain a token.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use kube::Config;
use kube::config::{AuthInfo, Cluster};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};
use serde_saphyr::{DuplicateKeyPolicy, NonFiniteFloatPolicy};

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
    let files = match (file.filter(|file| !file.as_os_str().is_empty()), variable) {
        (Some(file), _) => vec![File::read(file)?],
        (None, Some(list)) => read_list(&list)?,
        (None, None) => match std::env::home_dir() {
            Some(home) => match File::read(&home.join(".kube").join("config")) {
                Err(error) if error.is_not_found() => return absent(context),
                read => vec![read?],
            },
            None => return absent(context),
        },
    };
    select(&files, context).map(Some)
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

/// One kubeconfig.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct File {
    #[serde(deserialize_with = "entries")]
    clusters: Vec<Entry>,
    #[serde(deserialize_with = "entries")]
    users: Vec<Entry>,
    #[serde(deserialize_with = "entries")]
    contexts: Vec<Entry>,
    current_context: Option<String>,
    /// The absolute path against which relative paths are resolved.
    #[serde(skip)]
    folder: PathBuf,
}

/// A cluster, user or context, with its name.
#[derive(Deserialize)]
struct Entry {
    name: Option<String>,
    cluster: Option<Map<String, Value>>,
    user: Option<Map<String, Value>>,
    context: Option<Context>,
}

#[derive(Clone, Default, Deserialize)]
struct Context {
    cluster: Option<String>,
    user: Option<String>,
    namespace: Option<String>,
}

/// Parses a list. kubectl writes an empty one as `null`.
fn entries<'de, D: Deserializer<'de>>(list: D) -> Result<Vec<Entry>, D::Error> {
    let entries = Option::<Vec<Option<Entry>>>::deserialize(list)?;
    Ok(entries.into_iter().flatten().flatten().collect())
}

/// Reads the existing files of a list in the format of `KUBECONFIG`.
fn read_list(list: &OsStr) -> Result<Vec<File>, KubeconfigError> {
    let mut files = Vec::new();
    for path in std::env::split_paths(list).filter(|path| !path.as_os_str().is_empty()) {
        match File::read(&path) {
            Err(error) if error.is_not_found() => {}
            read => files.push(read?),
        }
    }

    if files.is_empty() {
        Err(KubeconfigError::Missing(list.to_string_lossy().into()))
    } else {
        Ok(files)
    }
}

impl File {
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

        let mut folder = std::path::absolute(path).map_err(unreadable)?;
        folder.pop();
        Self::parse(&text, folder).map_err(invalid)
    }

    /// Parses the first YAML document of a file in UTF-8, or in the UTF-16 that PowerShell writes.
    fn parse(mut text: &[u8], folder: PathBuf) -> Result<Self, String> {
        let options = serde_saphyr::options! {
            duplicate_keys: DuplicateKeyPolicy::LastWins,
            // An extension can contain a commit such as 12e4567.
            non_finite_float_policy: NonFiniteFloatPolicy::AsString,
            // The file's size bounds the nodes, and a separate limit bounds the expansion of aliases.
            budget: serde_saphyr::budget! {
                max_nodes: usize::MAX,
                max_events: usize::MAX,
                enforce_alias_anchor_ratio: false,
            },
        };
        let first = serde_saphyr::read_with_options(&mut text, options).next();
        match first.unwrap_or_else(|| Ok(Self::default())) {
            Ok(file) => Ok(Self { folder, ..file }),
            Err(error) => Err(error.without_snippet().to_string()),
        }
    }
}

/// Builds the configuration of `context`, or else of the current context.
fn select(files: &[File], context: Option<&str>) -> Result<Selected, KubeconfigError> {
    let known = || {
        let contexts = files.iter().flat_map(|file| &file.contexts);
        let names: BTreeSet<_> = contexts.filter_map(|entry| entry.name.clone()).collect();
        Vec::from_iter(names)
    };
    let current = || files.iter().find_map(|file| if_set(&file.current_context));
    let Some(name) = context.or_else(current) else {
        return Err(KubeconfigError::NoContext { known: known() });
    };
    let Some((entry, _)) = find(files, |file| &file.contexts, name) else {
        return Err(KubeconfigError::UnknownContext {
            name: name.to_owned(),
            known: known(),
        });
    };

    let context = entry.context.clone().unwrap_or_default();
    let config = config_of(files, &context).map_err(|why| KubeconfigError::Unusable {
        context: name.to_owned(),
        why,
    })?;
    Ok(Selected {
        config,
        context: Some(name.to_owned()),
    })
}

fn config_of(files: &[File], context: &Context) -> Result<Config, String> {
    let cluster = cluster(files, if_set(&context.cluster).unwrap_or_default())?;
    let user = match if_set(&context.user) {
        Some(name) => user(files, name)?,
        None => AuthInfo::default(),
    };

    let mut config = client_config::configuration(&cluster, user)?;
    if let Some(namespace) = if_set(&context.namespace) {
        config.default_namespace = namespace.to_owned();
    }
    Ok(config)
}

fn cluster(files: &[File], name: &str) -> Result<Cluster, String> {
    let (entry, folder) = match find(files, |file| &file.clusters, name) {
        Some(found) => found,
        None if name.is_empty() => return Err("no cluster is specified".to_owned()),
        None => return Err(format!("cluster {name} is not defined")),
    };

    let mut cluster: Cluster = convert(&entry.cluster, &format!("cluster {name}"))?;
    resolve(folder, &mut cluster.certificate_authority);
    Ok(cluster)
}

fn user(files: &[File], name: &str) -> Result<AuthInfo, String> {
    let (entry, folder) = find(files, |file| &file.users, name)
        .ok_or_else(|| format!("user {name} is not defined"))?;

    let mut user: AuthInfo = convert(&entry.user, &format!("user {name}"))?;
    resolve(folder, &mut user.client_certificate);
    resolve(folder, &mut user.client_key);
    resolve(folder, &mut user.token_file);
    // A command without a `/` is resolved through PATH.
    if let Some(exec) = &mut user.exec
        && if_set(&exec.command).is_some_and(|command| command.contains('/'))
    {
        resolve(folder, &mut exec.command);
    }
    Ok(user)
}

/// Returns the first entry with this name in one list of the files, and the folder of its file.
fn find<'a>(
    files: &'a [File],
    list: fn(&File) -> &[Entry],
    name: &str,
) -> Option<(&'a Entry, &'a Path)> {
    let has_name = |entry: &&Entry| if_set(&entry.name).unwrap_or_default() == name;
    files
        .iter()
        .find_map(|file| Some((list(file).iter().find(has_name)?, file.folder.as_path())))
}

/// Returns a string unless it is empty, which kubectl treats as unset.
fn if_set(text: &Option<String>) -> Option<&str> {
    text.as_deref().filter(|text| !text.is_empty())
}

/// Converts the fields of a cluster or user to kube's type.
fn convert<T: DeserializeOwned>(
    fields: &Option<Map<String, Value>>,
    what: &str,
) -> Result<T, String> {
    let fields = normalize(fields.clone().unwrap_or_default());
    // serde's message would quote the value, which can be a password.
    serde_json::from_value(Value::Object(fields)).map_err(|_| {
        format!("{what} has a missing or invalid field; run `kubectl config view` to find it")
    })
}

/// Normalizes an entry so that kube reads it as kubectl would.
///
/// Removes empty strings, which kubectl treats as unset and kube as values. Removes the line breaks
/// that `base64` inserts and kubectl skips. Adds the values that a plugin's variables omit.
fn normalize(mut entry: Map<String, Value>) -> Map<String, Value> {
    let is_empty = |value: &Value| value.is_null() || value.as_str().is_some_and(str::is_empty);
    for (_, value) in entry.iter_mut().filter(|(name, _)| name.ends_with("-data")) {
        if let Value::String(encoded) = value {
            encoded.retain(|character| !matches!(character, '\n' | '\r'));
        }
    }
    entry.retain(|_, value| !is_empty(value));

    if let Some(Value::Object(provider)) = entry.get_mut("auth-provider") {
        provider.retain(|_, value| !value.is_null());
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

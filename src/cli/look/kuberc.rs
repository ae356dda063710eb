//! Which credential plugins may run: the user's policy for kubectl (`kuberc`), which kubectl obeys since 1.35.
//!
//! A kubeconfig may name any program. People who restrict these programs for kubectl expect the same of `kubectl sluice`.
//! Programs with the SDK do not read this file, as other clients of Kubernetes do not. Tested below.

use std::ffi::OsStr;
use std::io::{self, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use crate::cli::error::CliError;

/// Largest `kuberc`, in bytes. It has some lines for each alias.
const SIZE_MAX: u64 = 1024 * 1024;

/// The part of a `kuberc` that concerns plugins.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Preference {
    kind: String,
    credential_plugin_policy: String,
    credential_plugin_allowlist: Vec<Entry>,
}

/// A program that may run.
#[derive(Debug, Deserialize)]
struct Entry {
    /// Its path, or a name to look up. Version 1.35 calls it `name`.
    #[serde(alias = "name")]
    command: String,
}

/// Refuses this plugin if the user's `kuberc` does not allow it.
pub(super) fn permit(plugin: &str) -> Result<(), CliError> {
    file().map_or(Ok(()), |(file, is_named)| {
        permit_by(plugin, &file, is_named)
    })
}

/// Applies the policy in `file`. Like kubectl, fails if the file is missing although `KUBERC` names it.
fn permit_by(plugin: &str, file: &Path, is_named: bool) -> Result<(), CliError> {
    let text = match read(file) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound && !is_named => return Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(CliError::Usage(format!(
                "failed to read the policy for credential plugin {plugin}: KUBERC names {}, which does not exist; correct KUBERC, or set it to off",
                file.display()
            )));
        }
        Err(error) => return Err(refused(plugin, file, &error.to_string())),
    };
    let path = std::env::var_os("PATH").unwrap_or_default();
    judge(&text, plugin, &path).map_err(|why| refused(plugin, file, &why))
}

fn refused(plugin: &str, file: &Path, why: &str) -> CliError {
    CliError::Usage(format!(
        "credential plugin {plugin} may not run: {why}. Change {}, which kubectl obeys too",
        file.display()
    ))
}

/// The file that kubectl reads: `KUBERC`, else `~/.kube/kuberc`, and whether `KUBERC` names it. `None` if the user has
/// turned it off.
fn file() -> Option<(PathBuf, bool)> {
    let off = |name: &str, value: &str| std::env::var_os(name).is_some_and(|it| it == value);
    if off("KUBECTL_KUBERC", "false") || off("KUBERC", "off") {
        return None;
    }
    let named = std::env::var_os("KUBERC").filter(|it| !it.is_empty());
    named
        .map(|it| (PathBuf::from(it), true))
        .or_else(|| Some((std::env::home_dir()?.join(".kube").join("kuberc"), false)))
}

fn read(file: &Path) -> io::Result<String> {
    let mut text = String::new();
    let file = std::fs::File::open(file)?;
    file.take(SIZE_MAX + 1).read_to_string(&mut text)?;
    match text.len() as u64 > SIZE_MAX {
        true => Err(io::Error::other(format!(
            "it has more than {SIZE_MAX} bytes"
        ))),
        false => Ok(text),
    }
}

/// Whether this text allows a plugin, and else why not. `path` is where programs are looked up.
fn judge(text: &str, plugin: &str, path: &OsStr) -> Result<(), String> {
    for document in serde_yaml::Deserializer::from_str(text) {
        let said = Option::<Preference>::deserialize(document).map_err(|it| it.to_string())?;
        let Some(said) = said.filter(|it| it.kind == "Preference") else {
            continue;
        };
        return match said.credential_plugin_policy.as_str() {
            "" | "AllowAll" => Ok(()),
            "DenyAll" => Err("credentialPluginPolicy is DenyAll".to_owned()),
            "Allowlist" => {
                let mut allowed = said.credential_plugin_allowlist.iter();
                let wanted = found(plugin, path);
                match allowed.any(|it| is_same(&it.command, plugin, wanted.as_deref(), path)) {
                    true => Ok(()),
                    false => Err("credentialPluginAllowlist does not have it".to_owned()),
                }
            }
            other => Err(format!(
                "credentialPluginPolicy is {other}, which is unknown"
            )),
        };
    }
    Ok(())
}

/// Whether an entry names this plugin: with the same text, or because both are found at the same path.
fn is_same(entry: &str, plugin: &str, wanted: Option<&Path>, path: &OsStr) -> bool {
    Path::new(entry) == Path::new(plugin)
        || wanted.is_some() && found(entry, path).as_deref() == wanted
}

/// Where a program is found: a name in the folders of PATH, a path as it is.
fn found(program: &str, path: &OsStr) -> Option<PathBuf> {
    if program.contains('/') {
        return std::path::absolute(program).ok();
    }
    let mut files = std::env::split_paths(path).map(|folder| folder.join(program));
    files.find(|file| {
        let found = file.metadata();
        found.is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o111 != 0)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_file_is_an_error_only_if_kuberc_names_it() {
        let missing = Path::new("/none/kuberc");
        assert!(permit_by("sh", missing, false).is_ok());
        let error = permit_by("sh", missing, true).unwrap_err().to_string();
        assert!(error.contains("KUBERC names /none/kuberc"), "{error}");
    }

    #[test]
    fn plugins_run_as_kubectl_lets_them() {
        // Every Unix has this program at this path.
        let (path, login) = (OsStr::new("/none:/bin"), "/bin/sh");
        let policy = |rest: &str| format!("kind: Preference\ncredentialPluginPolicy: {rest}\n");
        let only = |key: &str, program: &str| {
            policy(&format!(
                "Allowlist\ncredentialPluginAllowlist: [{{{key}: {program}}}]"
            ))
        };
        for (text, plugin, allowed) in [
            (String::new(), "sh", true),
            ("kind: Preference\naliases: []".to_owned(), "sh", true),
            (policy("AllowAll"), "sh", true),
            (policy("DenyAll"), "sh", false),
            (policy("Some"), "sh", false),
            (
                format!("kind: Other\n---\n{}", policy("DenyAll")),
                "sh",
                false,
            ),
            (only("name", "sh"), "sh", true),
            (only("command", "sh"), login, true),
            (only("command", login), "sh", true),
            (only("command", "other"), "sh", false),
            (only("command", "/none/sh"), "sh", false),
            ("kind: [".to_owned(), "sh", false),
        ] {
            let answer = judge(&text, plugin, path);
            assert_eq!(answer.is_ok(), allowed, "{text}: {plugin}: {answer:?}");
        }
    }
}

//! Enforces the credential plugin policy in the user's `kuberc`, as kubectl does since 1.35.
//!
//! A kubeconfig can run any executable, and users who restrict this for kubectl expect the same of
//! `kubectl sluice`. Like other Kubernetes client libraries, the SDK does not read this file.

use std::ffi::OsStr;
use std::io::{self, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use crate::cli::error::CliError;

/// The maximum size of a `kuberc` in bytes. Real files have only a few lines per alias.
const SIZE_MAX: u64 = 1024 * 1024;

/// The plugin-related fields of a `kuberc`.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Preference {
    kind: Option<String>,
    credential_plugin_policy: Option<String>,
    credential_plugin_allowlist: Option<Vec<AllowlistEntry>>,
}

/// An allowed plugin.
#[derive(Debug, Deserialize)]
struct AllowlistEntry {
    /// A path, or a name to look up in `PATH`. kubectl 1.35 calls this field `name`.
    #[serde(alias = "name")]
    command: String,
}

/// Fails if the user's `kuberc` does not allow `plugin`.
pub(super) fn check_plugin(plugin: &str) -> Result<(), CliError> {
    file().map_or(Ok(()), |(file, is_named)| {
        check_policy_file(plugin, &file, is_named)
    })
}

/// Applies the policy in `file`. Like kubectl, fails if the file is missing although `KUBERC` names it.
fn check_policy_file(plugin: &str, file: &Path, is_named: bool) -> Result<(), CliError> {
    let text = match read(file) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound && !is_named => return Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(CliError::Usage(format!(
                "failed to read the policy for credential plugin {plugin}: KUBERC names {}, \
                 which does not exist; correct KUBERC, or set it to off",
                file.display()
            )));
        }
        Err(error) => return Err(denied(plugin, file, &error.to_string())),
    };

    let path = std::env::var_os("PATH").unwrap_or_default();
    evaluate(&text, plugin, &path).map_err(|reason| denied(plugin, file, &reason))
}

fn denied(plugin: &str, file: &Path, reason: &str) -> CliError {
    CliError::Usage(format!(
        "credential plugin {plugin} is not allowed: {reason}. Edit {}, which also applies to kubectl",
        file.display()
    ))
}

/// Returns the file that kubectl reads (`KUBERC`, or else `~/.kube/kuberc`) and whether `KUBERC`
/// named it. Returns `None` if kuberc is disabled.
fn file() -> Option<(PathBuf, bool)> {
    let off =
        |name: &str, value: &str| std::env::var_os(name).is_some_and(|actual| actual == value);
    if off("KUBECTL_KUBERC", "false") || off("KUBERC", "off") {
        return None;
    }

    let named = std::env::var_os("KUBERC").filter(|path| !path.is_empty());
    named
        .map(|path| (PathBuf::from(path), true))
        .or_else(|| Some((std::env::home_dir()?.join(".kube").join("kuberc"), false)))
}

fn read(file: &Path) -> io::Result<String> {
    let mut text = String::new();
    let file = std::fs::File::open(file)?;
    file.take(SIZE_MAX + 1).read_to_string(&mut text)?;
    if text.len() as u64 > SIZE_MAX {
        Err(io::Error::other(format!(
            "the file is larger than {SIZE_MAX} bytes"
        )))
    } else {
        Ok(text)
    }
}

/// Evaluates the policy in `text` for `plugin`, returning the reason on denial. `path` is the
/// executable search path.
fn evaluate(text: &str, plugin: &str, path: &OsStr) -> Result<(), String> {
    let documents: Vec<Preference> =
        serde_saphyr::from_multiple(text).map_err(|error| error.without_snippet().to_string())?;
    for preference in documents {
        let policy = preference.credential_plugin_policy.unwrap_or_default();
        if preference.kind.as_deref() != Some("Preference") {
            // Skipping this document would allow every plugin.
            if !policy.is_empty() {
                return Err("credentialPluginPolicy requires `kind: Preference`".to_owned());
            }
            continue;
        }

        return match policy.as_str() {
            "" | "AllowAll" => Ok(()),
            "DenyAll" => Err("credentialPluginPolicy is DenyAll".to_owned()),
            "Allowlist" => {
                let mut allowed = preference.credential_plugin_allowlist.iter().flatten();
                let wanted = resolve(plugin, path);
                if allowed
                    .any(|entry| matches_entry(&entry.command, plugin, wanted.as_deref(), path))
                {
                    Ok(())
                } else {
                    Err("it is not in credentialPluginAllowlist".to_owned())
                }
            }
            other => Err(format!("unknown credentialPluginPolicy {other}")),
        };
    }
    Ok(())
}

/// Returns whether an allowlist entry matches the plugin, either literally or by resolving to the
/// same path.
fn matches_entry(entry: &str, plugin: &str, wanted: Option<&Path>, path: &OsStr) -> bool {
    Path::new(entry) == Path::new(plugin)
        || (wanted.is_some() && resolve(entry, path).as_deref() == wanted)
}

/// Resolves an executable: searches `path` for a bare name, and makes any other path absolute.
fn resolve(program: &str, path: &OsStr) -> Option<PathBuf> {
    if program.contains('/') {
        return std::path::absolute(program).ok();
    }

    let mut files = std::env::split_paths(path).map(|folder| folder.join(program));
    files.find(|file| {
        file.metadata()
            .is_ok_and(|metadata| metadata.is_file() && metadata.permissions().mode() & 0o111 != 0)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_file_is_an_error_only_if_kuberc_names_it() {
        let missing = Path::new("/none/kuberc");
        assert!(check_policy_file("sh", missing, false).is_ok());
        let error = check_policy_file("sh", missing, true)
            .unwrap_err()
            .to_string();
        assert!(error.contains("KUBERC names /none/kuberc"), "{error}");
    }

    #[test]
    fn credential_plugin_policy_matches_kubectl() {
        // `/bin/sh` exists on every Unix.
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
            (policy(""), "sh", true),
            (
                policy("AllowAll\ncredentialPluginAllowlist:\n---"),
                "sh",
                true,
            ),
            (policy("AllowAll"), "sh", true),
            (policy("DenyAll"), "sh", false),
            (policy("Some"), "sh", false),
            (
                format!("kind: Other\n---\n{}", policy("DenyAll")),
                "sh",
                false,
            ),
            ("credentialPluginPolicy: DenyAll".to_owned(), "sh", false),
            (
                "kind: Preferences\ncredentialPluginPolicy: DenyAll".to_owned(),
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
            let result = evaluate(&text, plugin, path);
            assert_eq!(result.is_ok(), allowed, "{text}: {plugin}: {result:?}");
        }
    }
}

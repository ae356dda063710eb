//! Builds the commands that the CLI and the web UI suggest.
//!
//! A pasted command must reach the same cluster, so each ends with the user's `--kubeconfig` and
//! `--context`. Only a correction of the invocation repeats other arguments. The commands that change the
//! cluster are all in [`changes`], which `suggestion_tests.rs` enforces.

pub(crate) mod changes;

use std::borrow::Cow;
use std::fmt;
use std::path::Path;
use std::sync::OnceLock;

use crate::ledger::LimitKey;

/// The flags of this process, which connects to only one cluster.
static CLUSTER_FLAGS: OnceLock<ClusterFlags> = OnceLock::new();

/// The flags with which the user selected the cluster.
#[derive(Debug, Default)]
pub(crate) struct ClusterFlags {
    kubeconfig: Option<String>,
    context: Option<String>,
}

impl ClusterFlags {
    pub(crate) fn new(kubeconfig: Option<&Path>, context: Option<&str>) -> Self {
        // A pipe cannot be read again, and a value that is no file may be the credentials.
        let reusable = |path: &Path| match std::path::absolute(path) {
            Ok(path) if path.is_file() && !path.starts_with("/dev") => path.display().to_string(),
            _ => "FILE".to_owned(),
        };
        Self {
            kubeconfig: kubeconfig.map(reusable),
            context: context.map(str::to_owned),
        }
    }

    /// Adds these flags to all later suggestions. Only the first call has an effect.
    pub(crate) fn install(self) {
        let _ = CLUSTER_FLAGS.set(self);
    }

    /// Formats the flags for `program`, each with a leading space.
    fn suffix(&self, program: &str) -> String {
        let context_flag = match program {
            "helm" => "--kube-context",
            _ => "--context",
        };
        [
            ("--kubeconfig", &self.kubeconfig),
            (context_flag, &self.context),
        ]
        .into_iter()
        .filter_map(|(flag, value)| Some(format!(" {flag} {}", quote(value.as_ref()?))))
        .collect()
    }

    fn add_to(&self, message: &str) -> String {
        let suffix = self.suffix("sluice");
        let parts = message.split('`').enumerate().map(|(index, part)| {
            let is_command = index % 2 == 1 && part.starts_with("sluice ");
            let is_complete = part.contains(" -n ") || part == "sluice check";
            if is_command && is_complete && !part.ends_with(&suffix) {
                format!("{part}{suffix}")
            } else {
                part.to_owned()
            }
        });
        parts.collect::<Vec<_>>().join("`")
    }
}

/// Adds the cluster flags to the commands in a message of the ledger or the SDK, which cannot know
/// them.
pub(crate) fn with_cluster_flags(message: &str) -> String {
    match CLUSTER_FLAGS.get() {
        Some(flags) => flags.add_to(message),
        None => message.to_owned(),
    }
}

/// A suggested command. Displays as a line for a POSIX shell.
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use]
pub(crate) struct CommandLine {
    program: &'static str,
    /// The quoted arguments.
    arguments: String,
}

impl CommandLine {
    /// Starts a `sluice` command with fixed words.
    pub(crate) fn sluice(words: &'static str) -> Self {
        Self::new("sluice", words)
    }

    /// Starts a `kubectl` command with fixed words.
    pub(crate) fn kubectl(words: &'static str) -> Self {
        Self::new("kubectl", words)
    }

    /// Repeats the user's own `sluice` command after a correction. The flags that select the cluster
    /// move to the end, as in every suggestion.
    pub(crate) fn corrected(words: &[String]) -> Self {
        let is_cluster_flag = |word: &str| ["--kubeconfig", "--context"].contains(&word);
        let mut arguments = Vec::new();
        let mut words = words.iter();
        while let Some(word) = words.next() {
            if is_cluster_flag(word) {
                words.next();
            } else if !word
                .split_once('=')
                .is_some_and(|(flag, _)| is_cluster_flag(flag))
            {
                arguments.push(quote(word));
            }
        }
        Self {
            program: "sluice",
            arguments: arguments.join(" "),
        }
    }

    fn new(program: &'static str, words: &'static str) -> Self {
        Self {
            program,
            arguments: words.to_owned(),
        }
    }

    /// Appends one argument.
    pub(crate) fn arg(mut self, value: impl fmt::Display) -> Self {
        self.arguments.push(' ');
        self.arguments.push_str(&quote(&value.to_string()));
        self
    }

    /// Appends an option and its value.
    pub(crate) fn option(self, name: &'static str, value: impl fmt::Display) -> Self {
        self.arg(name).arg(value)
    }

    /// Appends `-n`. An empty namespace stands for that of the context, and needs no flag.
    pub(crate) fn namespace(self, namespace: impl fmt::Display) -> Self {
        match namespace.to_string().as_str() {
            "" => self,
            namespace => self.option("-n", namespace),
        }
    }

    /// Appends the key and the namespace of a limit or lock.
    pub(crate) fn target(self, key: &LimitKey) -> Self {
        self.arg(key.short()).namespace(&key.namespace)
    }
}

impl fmt::Display for CommandLine {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let flags = CLUSTER_FLAGS
            .get()
            .map(|flags| flags.suffix(self.program))
            .unwrap_or_default();
        write!(formatter, "{} {}{flags}", self.program, self.arguments)
    }
}

/// Quotes a word, unless no shell would interpret any of its characters.
fn quote(word: &str) -> Cow<'_, str> {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "_-./:,=@+".contains(letter);
    // zsh expands a leading `=`.
    if !word.is_empty() && !word.starts_with('=') && word.chars().all(is_plain) {
        return word.into();
    }
    format!("'{}'", word.replace('\'', r"'\''")).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shell_reads_each_argument_back_unchanged() {
        for word in [
            "a",
            "",
            "a b",
            "it's",
            "$(id)",
            "`id`",
            "a;b",
            "*",
            "~",
            "{\"a\":1}",
            "a\nb",
        ] {
            let line = CommandLine::new("printf", "[%s]").arg(word).to_string();
            let output = std::process::Command::new("sh")
                .args(["-c", &line])
                .output();
            assert_eq!(output.unwrap().stdout, format!("[{word}]").as_bytes());
        }
    }

    #[test]
    fn only_a_kubeconfig_file_is_repeated() {
        let file = std::env::current_dir().unwrap().join("Cargo.toml");
        let absolute = format!(" --kubeconfig {}", quote(file.to_str().unwrap()));
        for (value, expected) in [
            ("Cargo.toml", absolute.as_str()),
            ("/dev/stdin", " --kubeconfig FILE"),
            ("users: [{user: {token: secret}}]", " --kubeconfig FILE"),
        ] {
            let flags = ClusterFlags::new(Some(Path::new(value)), None);
            assert_eq!(flags.suffix("kubectl"), expected);
        }
    }

    #[test]
    fn complete_commands_of_a_message_get_the_flags_once() {
        let flags = ClusterFlags::new(None, Some("a b"));
        assert_eq!(flags.suffix("helm"), " --kube-context 'a b'");

        let message = flags.add_to("`sluice resume db -n x`, `sluice check`, `sluice run --slots`");
        assert_eq!(
            message,
            "`sluice resume db -n x --context 'a b'`, `sluice check --context 'a b'`, `sluice run --slots`"
        );
        assert_eq!(flags.add_to(&message), message);
    }
}

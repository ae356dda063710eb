//! Rewrites the command-line forms that kubectl accepts and clap does not.
//!
//! | typed | parsed as |
//! |---|---|
//! | `sluice -n team why a` | `sluice why -n team a` |
//! | `sluice get lock deploy` | `sluice get lock/deploy` |
//!
//! The connection flags are not global clap arguments, because some subcommands do not accept them.

use std::ffi::OsString;

use clap::Command;

/// The connection flags. Each takes a value.
const CONNECTION_FLAGS: [&str; 4] = ["-n", "--namespace", "--context", "--kubeconfig"];

/// Splits `words` into the leading connection flags with their values, and the remainder.
pub(crate) fn split_connection_flags(words: &[OsString]) -> (&[OsString], &[OsString]) {
    let mut length = 0;
    while let Some(word) = words.get(length).map(|word| word.to_string_lossy()) {
        let name = word.split('=').next().unwrap_or_default();
        length += if CONNECTION_FLAGS.contains(&&*word) {
            2
        } else if CONNECTION_FLAGS.contains(&name) || word.starts_with("-n") {
            1
        } else {
            break;
        };
    }
    words.split_at(length.min(words.len()))
}

/// Moves connection flags that precede a subcommand behind it. `words` excludes the program name.
pub(crate) fn flags_after_subcommand(root: &Command, words: &[OsString]) -> Vec<OsString> {
    let mut command = root;
    let mut rest = words;
    let mut path = Vec::new();
    let mut flags = Vec::new();
    while command.has_subcommands() {
        let (leading, after) = split_connection_flags(rest);
        let next = after
            .split_first()
            .and_then(|(name, tail)| Some((name, command.find_subcommand(name)?, tail)));
        let Some((name, subcommand, tail)) = next else {
            // Without the flags, clap reports the missing subcommand or prints the help.
            return [&path, after].concat();
        };

        flags.extend_from_slice(leading);
        path.push(name.clone());
        command = subcommand;
        rest = tail;
    }
    [&path, &flags, rest].concat()
}

/// Joins `KIND NAME` into `KIND/NAME`, where `name` is the word that clap did not expect. Returns
/// `None` if that word does not follow a kind.
pub(crate) fn join_kind(
    words: &[OsString],
    name: &str,
    is_kind: impl Fn(&str) -> bool,
) -> Option<Vec<OsString>> {
    if name.starts_with('-') {
        return None;
    }

    // The first word is the subcommand, and `lock` is both a subcommand and a kind.
    let mut pairs = words.iter().zip(words.iter().skip(1)).enumerate().skip(1);
    let (index, (kind, _)) =
        pairs.find(|(_, (kind, next))| *next == name && kind.to_str().is_some_and(&is_kind))?;

    let mut joined = words.to_vec();
    let key = format!("{}/{name}", kind.to_string_lossy());
    joined.splice(index..index + 2, [key.into()]);
    Some(joined)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::cli::Cli;

    fn words(line: &str) -> Vec<OsString> {
        line.split_whitespace().map(Into::into).collect()
    }

    #[test]
    fn connection_flags_move_after_subcommand() {
        for (typed, parsed) in [
            ("-n team why a", "why -n team a"),
            ("-nteam --context=x ls", "ls -nteam --context=x"),
            ("-n lock get gpu", "get -n lock gpu"),
            (
                "--context x set -n a slots gpu 1",
                "set slots --context x -n a gpu 1",
            ),
            (
                "--kubeconfig f lock a -- ls -n",
                "lock --kubeconfig f a -- ls -n",
            ),
            ("why a -n team", "why a -n team"),
            ("-n team --help", "--help"),
            ("-n team wyh", "wyh"),
            ("-n", ""),
        ] {
            let moved = flags_after_subcommand(&Cli::command(), &words(typed));
            assert_eq!(moved, words(parsed), "{typed}");
        }
    }

    #[test]
    fn only_a_name_that_follows_a_kind_is_joined() {
        let joined = |line: &str, name: &str| join_kind(&words(line), name, |it| it == "lock");
        let expected = words("get -n a lock/x -o json");
        assert_eq!(joined("get -n a lock x -o json", "x"), Some(expected));
        assert_eq!(joined("get gpu x", "x"), None);
        assert_eq!(joined("get lock --bad", "--bad"), None);
        assert_eq!(joined("lock x x", "x"), None);
    }
}

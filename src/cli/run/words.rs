//! The messages between `sluice` and its helper processes. Each message is a line of JSON. Tested below.

use std::ffi::OsString;
use std::io::{BufRead, BufReader, Read};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::deadlines::Deadlines;
use crate::cli::exit;

/// Longest line that is read, in bytes. It has room for the longest command line of any system.
const LINE_BYTES_MAX: u64 = 64 << 20;

/// The order to a guardian: which command to run, and until when.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct ChildOrder {
    pub(super) deadlines: Deadlines,
    /// Name of the claim under which the command runs. Empty if there is no claim.
    pub(super) claim: String,
    /// The program and its arguments.
    pub(super) command: Vec<OsString>,
}

/// A message to a guardian that has its order, or to a watcher.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in crate::cli) enum Word {
    /// A renewal was acknowledged. These are the new deadlines.
    Until(Deadlines),
    /// The slots are lost, so the command has to end.
    Lost,
    /// `sluice` has received a signal.
    Signal(i32),
    /// There is nothing left to guard.
    Done,
}

/// A report about the command.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Step {
    /// A signal has stopped a process of the command.
    Stopped { signal: i32, process: i32 },
    /// The command has ended by itself, with this exit code.
    Exited(i32),
    /// A signal has ended the command.
    Killed(i32),
    /// This process of the command may not be signalled, so it cannot be stopped.
    BeyondReach(i32),
    /// The command may not be sent this signal, which only `sluice` has received.
    Unheard(i32),
    /// A signal has killed the command, but this process of it is still running, so the slots stay held.
    Survivor(i32),
    /// The command was asked to end, because no renewal has come in time.
    Overdue,
}

impl Step {
    /// The command cannot be started. The exit codes are those of a shell.
    pub(super) fn not_started(error: &std::io::Error) -> Self {
        Self::Exited(i32::from(match error.kind() {
            std::io::ErrorKind::NotFound => exit::NOT_FOUND,
            _ => exit::NOT_EXECUTABLE,
        }))
    }
}

/// Writes a message as a line.
pub(in crate::cli) fn line(message: &impl Serialize) -> Vec<u8> {
    // This cannot fail: texts and numbers can always be written as JSON.
    let mut line = serde_json::to_vec(message).unwrap_or_default();
    line.push(b'\n');
    line
}

/// Reads messages until the end of the input. Skips lines that cannot be parsed.
pub(in crate::cli) fn messages<T: DeserializeOwned>(input: impl Read) -> impl Iterator<Item = T> {
    let mut input = BufReader::new(input);
    let lines = std::iter::from_fn(move || next_line(&mut input, LINE_BYTES_MAX));
    lines.filter_map(|line| serde_json::from_slice(&line).ok())
}

/// Reads the next message. `None` if it is incomplete, because its sender has ended.
pub(super) fn next<T: DeserializeOwned>(input: &mut impl BufRead) -> Option<T> {
    let line = next_line(input, LINE_BYTES_MAX).filter(|it| it.ends_with(b"\n"))?;
    serde_json::from_slice(&line).ok()
}

/// Reads the next line. A line that is too long is read in several parts.
fn next_line(input: &mut impl BufRead, bytes_max: u64) -> Option<Vec<u8>> {
    let mut line = Vec::new();
    let read = input.take(bytes_max).read_until(b'\n', &mut line);
    matches!(read, Ok(bytes) if bytes > 0).then_some(line)
}

#[cfg(test)]
mod tests {
    use super::super::clock::Moment;
    use super::*;

    const DEADLINES: Deadlines = Deadlines {
        term_at: Moment(5),
        kill_at: Moment(7),
    };

    #[test]
    fn messages_are_read_as_they_were_sent() {
        let words = [
            Word::Until(DEADLINES),
            Word::Signal(15),
            Word::Lost,
            Word::Done,
        ];
        let stopped = Step::Stopped {
            signal: 20,
            process: 7,
        };
        let steps = [
            stopped,
            Step::Exited(3),
            Step::Killed(9),
            Step::BeyondReach(7),
            Step::Unheard(15),
            Step::Survivor(7),
            Step::Overdue,
        ];
        let sent = [
            words.map(|it| line(&it)).concat(),
            b"nonsense\n\n\"Until\"\n".to_vec(),
            steps.map(|it| line(&it)).concat(),
        ];
        let sent = sent.concat();
        assert!(messages::<Word>(sent.as_slice()).eq(words));
        assert!(messages::<Step>(sent.as_slice()).eq(steps));
    }

    #[test]
    fn an_order_is_read_as_a_whole_or_not_at_all() {
        let order = ChildOrder {
            deadlines: DEADLINES,
            claim: "c".to_owned(),
            command: ["sh", "", "-c", "a\nb"].map(OsString::from).to_vec(),
        };
        let sent = line(&order);
        let all = [sent.clone(), line(&Word::Done)].concat();
        let mut input = all.as_slice();
        assert_eq!(next(&mut input), Some(order));
        assert_eq!(next(&mut input), Some(Word::Done));
        for end in 0..sent.len() {
            assert_eq!(
                next::<ChildOrder>(&mut sent.get(..end).unwrap()),
                None,
                "{end}"
            );
        }
    }

    #[test]
    fn a_line_that_is_too_long_is_read_in_parts() {
        let text = format!("done\n{}\nlost", "x".repeat(1_000));
        let mut text = text.as_bytes();
        let lines = std::iter::from_fn(|| next_line(&mut text, 512));
        let lengths: Vec<usize> = lines.map(|it| it.len()).collect();
        assert_eq!(lengths, [5, 512, 489, 4]);
    }
}

//! IPC between `sluice` and its helper processes, using newline-delimited JSON.

use std::ffi::OsString;
use std::io::{BufRead, BufReader, Read};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::deadlines::Deadlines;
use crate::cli::exit;

/// Maximum line length in bytes. Large enough for the longest command line on any system.
const LINE_BYTES_MAX: u64 = 64 << 20;

/// The first message to a guardian: the command to run and its deadlines.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct SpawnRequest {
    pub(crate) deadlines: Deadlines,
    /// Name of the claim that the command runs under. Empty if there is no claim.
    pub(crate) claim: String,
    /// The program and its arguments.
    pub(crate) command: Vec<OsString>,
}

/// A message to a guardian that has received its [`SpawnRequest`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum ControlMessage {
    /// New deadlines after an acknowledged renewal.
    Until(Deadlines),
    /// The slots were lost, so the command must be terminated.
    Lost,
    /// `sluice` received this signal.
    Signal(i32),
    /// `sluice` received the exit status, so the guardian can exit.
    Done,
}

/// An event about the command, sent by the guardian.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum ChildEvent {
    /// A process of the command was stopped by a signal.
    Stopped { signal: i32, process: i32 },
    /// The command exited with this code.
    Exited(i32),
    /// The command was killed by this signal.
    Killed(i32),
    /// This process of the command cannot be signalled, and therefore cannot be terminated.
    BeyondReach(i32),
    /// This signal reached only `sluice`, and permission to forward it was denied.
    Unheard(i32),
    /// The command has exited, but these processes are still running, so the slots stay held.
    AwaitingBackground(String),
    /// These background processes have outlasted the wait, and keep running.
    LeftBackground(String),
    /// These background processes are being terminated.
    StoppingBackground(String),
    /// These background processes could not be terminated.
    AbandonedBackground(String),
    /// The command is being terminated because no renewal arrived in time.
    Overdue,
}

impl ChildEvent {
    /// Returns the event for a command that could not be spawned, using shell exit codes.
    pub(super) fn spawn_failed(error: &std::io::Error) -> Self {
        Self::Exited(i32::from(match error.kind() {
            std::io::ErrorKind::NotFound => exit::NOT_FOUND,
            _ => exit::NOT_EXECUTABLE,
        }))
    }
}

/// Encodes a message as one line.
pub(crate) fn encode(message: &impl Serialize) -> Vec<u8> {
    // Serializing strings and numbers to JSON cannot fail.
    let mut bytes = serde_json::to_vec(message).unwrap_or_default();
    bytes.push(b'\n');
    bytes
}

/// Reads messages until EOF, skipping lines that cannot be parsed.
pub(crate) fn messages<T: DeserializeOwned>(input: impl Read) -> impl Iterator<Item = T> {
    let mut input = BufReader::new(input);
    let lines = std::iter::from_fn(move || next_line(&mut input, LINE_BYTES_MAX));
    lines.filter_map(|bytes| serde_json::from_slice(&bytes).ok())
}

/// Reads the next message. Returns `None` if it is truncated because the sender exited.
pub(super) fn next<T: DeserializeOwned>(input: &mut impl BufRead) -> Option<T> {
    let bytes = next_line(input, LINE_BYTES_MAX).filter(|line| line.ends_with(b"\n"))?;
    serde_json::from_slice(&bytes).ok()
}

/// Reads the next line. A line longer than `bytes_max` is returned in several chunks.
fn next_line(input: &mut impl BufRead, bytes_max: u64) -> Option<Vec<u8>> {
    let mut buffer = Vec::new();
    let read = input.take(bytes_max).read_until(b'\n', &mut buffer);
    matches!(read, Ok(bytes) if bytes > 0).then_some(buffer)
}

#[cfg(test)]
mod tests {
    use super::super::clock::SystemInstant;
    use super::*;

    const DEADLINES: Deadlines = Deadlines {
        term_at: SystemInstant(5),
        kill_at: SystemInstant(7),
        grace: super::super::deadlines::GRACE,
    };

    #[test]
    fn control_messages_and_child_events_round_trip() {
        let controls = [
            ControlMessage::Until(DEADLINES),
            ControlMessage::Signal(15),
            ControlMessage::Lost,
            ControlMessage::Done,
        ];
        let stopped = ChildEvent::Stopped {
            signal: 20,
            process: 7,
        };
        let events = [
            stopped,
            ChildEvent::Exited(3),
            ChildEvent::Killed(9),
            ChildEvent::BeyondReach(7),
            ChildEvent::Unheard(15),
            ChildEvent::AwaitingBackground("process 7 (a\nb)".to_owned()),
            ChildEvent::Overdue,
        ];
        let sent = [
            controls.map(|it| encode(&it)).concat(),
            b"nonsense\n\n\"Until\"\n".to_vec(),
            events.each_ref().map(encode).concat(),
        ];
        let sent = sent.concat();
        assert!(messages::<ControlMessage>(sent.as_slice()).eq(controls));
        assert!(messages::<ChildEvent>(sent.as_slice()).eq(events));
    }

    #[test]
    fn truncated_spawn_request_is_rejected() {
        let request = SpawnRequest {
            deadlines: DEADLINES,
            claim: "c".to_owned(),
            command: ["sh", "", "-c", "a\nb"].map(OsString::from).to_vec(),
        };
        let sent = encode(&request);
        let all = [sent.clone(), encode(&ControlMessage::Done)].concat();
        let mut input = all.as_slice();
        assert_eq!(next(&mut input), Some(request));
        assert_eq!(next(&mut input), Some(ControlMessage::Done));
        for end in 0..sent.len() {
            assert_eq!(
                next::<SpawnRequest>(&mut sent.get(..end).unwrap()),
                None,
                "{end}"
            );
        }
    }

    #[test]
    fn oversized_line_is_read_in_chunks() {
        let text = format!("done\n{}\nlost", "x".repeat(1_000));
        let mut text = text.as_bytes();
        let lines = std::iter::from_fn(|| next_line(&mut text, 512));
        let lengths: Vec<usize> = lines.map(|it| it.len()).collect();
        assert_eq!(lengths, [5, 512, 489, 4]);
    }
}

//! Builds history lines for tests, with the formatters that the controller uses.

use std::io::{BufReader, Write};
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};

use super::log::{History, Log, SECOND};
use super::reader::{Counts, Reader};
use super::selection::Selection;
use crate::cli::output::format::timestamp;
use crate::ledger::Micros;

/// Returns the time `seconds` after 2026-12-26T00:00:00Z.
pub(super) fn time(seconds: u64) -> Micros {
    Micros((1_798_243_200 + seconds) * SECOND)
}

pub(super) fn rfc3339(seconds: u64) -> String {
    timestamp(time(seconds)).to_string()
}

/// The log of one leadership term in JSON format, about limit `team/db` with three slots.
pub(super) struct Term {
    leader: String,
    sequence: u64,
    pub(super) in_use: u64,
    pub(super) capacity: u64,
    pub(super) paused: u64,
    /// The namespace of the next requests.
    pub(super) namespace: &'static str,
    pub(super) lines: Vec<String>,
}

impl Term {
    pub(super) fn new(leader: &str, at: u64, in_use: u64) -> Self {
        let mut term = Self {
            leader: leader.to_owned(),
            sequence: 0,
            in_use,
            capacity: 3,
            paused: 0,
            namespace: "team",
            lines: Vec::new(),
        };
        term.log(at, json!({"event": "started"}));
        term
    }

    pub(super) fn log(&mut self, at: u64, mut fields: Value) {
        self.sequence += 1;
        fields["at"] = rfc3339(at).into();
        fields["version"] = 2.into();
        fields["sequence"] = self.sequence.into();
        fields["leader"] = self.leader.as_str().into();
        let line = json!({
            "timestamp": rfc3339(at), "level": "INFO", "fields": fields, "target": "sluice::history",
        });
        self.lines.push(line.to_string());
    }

    /// Logs an event of Job `name`, which waited ten seconds for each of its slots.
    pub(super) fn lease(&mut self, at: u64, event: &str, name: &str, slots: u64, granted_at: u64) {
        self.in_use = match event {
            "released" => self.in_use - slots,
            "held" => self.in_use,
            _ => self.in_use + slots,
        };
        let fields = json!({
            "event": event, "kind": "limit", "limit": "team/db", "holder": format!("job {}/{name}", self.namespace),
            "uid": name, "slots": slots, "token": 1_795_255_800_000_042_u64,
            "granted_at": rfc3339(granted_at),
            "waited_seconds": (event != "adopted").then_some(slots * 10),
            "cause": (event == "released").then_some("confirmed"),
            "capacity": self.capacity, "paused": self.paused, "in_use": self.in_use,
        });
        self.log(at, fields);
    }

    /// Logs that pod `name` ended without a grant.
    pub(super) fn ungranted(&mut self, at: u64, name: &str, cause: &str, waited: u64) {
        let fields = json!({
            "event": "ungranted", "kind": "limit", "limit": "team/db", "holder": format!("pod {}/{name}", self.namespace),
            "uid": name, "waited_seconds": waited, "cause": cause,
        });
        self.log(at, fields);
    }
}

pub(super) fn read_bytes(bytes: &[u8], chunk: usize) -> (Option<History>, Counts) {
    let mut reader = Reader::new(Log::new(Selection::default()));
    reader.read(BufReader::with_capacity(chunk, bytes)).unwrap();
    let (log, counts) = reader.finish();
    (log.finish(), counts)
}

pub(super) fn read(lines: &[String]) -> History {
    read_bytes(lines.join("\n").as_bytes(), 4096).0.unwrap()
}

#[derive(Clone, Default)]
struct Buffer(Arc<Mutex<Vec<u8>>>);

impl Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Returns the output of `log` as JSON, as text and as coloured text.
pub(super) fn formatted(log: impl Fn()) -> [String; 3] {
    [(true, false), (false, false), (false, true)].map(|(is_json, is_coloured)| {
        let buffer = Buffer::default();
        let writer = buffer.clone();
        let format = tracing_subscriber::fmt().with_ansi(is_coloured);
        let format = format.with_writer(move || writer.clone());
        if is_json {
            tracing::subscriber::with_default(format.json().finish(), &log)
        } else {
            tracing::subscriber::with_default(format.finish(), &log)
        }
        let bytes = buffer.0.lock().unwrap().clone();
        String::from_utf8(bytes).unwrap().trim_end().to_owned()
    })
}

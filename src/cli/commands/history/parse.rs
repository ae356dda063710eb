//! Extracts history records from one line of a log, in either log format and inside the prefixes
//! and JSON wrappers that log systems add.
//!
//! Parsing is anchored: it removes known layers from the outside in, and never searches inside a
//! line. Text that a tenant controls is always a value in a controller's line, so it cannot be
//! mistaken for a record.

use std::borrow::Cow;

use serde::Deserialize;
use serde::de::value::{Error as ValueError, MapDeserializer};
use serde_json::Value;

use super::record::{Fields, Record, Scalar, TARGET};

/// Maximum number of words before the controller's own line, such as a pod name and a timestamp.
const PREFIX_WORDS_MAX: usize = 12;
/// Maximum nesting of JSON wrappers, counting every object and array.
const DEPTH_MAX: usize = 12;
/// The keys under which log systems store a line or a list of lines.
const WRAPPER_KEYS: [&str; 18] = [
    // Docker and Fluent Bit
    "log",
    "log_processed",
    // Cloud Logging
    "jsonPayload",
    "textPayload",
    "entries",
    // Loki
    "line",
    "data",
    "result",
    "values",
    // CloudWatch, Vector, Elasticsearch, journald and OpenTelemetry
    "events",
    "results",
    "@message",
    "message",
    "hits",
    "_source",
    "MESSAGE",
    "body",
    "Body",
];

/// A line in the controller's JSON format.
#[derive(Deserialize)]
#[serde(bound(deserialize = "'de: 'a"))]
struct JsonLine<'a> {
    #[serde(default)]
    timestamp: Scalar<'a>,
    target: Scalar<'a>,
    fields: Fields<'a>,
}

impl JsonLine<'_> {
    fn record(&self) -> Option<Record> {
        let is_history = self.target.text() == Some(TARGET);
        if !is_history {
            return None;
        }
        self.fields.record(&self.timestamp)
    }
}

/// Returns `true` if log systems store lines under this key or in a column with this name.
pub(super) fn is_wrapper_key(key: &str) -> bool {
    WRAPPER_KEYS
        .iter()
        .any(|wrapper| wrapper.eq_ignore_ascii_case(key))
}

/// Appends the records in `line` to `records`. A query response of a log system can hold many.
pub(super) fn parse(line: &str, records: &mut Vec<Record>) {
    parse_line(line, 0, records);
}

fn parse_line(line: &str, depth: usize, records: &mut Vec<Record>) {
    // Both formats escape control characters in values, so these are the formatter's colours.
    let line: Cow<'_, str> = if line.contains('\u{1b}') {
        anstream::adapter::strip_str(line).to_string().into()
    } else {
        line.into()
    };

    let mut rest = line.trim_start_matches('\u{feff}').trim();
    for _ in 0..=PREFIX_WORDS_MAX {
        if rest.starts_with(['{', '[', '"']) && parse_json(rest, depth, records) {
            return;
        }
        if let Some(fields) = rest.strip_prefix("INFO ") {
            records.extend(parse_text(fields));
            return;
        }
        match skip_prefix_word(rest) {
            Some(after) => rest = after.trim_start(),
            None => return,
        }
    }
}

/// Skips one word of a prefix, or the label set that `logcli` prints. Returns `None` if the line is
/// some other message.
fn skip_prefix_word(text: &str) -> Option<&str> {
    if let Some(labels) = text.strip_prefix('{') {
        let is_labels =
            labels.starts_with(|first: char| first.is_ascii_alphabetic() || "_}".contains(first));
        if !is_labels {
            return None;
        }
        return labels.split_once('}').map(|(_, rest)| rest);
    }

    let is_plain =
        |character: char| character.is_ascii_alphanumeric() || "[]/:._+-|".contains(character);
    let (word, rest) = text.split_at(text.find(|character| !is_plain(character))?);
    let is_level = ["TRACE", "DEBUG", "INFO", "WARN", "ERROR"].contains(&word);
    // `grep` puts no space after the file name.
    let is_file = word.ends_with(':') && rest.starts_with('{');
    (!is_level && (is_file || rest.starts_with([' ', '\t']))).then_some(rest)
}

/// Returns `false` if `text` is not JSON.
fn parse_json(text: &str, depth: usize, records: &mut Vec<Record>) -> bool {
    // An array may be exported with one element per line.
    let text = text.strip_suffix(',').unwrap_or(text);

    // The controller's own line is by far the most common, and needs no tree.
    if text.starts_with('{')
        && let Ok(line) = serde_json::from_str::<JsonLine<'_>>(text)
    {
        records.extend(line.record());
        return true;
    }

    serde_json::from_str(text)
        .map(|value| unwrap_value(&value, depth, records))
        .is_ok()
}

fn unwrap_value(value: &Value, depth: usize, records: &mut Vec<Record>) {
    if depth >= DEPTH_MAX {
        return;
    }

    let depth = depth + 1;
    match value {
        Value::Object(object) if object.contains_key("target") && object.contains_key("fields") => {
            records.extend(
                JsonLine::deserialize(value)
                    .ok()
                    .and_then(|line| line.record()),
            );
        }
        Value::Object(object) => {
            let mut unwrap_member = |key: &str| {
                if let Some(inner) = object.get(key) {
                    unwrap_value(inner, depth, records);
                }
            };

            for key in WRAPPER_KEYS {
                unwrap_member(key);
            }
            // A cell of CloudWatch Logs Insights.
            if object.get("field").is_some_and(|field| field == "@message") {
                unwrap_member("value");
            }
            // An Elasticsearch hit.
            if object.contains_key("_index") {
                unwrap_member("fields");
            }
        }
        Value::Array(values) => {
            for inner in values {
                unwrap_value(inner, depth, records);
            }
        }
        Value::String(line) if line.contains(TARGET) => parse_line(line, depth, records),
        _ => {}
    }
}

/// Parses the text format after its level: `sluice::history: event="granted" slots=1 …`.
fn parse_text(text: &str) -> Option<Record> {
    let mut rest = text.strip_prefix(TARGET)?.strip_prefix(": ")?;

    let mut pairs = Vec::new();
    while !rest.is_empty() {
        let (name, after) = rest.split_once('=')?;
        let (value, after) = match after.strip_prefix('"') {
            Some(quoted) => unquote(quoted)?,
            None => {
                let (value, after) = after.split_once(' ').unwrap_or((after, ""));
                (value.into(), after)
            }
        };
        pairs.push((name, value));
        rest = after.trim_start();
    }

    let pairs = MapDeserializer::<_, ValueError>::new(pairs.into_iter());
    let record = Fields::deserialize(pairs).ok()?.record(&Scalar::Absent)?;
    // The position comes last, so a line without it was truncated.
    record.position.is_some().then_some(record)
}

/// Reads a string with Rust's `Debug` escapes, from after its opening quote. Returns the string and
/// the text after its closing quote.
fn unquote(mut text: &str) -> Option<(Cow<'_, str>, &str)> {
    let mut value = String::new();
    loop {
        let (plain, rest) = text.split_at(text.find(['"', '\\'])?);
        if let Some(rest) = rest.strip_prefix('"') {
            return Some(if value.is_empty() {
                (plain.into(), rest)
            } else {
                ((value + plain).into(), rest)
            });
        }

        value.push_str(plain);
        let mut characters = rest.strip_prefix('\\')?.chars();
        let escaped = characters.next()?;
        text = characters.as_str();
        value.push(match escaped {
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            '0' => '\0',
            'u' => {
                let (digits, rest) = text.strip_prefix('{')?.split_once('}')?;
                text = rest;
                char::from_u32(u32::from_str_radix(digits, 16).ok()?)?
            }
            other => other,
        });
    }
}

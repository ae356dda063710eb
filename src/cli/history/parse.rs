//! Extracts history records from one line of a log, in either log format and inside the prefixes
//! and JSON wrappers that log systems add.
//!
//! Parsing is anchored: it removes known layers from the outside in, and never searches inside a
//! line. Text that a tenant controls is always a value in a controller's line, so it cannot be
//! mistaken for a record.

use std::borrow::Cow;
use std::fmt;

use serde::Deserialize;
use serde::de::value::{Error as ValueError, MapDeserializer};
use serde::de::{self, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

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
/// The keys whose meaning depends on the other members of their object.
const DEFERRED_KEYS: [&str; 6] = ["timestamp", "target", "fields", "field", "value", "_index"];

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

    let mut found = Vec::new();
    let mut deserializer = serde_json::Deserializer::from_str(text);
    let unwrapper = Unwrapper {
        depth,
        on_value: &|| {},
        on_record: &mut |record| found.push(record),
    };
    let is_json = unwrapper.unwrap_value(&mut deserializer).is_ok() && deserializer.end().is_ok();
    if is_json {
        records.append(&mut found);
    }
    is_json
}

/// Streams the records of the JSON document at the start of `input`, and reads nothing after it.
///
/// Calls `on_value` before each value that can contain records, so that the caller can bound the
/// bytes between them.
pub(super) fn parse_document(
    input: impl std::io::Read,
    on_value: &dyn Fn(),
    on_record: &mut dyn FnMut(Record),
) -> serde_json::Result<()> {
    let unwrapper = Unwrapper {
        depth: 0,
        on_value,
        on_record,
    };
    unwrapper.unwrap_value(&mut serde_json::Deserializer::from_reader(input))
}

/// A visitor that descends into arrays and [`WRAPPER_KEYS`], and skips everything else.
///
/// It returns a string instead of parsing it, because a later member can reveal that the enclosing
/// object is a controller's line, whose strings a tenant controls.
struct Unwrapper<'a> {
    /// The number of wrappers around the value.
    depth: usize,
    on_value: &'a dyn Fn(),
    on_record: &'a mut dyn FnMut(Record),
}

impl Unwrapper<'_> {
    fn inner(&mut self) -> Unwrapper<'_> {
        Unwrapper {
            depth: self.depth + 1,
            on_value: self.on_value,
            on_record: &mut *self.on_record,
        }
    }

    fn unwrap_value<'de, D: Deserializer<'de>>(mut self, value: D) -> Result<(), D::Error> {
        let visitor = Unwrapper {
            depth: self.depth,
            ..self.inner()
        };
        if let Some(line) = visitor.deserialize(value)? {
            self.unwrap_line(&line);
        }
        Ok(())
    }

    fn unwrap_line(&mut self, line: &str) {
        let mut records = Vec::new();
        parse_line(line, self.depth + 1, &mut records);
        records.into_iter().for_each(&mut *self.on_record);
    }

    /// Unwraps the strings under an object's wrapper keys, and its [`DEFERRED_KEYS`].
    fn unwrap_members(&mut self, members: Map<String, Value>) -> serde_json::Result<()> {
        if members.contains_key("target") && members.contains_key("fields") {
            let object = Value::Object(members);
            let line = JsonLine::deserialize(&object).ok();
            if let Some(record) = line.and_then(|line| line.record()) {
                (self.on_record)(record);
            }
            return Ok(());
        }

        let is_insights_cell = members
            .get("field")
            .is_some_and(|field| field == "@message");
        let is_elasticsearch_hit = members.contains_key("_index");
        for (key, value) in members {
            let is_wrapper = match key.as_str() {
                "value" => is_insights_cell,
                "fields" => is_elasticsearch_hit,
                key => WRAPPER_KEYS.contains(&key),
            };
            if is_wrapper {
                self.inner().unwrap_value(value)?;
            }
        }
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for Unwrapper<'_> {
    /// A string that mentions the history target.
    type Value = Option<String>;

    fn deserialize<D: Deserializer<'de>>(self, value: D) -> Result<Self::Value, D::Error> {
        (self.on_value)();
        if self.depth < DEPTH_MAX {
            value.deserialize_any(self)
        } else {
            IgnoredAny::deserialize(value).map(|_| None)
        }
    }
}

impl<'de> Visitor<'de> for Unwrapper<'_> {
    type Value = Option<String>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_str<E>(self, line: &str) -> Result<Self::Value, E> {
        Ok(line.contains(TARGET).then(|| line.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut array: A) -> Result<Self::Value, A::Error> {
        while let Some(element) = array.next_element_seed(self.inner())? {
            if let Some(line) = element {
                self.inner().unwrap_line(&line);
            }
        }
        Ok(None)
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut object: A) -> Result<Self::Value, A::Error> {
        let mut members = Map::new();
        while let Some(key) = object.next_key::<String>()? {
            if WRAPPER_KEYS.contains(&key.as_str()) {
                let line = object.next_value_seed(self.inner())?;
                members.extend(line.map(|line| (key, line.into())));
            } else if DEFERRED_KEYS.contains(&key.as_str()) {
                members.insert(key, object.next_value()?);
            } else {
                object.next_value::<IgnoredAny>()?;
            }
        }
        self.unwrap_members(members).map_err(de::Error::custom)?;
        Ok(None)
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_bool<E>(self, _: bool) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Self::Value, E> {
        Ok(None)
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

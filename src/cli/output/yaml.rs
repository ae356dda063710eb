//! YAML output that is safe for a terminal.
//!
//! YAML has escapes only in double quotes, and the library chooses those for control characters but
//! not for bidirectional formatting characters.

use serde::{Serialize, Serializer};
use serde_json::Value;
use serde_saphyr::DoubleQuoted;

use super::table::escape_controls;
use crate::cli::error::{CliError, render_error};

/// Returns `item` as a document that YAML 1.1 and 1.2 parsers read back as the same values.
pub(super) fn to_yaml(item: &impl Serialize) -> Result<String, CliError> {
    let yaml = serialize(item)?;
    if !has_controls(&yaml) {
        return Ok(yaml);
    }

    // Only this case takes the detour, because a `Value` may sort the fields.
    let value = serde_json::to_value(item).map_err(render_error)?;
    Ok(escape_controls(&serialize(&Quoted(&value))?, Some('\n')))
}

fn serialize(item: &impl Serialize) -> Result<String, CliError> {
    let options = serde_saphyr::ser_options! { prefer_block_scalars: false };
    serde_saphyr::to_string_with_options(item, options).map_err(render_error)
}

fn has_controls(text: &str) -> bool {
    escape_controls(text, Some('\n')) != text
}

/// A value whose strings are in double quotes if they need an escape. Its keys are field names, or
/// names that the API server has validated.
struct Quoted<'a>(&'a Value);

impl Serialize for Quoted<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::String(text) if has_controls(text) => DoubleQuoted(text).serialize(serializer),
            Value::Array(items) => serializer.collect_seq(items.iter().map(Quoted)),
            Value::Object(fields) => {
                serializer.collect_map(fields.iter().map(|(key, value)| (key, Quoted(value))))
            }
            scalar => scalar.serialize(serializer),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// kubectl and PyYAML read `no` as a boolean and `1_0` as a number.
    #[test]
    fn ambiguous_yaml_strings_are_quoted_as_keys_and_values() {
        for text in ["no", "Y", "OFF", "1_0", "1:30", "2026-12-24", "a\nb"] {
            let quoted = json!(text);
            let written = to_yaml(&json!({text: [text]})).unwrap();
            assert_eq!(written, format!("{quoted}:\n- {quoted}\n"));
        }
    }

    #[test]
    fn another_yaml_parser_reads_the_same_values() {
        let value = json!({
            "a": {"b": [{"c": 1, "d": [[true, null], []], "e": {}}, "0..3", "1s"], "f": "true"},
            "g": ["", "x: y", "it's #1", "nope", 0.5, "long word ".repeat(30) + "end", "\u{1b}[2J\u{9b}"],
        });
        let written = to_yaml(&value).unwrap();
        assert!(!written.contains(['\u{1b}', '\u{9b}']), "{written}");
        assert_eq!(serde_yaml::from_str::<Value>(&written).unwrap(), value);
    }

    #[test]
    fn bidirectional_characters_are_escaped_and_read_back() {
        let texts = [
            "a\u{202e}b",
            "it's \\ \"\u{2066}\"",
            "\u{200f}\n\u{2028}",
            "no",
        ];
        let value = json!({"items": [{"reason": texts[0], "slots": 1}], "notes": texts});
        let written = to_yaml(&value).unwrap();
        assert!(written.is_ascii(), "{written}");
        assert_eq!(serde_yaml::from_str::<Value>(&written).unwrap(), value);
    }
}

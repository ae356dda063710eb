//! Writes YAML that both YAML 1.1 and 1.2 parsers read back as the same values.
//!
//! `serde_yaml` quotes only what 1.2 requires, whereas kubectl and PyYAML read `no` as a boolean
//! and `1_0` as a number.

use serde::Serialize;
use serde_yaml::{Error, Value};

use super::table::printable_json;

/// The words that YAML 1.1 reserves in addition to those of 1.2, in lower case.
const RESERVED: [&str; 8] = ["y", "n", "yes", "no", "on", "off", "=", "<<"];

/// Returns `item` as a document in block style.
pub(super) fn to_string(item: &impl Serialize) -> Result<String, Error> {
    let mut text = String::new();
    write(&serde_yaml::to_value(item)?, 0, &mut text)?;
    Ok(text)
}

/// Appends the lines of `value`. The caller has written the indentation of the first line.
fn write(value: &Value, indent: usize, text: &mut String) -> Result<(), Error> {
    let margin = |index: usize| " ".repeat(if index == 0 { 0 } else { indent });
    match value {
        Value::Mapping(entries) if !entries.is_empty() => {
            for (index, (key, value)) in entries.iter().enumerate() {
                text.extend([margin(index), scalar(key)?, ":".to_owned()]);
                let inner = match value {
                    Value::Mapping(mapping) if !mapping.is_empty() => Some(indent + 2),
                    Value::Sequence(sequence) if !sequence.is_empty() => Some(indent),
                    _ => None,
                };
                text.push_str(&inner.map_or(" ".to_owned(), |width| format!("\n{:width$}", "")));
                write(value, inner.unwrap_or(indent), text)?;
            }
        }
        Value::Sequence(values) if !values.is_empty() => {
            for (index, value) in values.iter().enumerate() {
                text.extend([margin(index), "- ".to_owned()]);
                write(value, indent + 2, text)?;
            }
        }
        _ => text.extend([scalar(value)?, "\n".to_owned()]),
    }
    Ok(())
}

fn scalar(value: &Value) -> Result<String, Error> {
    let written = serde_yaml::to_string(value)?;
    let written = written.trim_end_matches('\n');
    Ok(match value.as_str() {
        // A JSON string is a double-quoted YAML scalar on one line.
        Some(text) if written.contains('\n') || (written == text && is_ambiguous(text)) => {
            printable_json(&serde_json::Value::from(text).to_string())
        }
        _ => written.to_owned(),
    })
}

/// Returns `true` if YAML 1.1 may read the unquoted text as a boolean, a number or a time.
fn is_ambiguous(text: &str) -> bool {
    let is_numeric = text
        .starts_with(|first: char| first.is_ascii_digit() || "+-.".contains(first))
        && text
            .chars()
            .all(|character| character.is_ascii_hexdigit() || "xXoO_.:+- TZ".contains(character))
        && !text.contains("..");
    is_numeric || RESERVED.iter().any(|word| word.eq_ignore_ascii_case(text))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn ambiguous_strings_are_quoted_as_keys_and_values() {
        for text in ["no", "Y", "OFF", "1_0", "1:30", "2026-12-24", "a\nb"] {
            let quoted = json!(text);
            let written = to_string(&json!({text: [text]})).unwrap();
            assert_eq!(written, format!("{quoted}:\n- {quoted}\n"));
        }
    }

    #[test]
    fn other_values_are_written_as_by_serde_yaml() {
        let value = json!({
            "a": {"b": [{"c": 1, "d": [[true, null], []], "e": {}}, "0..3", "1s"], "f": "true"},
            "g": ["", "x: y", "it's #1", "nope", 0.5, "long word ".repeat(30) + "end"],
        });
        let expected = serde_yaml::to_string(&value).unwrap();
        assert_eq!(to_string(&value).unwrap(), expected);
    }
}

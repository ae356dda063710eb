//! Rejects deeply nested YAML before `serde_yaml` reads it.
//!
//! That parser scans a whole document before its recursion limit applies, and each token costs time in
//! proportion to the number of open brackets.

use granit_parser::Parser;

/// A text with at most this many opening brackets is quick to parse, however they are nested.
const UNCHECKED_BRACKETS_MAX: usize = 1_000;

/// Fails if `text` could occupy the parser for long. Counting closing brackets would not do, because
/// strings and comments can contain them.
pub fn check_yaml_nesting(text: &str) -> Result<(), String> {
    if text.matches(['[', '{']).count() <= UNCHECKED_BRACKETS_MAX {
        return Ok(());
    }
    match Parser::new_from_str(text).find_map(Result::err) {
        Some(error) => Err(error.to_string()),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn depth_is_limited_but_size_is_not() {
        for level in ["[", "{a: ", "[\"]\", ", "[ # ]\n "] {
            let error = check_yaml_nesting(&format!("a: {}", level.repeat(100_000))).unwrap_err();
            assert!(error.contains("recursion limit"), "{level}: {error}");
        }

        let contexts = vec![serde_json::json!({"name": "[[", "context": {}}); 2_000];
        let json = serde_json::to_string_pretty(&contexts).unwrap();
        for text in [
            json.replace("  ", "\t"),
            json,
            serde_yaml::to_string(&contexts).unwrap(),
        ] {
            assert_eq!(check_yaml_nesting(&text), Ok(()));
        }
    }
}

//! Checks that no CEL expression of the chart mixes `&&` and `||` without parentheses.
//!
//! Helm substitutes conditions as text, so a reader of a template cannot see which operators meet.

use regex::Regex;
use serde_json::Value;

use super::helm::rendered;
use super::render::{NEWEST, OLDEST};

/// Returns whether both operators occur in one operand of a bracket, a list or a conditional.
fn mixes_operators(expression: &str) -> bool {
    let tokens = r#"'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"|&&|\|\||\.\?|\[\??|[\](){},?:]"#;
    // The first operator of the current operand, at each level of brackets.
    let mut operators = vec![None];
    for token in Regex::new(tokens).unwrap().find_iter(expression) {
        let current = operators.last_mut().unwrap();
        match token.as_str() {
            "(" | "[" | "[?" | "{" => operators.push(None),
            ")" | "]" | "}" => drop(operators.pop()),
            "," | "?" | ":" => *current = None,
            operator @ ("&&" | "||") if *current.get_or_insert(operator) != operator => {
                return true;
            }
            _ => {}
        }
    }
    false
}

fn expressions(value: &Value) -> Vec<&str> {
    match value {
        Value::Array(items) => items.iter().flat_map(expressions).collect(),
        Value::Object(fields) => fields
            .iter()
            .flat_map(|(key, field)| match (key.as_str(), field) {
                ("expression" | "messageExpression", Value::String(text)) => vec![text.as_str()],
                _ => expressions(field),
            })
            .collect(),
        _ => Vec::new(),
    }
}

#[test]
fn mixed_operators_are_detected() {
    assert!(mixes_operators("a || b.?c[?'d'] && e"));
    assert!(mixes_operators("list.all(k, a && b || c)"));
    assert!(!mixes_operators("a || (b && c) || d == '&&'"));
    assert!(!mixes_operators("a && b ? c || d : e && f"));
}

#[tokio::test]
async fn policies_parenthesise_mixed_operators() {
    let rules = r#"admission.podRules=[{"name": "shop", "namespaceSelector": {}, "podSelector": {"matchLabels": {"app": "shop"}}, "slots": ["gpu"]}]"#;
    for version in [NEWEST, OLDEST] {
        let objects = Value::Array(rendered(version, &[rules]).await);
        let mut found = expressions(&objects);
        assert!(found.len() > 100, "only {} expressions", found.len());

        found.retain(|expression| mixes_operators(expression));
        assert!(found.is_empty(), "{found:#?}");
    }
}

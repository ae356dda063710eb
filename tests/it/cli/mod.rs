//! End-to-end CLI tests: the built `sluice` binary runs against a control plane through a
//! kubeconfig, and its output is compared with the controller's actual behaviour.
//!
//! A test belongs to the module of its command. `change` has `create` and `set`, and `query` has the lists.
//! `common` has behaviour that several commands share. `views` compares every command and live view with each kind of
//! limit in each state: add new commands and new kinds of limits there.

mod acquire;
mod change;
pub(crate) mod check;
mod common;
mod help;
mod history;
pub(crate) mod hold;
mod http_proxy;
mod pause;
mod query;
mod release;
mod report;
mod run;
mod ui;
mod usage;
mod views;
mod why;

use serde_json::Value;

use crate::support::Fixture;

/// Runs a command with `-o json`, and parses its output.
pub(crate) fn output_json(fixture: &Fixture, line: &str) -> Value {
    serde_json::from_str(&fixture.run_sluice(&format!("{line} -o json"))).unwrap()
}

/// Returns the claim that holds a limit, as `claim/NAME`.
fn holder_of(fixture: &Fixture, limit: &str) -> String {
    let holders = output_json(fixture, &format!("holders {limit}"));
    format!("claim/{}", column(&holders, "name")[0])
}

/// Returns one field of every item.
fn column(list: &Value, field: &str) -> Vec<String> {
    let items = list["items"].as_array().unwrap();
    let text = |it: &Value| match &it[field] {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    items.iter().map(text).collect()
}

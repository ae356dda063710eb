//! End-to-end CLI tests: the built `sluice` binary runs against a control plane through a
//! kubeconfig, and its output is compared with the controller's actual behaviour.

mod acquire;
mod advice;
mod background;
mod causes;
mod change;
pub(crate) mod check;
mod claims;
mod cost;
mod drain;
mod getting_started;
mod habits;
mod help;
mod history;
pub(crate) mod hold;
mod hold_expiry;
mod hold_faults;
mod http_proxy;
mod kubeconfig;
mod live;
mod lock_names;
mod log;
mod login;
mod lost;
mod named_slots;
mod no_controller;
mod no_overlap;
mod options;
mod other_user;
mod outage;
mod outdated_crds;
mod outlive;
mod overviews;
mod pod;
mod portable;
mod query;
mod release;
mod report;
mod report_scripts;
mod request_status;
mod restart;
mod rollouts;
mod run;
mod server;
mod spellings;
mod sweep;
mod transparency;
mod ui;
mod unhealthy;
mod users_text;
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

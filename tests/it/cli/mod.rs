//! End-to-end CLI tests: the built `sluice` binary runs against a control plane through a
//! kubeconfig, and its output is compared with the controller's actual behaviour.

mod acquire;
mod alike;
mod alone;
mod beyond_reach;
mod change;
pub(crate) mod check;
mod claims;
mod first_hour;
mod followed;
mod kubeconfig;
mod live;
mod log;
mod look;
mod lost;
mod options;
mod outlive;
mod pod;
mod portable;
mod recipes;
mod release;
mod report;
mod run;
mod server;
mod told;
mod ui;
mod unhealthy;

use serde_json::Value;

use crate::support::World;

/// The JSON that a command prints.
fn json(world: &World, line: &str) -> Value {
    serde_json::from_str(&world.sluice(&format!("{line} -o json"))).unwrap()
}

/// The claim that holds a limit, as commands name it.
fn holder_of(world: &World, limit: &str) -> String {
    let holders = json(world, &format!("holders {limit}"));
    format!("claim/{}", column(&holders, "name")[0])
}

/// One field of every item.
fn column(list: &Value, field: &str) -> Vec<String> {
    let items = list["items"].as_array().unwrap();
    let text = |it: &Value| match &it[field] {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    items.iter().map(text).collect()
}

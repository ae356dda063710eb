//! `sluice limits`: lists limits and locks with the usage recorded in their status.

use kube::api::ListParams;

use crate::cli::args::{Scope, Server, kind};
use crate::cli::command_line::changes;
use crate::cli::error::CliError;
use crate::cli::output::list::ListOutput;
use crate::cli::output::{self, List};
use crate::cli::query::read::controller_health::Controllers;
use crate::cli::query::read::{limits, waiting};
use crate::cli::query::report::{named_slots, rows};

/// Arguments of `sluice limits`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  # List the current namespace
  sluice limits
  # List all namespaces
  sluice limits -A
  # Print the keys that have a queue
  sluice limits -A -o json | jq '.items[] | select(.waiting > 0) | .key'
  # Describe those with a label
  sluice limits -l team=ml -o name | xargs kubectl describe")]
pub(crate) struct Arguments {
    /// List limits and locks in all namespaces.
    #[arg(short = 'A', long)]
    all_namespaces: bool,
    /// Label selector, as for kubectl, such as team=ml or sluice.dev/worker=worker-1.
    #[arg(short = 'l', long, value_name = "SELECTOR")]
    selector: Option<String>,
    #[command(flatten)]
    output: ListOutput,
    #[command(flatten)]
    scope: Scope,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let server = arguments.scope.open().await?;
    let namespace = (!arguments.all_namespaces).then_some(server.namespace.as_str());

    let selector = arguments.selector.as_deref();
    let params = ListParams {
        label_selector: arguments.selector.clone(),
        ..ListParams::default()
    };
    let mut found = Vec::new();
    for kind in kind::ALL {
        let listed = limits::list_selected(
            &server.client,
            &server.clock,
            kind,
            namespace,
            params.clone(),
        );
        found.extend(listed.await?);
    }
    found.sort_by_key(|limit| (limit.key.namespace.clone(), limit.key.clone()));
    let items: Vec<rows::LimitRow> = found.iter().map(rows::limit).collect();

    let controllers = Controllers::read(&server.client, &server.clock).await;
    let mut notes = controllers.warnings(items.iter().map(|row| row.namespace.as_str()));
    // A family's notes cover its workers.
    let standalone = found.iter().filter(|limit| limit.owner.is_none());
    notes.extend(standalone.flat_map(named_slots::notes));

    if items.is_empty() && arguments.output.is_text() {
        if let Some(name) = namespace
            && limits::namespace_is_missing(&server, name).await
        {
            return Err(limits::no_namespace(name));
        }
        let scope = namespace.map_or_else(String::new, |namespace| {
            format!(" in namespace {namespace}")
        });
        // Its pods may be waiting for limits in another namespace.
        output::print_notes(&controllers.warnings(namespace));
        output::print_notes(&[match selector {
            Some(selector) => format!("no limits or locks{scope} match the selector {selector}"),
            None => format!(
                "no limits or locks found{scope}; {}",
                without_limits(&server, namespace).await
            ),
        }]);
        return Ok(());
    }

    if arguments.output.is_text() {
        output::print_notes(&notes);
    }
    let list = List {
        items: &items,
        notes: &notes,
    };
    let objects = found.iter().map(|limit| rows::limit_name(&limit.key));
    arguments
        .output
        .print(&list, objects, &server.namespace, || {
            let is_folded = |limit| !arguments.output.lists_all() && rows::is_idle_on_demand(limit);
            let displayed: Vec<rows::LimitRow> = found
                .iter()
                .zip(&items)
                .filter(|(limit, _)| !is_folded(*limit))
                .map(|(_, row)| {
                    row.clone()
                        .with_health(&controllers.health_of(&row.namespace))
                })
                .collect();

            let table = rows::limit_table(&displayed, namespace.is_none());
            match items.len().saturating_sub(displayed.len()) {
                0 => table,
                idle => format!(
                    "{table}{}; use -o wide to list all\n",
                    rows::idle_locks(idle)
                ),
            }
        })
}

/// Returns where the namespace's requests find their limits, or else how to create a first one.
async fn without_limits(server: &Server, namespace: Option<&str>) -> String {
    if namespace.is_some() {
        let requested = waiting::requested_namespaces(server).await;
        let names: Vec<&str> = requested.iter().map(|name| name.as_str()).collect();
        if !names.is_empty() {
            return format!("its requests use those of namespace {}", names.join(", "));
        }
    }
    format!(
        "create a limit with `{}`",
        changes::create_example(namespace)
    )
}

//! `sluice limits`: lists limits and locks with the usage recorded in their status.

use crate::cli::args::Scope;
use crate::cli::command_line::changes;
use crate::cli::error::CliError;
use crate::cli::output;
use crate::cli::output::Output;
use crate::cli::query::model::lock_names::LockNames;
use crate::cli::query::read::controller_health::Controllers;
use crate::cli::query::read::limits;
use crate::cli::query::report::{named_slots, rows};

/// Arguments of `sluice limits`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  sluice limits                                  in the current namespace
  sluice limits -A                               in all namespaces
  sluice limits -A -o json | jq '.items[] | select(.waiting > 0) | .key'")]
pub(in crate::cli) struct Arguments {
    /// List limits and locks in all namespaces.
    #[arg(short = 'A', long)]
    all_namespaces: bool,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    scope: Scope,
}

pub(in crate::cli) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let server = arguments.scope.open().await?;
    let namespace = (!arguments.all_namespaces).then_some(server.namespace.as_str());

    let mut names = LockNames::default();
    let mut found =
        limits::list_both_named(&server.client, &server.clock, namespace, &mut names).await?;
    found.sort_by_key(|it| (it.key.namespace.clone(), it.key.clone()));
    let items: Vec<rows::LimitRow> = found
        .iter()
        .map(|it| rows::named_limit(it, &names))
        .collect();

    let controllers = Controllers::read(&server.client, &server.clock).await;
    let mut notes = controllers.warnings(items.iter().map(|it| it.namespace.as_str()));
    // A family's notes cover its workers.
    let standalone = found.iter().filter(|it| it.owner.is_none());
    notes.extend(standalone.flat_map(named_slots::notes));

    if items.is_empty() && arguments.output.format == output::Format::Table {
        if let Some(name) = namespace
            && limits::namespace_is_missing(&server, name).await
        {
            return Err(limits::no_namespace(name));
        }
        let scope = namespace.map_or_else(String::new, |it| format!(" in namespace {it}"));
        output::print_notes(&[format!(
            "no limits or locks found{scope}; create a limit with `{}`",
            changes::create_example(namespace)
        )]);
        return Ok(());
    }

    arguments.output.list(&items, &notes, || {
        let displayed = items.iter().cloned();
        let displayed = displayed.map(|row| {
            let health = controllers.health_of(&row.namespace);
            row.with_health(&health)
        });
        rows::limit_table(&displayed.collect::<Vec<_>>(), namespace.is_none())
    })
}

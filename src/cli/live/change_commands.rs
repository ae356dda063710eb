//! The commands that the page of a limit or lock offers. The page displays them but never runs them.
//!
//! A worker's slot names can be changed only in its family, and a pause can apply to either. Each
//! description on the page of a worker or a family therefore states which workers the command affects.

use crate::cli::command_line::{CommandLine, changes};
use crate::cli::query::read::family::family_key;
use crate::ledger::{LimitKey, LimitKind, LimitObject, LimitSpec, Mode};

/// The position of a limit or lock in a family.
enum Role {
    Standalone,
    Family,
    Worker { family: LimitKey },
}

/// Returns the commands that modify a limit or lock, as (description, command).
pub(super) fn change_commands(object: &LimitObject) -> Vec<(String, String)> {
    let key = &object.key;
    let spec = object.spec.read();
    let role = match family_key(object) {
        Some(family) => Role::Worker { family },
        None if object.is_family() => Role::Family,
        None => Role::Standalone,
    };

    let mut commands = Vec::new();
    if let (LimitKind::Limit, Some(spec)) = (key.kind, spec) {
        commands.extend(slot_commands(key, spec, &role));
        if spec.names.is_some() {
            commands.extend(name_commands(key, &role));
        }
    }
    let mode = spec.map_or(Mode::Active, |spec| spec.mode);
    if matches!(role, Role::Worker { .. }) {
        commands.extend(worker_command(key, mode));
    }
    commands.push(mode_command(key, mode, &role));

    commands
        .into_iter()
        .map(|(description, command)| (description, command.to_string()))
        .collect()
}

fn slot_commands(key: &LimitKey, spec: &LimitSpec, role: &Role) -> Vec<(String, CommandLine)> {
    let mut commands = Vec::new();
    let can_grow = spec
        .names
        .as_deref()
        .is_none_or(|names| names.in_service(spec.capacity).len() < names.list().len());
    if can_grow {
        let description = match role {
            Role::Standalone => "Add slots",
            Role::Family => "Add a slot to each worker without an override",
            Role::Worker { .. } => "Add a slot to this worker",
        };
        let slots = spec.capacity.saturating_add(1);
        commands.push((description.to_owned(), changes::set_slots(key, slots)));
    }
    commands
}

fn name_commands(key: &LimitKey, role: &Role) -> [(String, CommandLine); 3] {
    let (list_owner, list_scope, pause_scope) = match role {
        Role::Standalone => (key, String::new(), ""),
        Role::Family => (key, " of all workers".to_owned(), " on all workers"),
        Role::Worker { family } => {
            let scope = format!(" of all workers of {}", family.short());
            (family, scope, " on this worker")
        }
    };
    [
        (
            format!("Change the slot names{list_scope}"),
            changes::set_names(list_owner),
        ),
        (
            format!("Pause a slot name{pause_scope}"),
            changes::pause_name(key),
        ),
        (
            format!("Resume a slot name{pause_scope}"),
            changes::resume_name(key, None, "NAME"),
        ),
    ]
}

/// Returns the command that pauses or resumes one worker. A `Disabled` family cannot pause one.
fn worker_command(key: &LimitKey, mode: Mode) -> Option<(String, CommandLine)> {
    let (verb, command) = match mode {
        Mode::Active => ("Pause", changes::pause(key)),
        Mode::Paused => ("Resume", changes::resume(key)),
        Mode::Disabled => return None,
    };
    Some((format!("{verb} granting on this worker"), command))
}

fn mode_command(key: &LimitKey, mode: Mode, role: &Role) -> (String, CommandLine) {
    let (target, scope) = match role {
        Role::Standalone => (key, String::new()),
        Role::Family => (key, " on all workers".to_owned()),
        Role::Worker { family } => (family, format!(" on all workers of {}", family.short())),
    };
    match mode {
        Mode::Active => (format!("Pause granting{scope}"), changes::pause(target)),
        Mode::Paused => (format!("Resume granting{scope}"), changes::resume(target)),
        Mode::Disabled => (format!("Enforce it again{scope}"), changes::resume(target)),
    }
}

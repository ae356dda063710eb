//! Notes about `Disabled` limits, which admit every request whatever their size.
//!
//! A failed read omits the note, because the command needs no permission to read.

use kube::api::{Api, DynamicObject};

use crate::apiserver;
use crate::cli::args::Server;
use crate::cli::command_line::changes;
use crate::cli::objects::list_all;
use crate::cli::query::read::limits;
use crate::cli::query::report::mode::Inactive;
use crate::ledger::{LimitKey, LimitKind};

/// Returns a note if the limit or lock that has this name is `Disabled`.
pub(super) async fn existing(api: &Api<DynamicObject>, target: &LimitKey) -> Option<String> {
    let object = apiserver::get_opt(api, target.name.as_str()).await.ok()??;
    let disabled = Inactive::disabled(target, &object)?;
    Some(disabled.message(&format!("The {}", target.kind.word())))
}

/// Returns a warning for a new object that is `Disabled`, and for each `Disabled` limit that has the
/// name of one of a new family's workers.
pub(super) async fn warnings(
    server: &Server,
    target: &LimitKey,
    created: &DynamicObject,
) -> Vec<String> {
    if let Some(disabled) = Inactive::disabled(target, created) {
        return vec![disabled.message(&target.to_string())];
    }
    if !limits::is_family(created) {
        return Vec::new();
    }

    let api = limits::api(&server.client, target);
    let is_disabled = |object: &DynamicObject| Inactive::disabled(target, object).is_some();
    let disabled = list_all(&api, "concurrencylimits", is_disabled).await;
    let mut warnings = Vec::new();
    for object in disabled.unwrap_or_default() {
        let name = object.metadata.name.unwrap_or_default();
        let namespace = &target.namespace;
        let key = LimitKey::new(LimitKind::Limit, namespace.clone(), name.as_str().into());
        if key.parent().is_some_and(|(family, _)| family == *target) {
            warnings.push(format!(
                "{key} already exists and is Disabled, so this family does not limit that worker; \
                 run `{}`",
                changes::delete_limit("climit", &key)
            ));
        }
    }
    warnings
}

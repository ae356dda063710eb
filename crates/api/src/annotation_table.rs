//! Table of the annotations, labels, gates and finalizers on pods, limits and locks.
//!
//! The tables in `docs/api.md` and the key lists of the chart's admission policies are generated
//! from it. Unit tests check that the public lists in [`names`] match it. The grammar of the values
//! is in [`super::request`].

use self::KeyList::{Controller, GrantInputs, JobController, Request, Resources, Template};
use crate::names;

/// A set of annotations that the admission policies treat alike. [`TEMPLATES`] describes each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KeyList {
    Resources,
    GrantInputs,
    Request,
    Template,
    Controller,
    JobController,
}

/// The template name and comment of each key list.
const TEMPLATES: [(KeyList, &str, &str); 6] = [
    (
        Resources,
        "resources",
        "Annotations that request slots or locks.",
    ),
    (
        GrantInputs,
        "grantInputs",
        "Annotations that determine what is granted; editing one raises the attempt.",
    ),
    (
        Request,
        "request",
        "All request annotations. Users can edit them while the pod is waiting.",
    ),
    (
        Template,
        "template",
        "Request annotations that are allowed in a pod template.",
    ),
    (
        Controller,
        "controller",
        "Annotations that only the controller writes on a pod.",
    ),
    (
        JobController,
        "jobController",
        "Annotations that only the controller writes on a Job.",
    ),
];

/// First lines of the generated template file.
const HEADER: &str = "\
{{/*
Generated from crates/api/src/annotation_table.rs; do not edit.
To update it, run `SLUICE_BLESS=1 cargo test --test it chart::keys`.

Each template is a sequence of CEL strings without brackets, so that several can be combined
into one list literal at no runtime cost.
*/}}
";

/// A row of a table.
pub(super) struct AnnotationDoc {
    /// The name.
    pub(super) name: &'static str,
    /// Annotation, label, gate or finalizer.
    pub(super) kind: &'static str,
    /// What it may be.
    pub(super) value: &'static str,
    /// What it does.
    pub(super) meaning: &'static str,
    /// The key lists that contain the annotation.
    lists: &'static [KeyList],
}

const fn annotation(
    name: &'static str,
    lists: &'static [KeyList],
    value: &'static str,
    meaning: &'static str,
) -> AnnotationDoc {
    AnnotationDoc {
        lists,
        ..other(name, "annotation", value, meaning)
    }
}

const fn other(
    name: &'static str,
    kind: &'static str,
    value: &'static str,
    meaning: &'static str,
) -> AnnotationDoc {
    AnnotationDoc {
        name,
        kind,
        value,
        meaning,
        lists: &[],
    }
}

/// What users and operators write.
pub(super) const OF_USERS: [AnnotationDoc; 13] = [
    annotation(
        names::SLOTS,
        &[Resources, GrantInputs, Request, Template],
        "`[namespace/]key[=slots]`, …; slots 1 to 1000000, default 1",
        "limits whose slots the pod needs; entries for one limit add up; `climit/gpu` is the same as `gpu`",
    ),
    annotation(
        names::LOCKS,
        &[Resources, GrantInputs, Request, Template],
        "`[namespace/]key[:shared|:exclusive]`, …; default exclusive",
        "locks the pod needs; of two modes for one lock the stronger counts; `lock/deploy` is the same as `deploy`",
    ),
    annotation(
        names::RATE_LIMITS,
        &[Resources, GrantInputs, Request, Template],
        "as `sluice.dev/slots`; of limits with `spec.decay` that are not named there",
        "slots of rate limits that the pod takes when it starts, and does not hold",
    ),
    annotation(
        names::TIMEOUT,
        &[Request, Template],
        "up to four numbers with units `h`, `m`, `s`, `ms`, as in `1h30m`; at most `8760h`",
        "longest time to wait; without it there is no limit",
    ),
    annotation(
        names::ON_TIMEOUT,
        &[Request, Template],
        "`Wait` (default) or `Fail`",
        "after the timeout: an event, or the pod fails with the reason `SlotTimeout`",
    ),
    annotation(
        names::PRIORITY,
        &[Request, Template],
        "whole number, -2147483648 to 2147483647",
        "priority in the queue instead of the PriorityClass value; can lower it, and raise it as far as the operator allows",
    ),
    annotation(
        names::IF_MISSING,
        &[GrantInputs, Request, Template],
        "`Wait` (default) or `Ignore`",
        "what to do if a limit or lock does not exist: wait for it, or run without it",
    ),
    annotation(
        names::ONLY_LATEST,
        &[Request],
        "lower case letters and digits, single `-` and `.` between them; at most 63 characters",
        "of the requests of the namespace with this name, only the newest waits; older ones that wait end with the reason `Superseded`; not for pod templates",
    ),
    other(
        names::WORKER,
        "label",
        "one segment of a key",
        "worker of a family, where the limit's `perWorker.podLabel` is not another label",
    ),
    annotation(names::REQUEST_GROUP, &[], "", "reserved, not used yet"),
    other(
        names::RELEASE,
        "annotation on a limit or lock",
        "UIDs of holders, separated by commas",
        "releases the slots of that holder, even if it may still be running",
    ),
    other(
        names::QUARANTINE,
        "annotation on a limit or lock",
        "the reason; its first 200 characters are shown",
        "nothing is granted while the annotation exists, also by the limits of its workers; when it is removed, running pods are counted first",
    ),
    other(
        names::BYPASS_VERB,
        "verb on `concurrencylimits` in a role",
        "",
        "allows removing the gate manually",
    ),
];

/// What Sluice writes.
pub(super) const OF_SLUICE: [AnnotationDoc; 10] = [
    other(
        names::GATE,
        "scheduling gate",
        "",
        "keeps the pod waiting until its slots are recorded",
    ),
    other(
        names::MANAGED,
        "label",
        "`true`",
        "the controller watches only pods with it, so every pod with the gate needs it",
    ),
    annotation(
        names::ATTEMPT,
        &[Controller, JobController],
        "a number (absent: 0), or `timed-out`",
        "raising it makes all earlier grants of the pod void",
    ),
    annotation(
        names::GRANTED,
        &[Controller, JobController],
        "JSON `{attempt, leases: [{kind, namespace, key, uid, slots or mode, token}]}`",
        "what was granted; afterwards, edits of the request have no effect",
    ),
    annotation(
        names::TOKENS,
        &[Controller],
        "`key=token`, …",
        "fencing tokens of limits, for the downward API",
    ),
    annotation(
        names::LOCK_TOKENS,
        &[Controller],
        "`key=token`, …",
        "fencing tokens of locks, for the downward API",
    ),
    other(
        names::FINALIZER,
        "finalizer",
        "",
        "on holders of limits and locks with `releasePolicy: Confirmed`, until their end is confirmed",
    ),
    annotation(
        names::CONFIRMED_BY,
        &[Controller],
        "`kubelet`",
        "the API server removes `sluice.dev/confirm-end` when the kubelet has reported the end, also while no controller runs",
    ),
    other(
        names::PARENT_GENERATION,
        "annotation on a worker's limit",
        "a number",
        "generation of the family that the limit was made from",
    ),
    other(
        names::PARENT_SLOTS,
        "annotation on a worker's limit",
        "a number",
        "the slots that its family gives this worker. `spec.slots` differs where a user has changed it",
    ),
];

/// Returns the annotations in `list`, in table order.
fn keys(list: KeyList) -> Vec<&'static str> {
    let rows = OF_USERS.iter().chain(&OF_SLUICE);
    rows.filter(|row| row.lists.contains(&list))
        .map(|row| row.name)
        .collect()
}

/// Renders `charts/sluice/templates/_keys.tpl`, which has one named template for each key list.
pub fn render_chart_keys() -> String {
    let templates = TEMPLATES.map(|(list, name, comment)| {
        let keys = keys(list).join("', '");
        let define = format!("define \"sluice.keys.{name}\"");
        format!("\n{{{{/* {comment} */}}}}\n{{{{- {define} -}}}}\n'{keys}'\n{{{{- end -}}}}\n")
    });
    format!("{HEADER}{}", templates.concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_of_a_request_is_explained() {
        for name in names::REQUEST_ANNOTATIONS {
            let mut rows = OF_USERS.iter();
            let is_there = rows.any(|row| row.name == name && row.kind == "annotation");
            assert!(is_there, "{name}");
        }
    }

    #[test]
    fn public_lists_match_the_table() {
        let constants: [(KeyList, &[&str]); 5] = [
            (Resources, &names::ASKING_ANNOTATIONS),
            (GrantInputs, &names::GRANT_INPUT_ANNOTATIONS),
            (Request, &names::REQUEST_ANNOTATIONS),
            (Controller, &names::CONTROLLER_ANNOTATIONS),
            (JobController, &names::JOB_CONTROLLER_ANNOTATIONS),
        ];
        for (list, constant) in constants {
            let (mut expected, mut actual) = (keys(list), constant.to_vec());
            expected.sort_unstable();
            actual.sort_unstable();
            assert_eq!(actual, expected, "{list:?}");
        }
    }
}

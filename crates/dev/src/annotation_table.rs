//! Table of the annotations, labels, gates and finalizers on pods, limits and locks.
//!
//! The tables in `docs/api.md` and the key lists of the chart's admission policies are generated
//! from it. Unit tests check that the public lists in [`names`] match it. The grammar of the values
//! is in [`sluice::api::request`].

use sluice::api::names;

use self::KeyList::{Controller, GrantInputs, JobController, Request, Resources, Template};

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
Generated from crates/dev/src/annotation_table.rs; do not edit.
To update it, run `cargo run --bin sluice-dev`.

Each template is a sequence of CEL strings without brackets, so that several can be combined
into one list literal at no runtime cost.
*/}}
";

/// First lines of the template for [`names::SLOT_NAMES_PREFIX`], whose keys cannot be listed.
const SLOT_NAMES_TEMPLATE: &str = "
{{/* Prefix of the annotations with a pod's slot names, which only the controller writes. */}}
{{- define \"sluice.keys.slotNamesPrefix\" -}}
";

/// One row of the table.
pub(super) struct AnnotationDoc {
    /// The fully qualified name.
    pub(super) name: &'static str,
    /// The kind of name, such as annotation, label, gate or finalizer.
    pub(super) kind: &'static str,
    /// The allowed values.
    pub(super) value: &'static str,
    /// The description.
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

/// Names that users and administrators set.
pub(super) const USER_NAMES: [AnnotationDoc; 12] = [
    annotation(
        names::SLOTS,
        &[Resources, GrantInputs, Request, Template],
        "`[namespace/]key[=slots]`, …; slots 1 to 1000000, default 1",
        "limits that the pod needs slots of; entries for the same limit are summed; `climit/gpu` is the same as `gpu`",
    ),
    annotation(
        names::LOCKS,
        &[Resources, GrantInputs, Request, Template],
        "`[namespace/]key[:shared|:exclusive]`, …; default exclusive",
        "locks that the pod needs; if a lock is listed twice, the stronger mode applies; \
         `lock/deploy` is the same as `deploy`",
    ),
    annotation(
        names::RATE_LIMITS,
        &[Resources, GrantInputs, Request, Template],
        "same as `sluice.dev/slots`; the limits must have `spec.decay` and must not be listed there too",
        "rate limit slots that the pod consumes when it starts, without holding them",
    ),
    annotation(
        names::TIMEOUT,
        &[Request, Template],
        "up to four numbers with units `h`, `m`, `s`, `ms`, such as `1h30m`; at most `8760h`",
        "maximum time to wait; if omitted, the pod waits indefinitely",
    ),
    annotation(
        names::ON_TIMEOUT,
        &[Request, Template],
        "`Wait` (default) or `Fail`",
        "action on timeout: emit an event and keep waiting, or fail the pod with reason `SlotTimeout`",
    ),
    annotation(
        names::PRIORITY,
        &[Request, Template],
        "integer, -2147483648 to 2147483647",
        "queue priority, overriding the PriorityClass value; can be lower, or higher up to the \
         chart's `controller.maxPriority`",
    ),
    annotation(
        names::IF_MISSING,
        &[GrantInputs, Request, Template],
        "`Wait` (default) or `Ignore`",
        "action if a limit or lock does not exist: wait for it, or run without it",
    ),
    annotation(
        names::ONLY_LATEST,
        &[Request],
        "lowercase letters and digits, separated by a single `-` or `.`; at most 63 characters",
        "among requests in the namespace with the same value, only the newest keeps waiting; \
         older waiting requests fail with reason `Superseded`; not allowed in pod templates",
    ),
    other(
        names::WORKER,
        "label",
        "any non-empty label value",
        "selects the worker of a family, unless the limit's `perWorker.podLabel` names another label",
    ),
    other(
        names::RELEASE,
        "annotation on a limit or lock",
        "comma-separated holder UIDs",
        "releases the slots of these holders, even if they may still be running",
    ),
    other(
        names::QUARANTINE,
        "annotation on a limit or lock",
        "the reason; the first 200 characters are displayed",
        "stops all grants, including those of the limit's workers; after it is removed, running \
         pods are recounted before grants resume",
    ),
    other(
        names::BYPASS_VERB,
        "verb on `concurrencylimits` in a role",
        "",
        "allows removing the gate manually",
    ),
];

/// Names that Sluice sets.
pub(super) const SLUICE_NAMES: [AnnotationDoc; 18] = [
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
        "required on every gated pod, because the controller watches only pods with this label",
    ),
    annotation(
        names::RULES,
        &[],
        "`rule=entry`, …",
        "the entries that pod rules requested; with it, `sluice.dev/slots`, `locks` and `rate-limits` cannot be edited",
    ),
    annotation(
        names::ATTEMPT,
        &[Controller, JobController],
        "integer (0 if absent), or `timed-out`",
        "raising it invalidates all earlier grants to the pod",
    ),
    annotation(
        names::GRANTED,
        &[Controller, JobController],
        "JSON `{attempt, leases: [{kind, namespace, key, uid, slots or mode, slotNames, token, via}], parallelPods}`",
        "the grant record; once it is set, edits to the request have no effect",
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
    annotation(
        "sluice.dev/slot-names.SEGMENT",
        &[],
        "`name`, …",
        "slot names granted by the limits whose key starts with this segment, in key order, for \
         the downward API; `sluice.dev/slot-names.gpu` for `gpu:worker-1`",
    ),
    other(
        names::FINALIZER,
        "finalizer",
        "",
        "set on holders of limits and locks with `releasePolicy: Confirmed` until their termination is confirmed",
    ),
    annotation(
        names::CONFIRMED_BY,
        &[Controller],
        "`kubelet`",
        "lets the API server remove `sluice.dev/confirm-end` when the kubelet reports \
         termination, even if no controller is running",
    ),
    other(
        names::PARENT_GENERATION,
        "annotation on a worker's limit",
        "integer",
        "generation of the family that the limit was created from",
    ),
    other(
        names::PARENT_SLOTS,
        "annotation on a worker's limit",
        "integer",
        "number of slots that the family assigns to this worker; differs from `spec.slots` if a \
         user has changed that field",
    ),
    other(
        names::PARENT_OVERRIDE,
        "annotation on a worker's limit",
        "`true` or `false`",
        "whether the family has an override for this worker",
    ),
    other(
        names::MANUAL_SLOTS,
        "annotation on a worker's limit",
        "integer",
        "number of slots that a user has set, which the worker retains when its family changes",
    ),
    other(
        names::LOCK_NAME,
        "annotation on a lock",
        "1 to 1,024 bytes",
        "the name of a lock that was created on demand as `sha256:HASH`; displayed only if its hash matches",
    ),
    other(
        names::OUTSIDE,
        "annotation on a limit",
        "a count and an RFC 3339 time",
        "the slots used outside Sluice, as last reported by `sluice report`",
    ),
    other(
        names::HOST,
        "annotation on a claim",
        "host name",
        "the client's host, by which `sluice report` recognizes a holder",
    ),
    other(
        names::ADDRESSES,
        "annotation on a claim",
        "comma-separated IP addresses",
        "the addresses of that host",
    ),
];

/// Returns the annotations in `list`, in table order.
fn keys(list: KeyList) -> Vec<&'static str> {
    USER_NAMES
        .iter()
        .chain(&SLUICE_NAMES)
        .filter(|row| row.lists.contains(&list))
        .map(|row| row.name)
        .collect()
}

/// Renders `charts/sluice/templates/_keys.tpl`, which has one named template for each key list
/// and one for the prefix of slot names.
pub(crate) fn render_chart_keys() -> String {
    let templates = TEMPLATES.map(|(list, name, comment)| {
        let keys = keys(list).join("', '");
        let define = format!("define \"sluice.keys.{name}\"");
        format!("\n{{{{/* {comment} */}}}}\n{{{{- {define} -}}}}\n'{keys}'\n{{{{- end -}}}}\n")
    });

    let prefix = format!(
        "{SLOT_NAMES_TEMPLATE}'{}'\n{{{{- end -}}}}\n",
        names::SLOT_NAMES_PREFIX
    );
    format!("{HEADER}{}{prefix}", templates.concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_request_annotation_is_documented() {
        for name in names::REQUEST_ANNOTATIONS {
            let mut rows = USER_NAMES.iter();
            let is_listed = rows.any(|row| row.name == name && row.kind == "annotation");
            assert!(is_listed, "{name}");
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

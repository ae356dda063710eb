//! Checks a release's pod rules: that their limits and locks exist, and that they match pods.
//!
//! Tested in `tests/it/policies/pod_rules`.

use std::collections::{BTreeMap, BTreeSet};

use kube::ResourceExt as _;
use kube::api::ListParams;

use super::cluster_state::{join_truncated, read_failure};
use super::deployment::Release;
use super::{CheckContext, Finding};
use crate::api::names;
use crate::api::request::{self, Mention, MentionKind};
use crate::cli::error::CliError;
use crate::cli::objects::list_pages;
use crate::cli::output::format;
use crate::cli::query::{self, limits};
use crate::ledger::{HolderKind, LimitKey, LimitKind, LimitObject};
use crate::webhook::PodRules;
use crate::webhook::pod_rules::recorded;

const CHECK: &str = "rules";

/// Returns one finding for each pod rule.
pub(super) async fn check(context: &CheckContext, release: &Release) -> Vec<Finding> {
    let container = release.pod().and_then(|it| it.containers.first());
    let mut variables = container.into_iter().flat_map(|it| &it.env).flatten();
    let variable = variables.find(|it| it.name == PodRules::VARIABLE);
    let rules = match variable
        .and_then(|it| it.value.as_deref())
        .map(str::parse::<PodRules>)
    {
        None => return Vec::new(),
        Some(Ok(rules)) => rules,
        Some(Err(error)) => {
            let found = format!("invalid {}: {error}", PodRules::VARIABLE);
            let remedy = "use the chart value admission.podRules instead of setting the variable";
            return vec![Finding::failed(CHECK, found, remedy)];
        }
    };
    let listed = limits::list_both(&context.client, &context.clock, None);
    let (limits, pods) = match tokio::try_join!(listed, count_pods(context)) {
        Ok(both) => both,
        Err(error) => return vec![read_failure(CHECK, &error)],
    };
    let finding = |(rule, entries): (&str, &BTreeMap<String, Vec<String>>)| {
        let matched = pods.get(rule).copied().unwrap_or(0);
        evaluate(rule, &missing(entries, &limits), matched)
    };
    rules.iter().map(finding).collect()
}

/// Returns the number of existing pods that record each rule.
async fn count_pods(context: &CheckContext) -> Result<BTreeMap<String, usize>, CliError> {
    let params = ListParams::default().labels(names::MANAGED);
    let api = query::request::api(&context.client, HolderKind::Pod, None);
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    list_pages(&api, "pods", params, |pod| {
        let record = pod.annotations().get(names::RULES);
        let pairs = record.into_iter().flat_map(|it| recorded(it));
        for rule in pairs.map(|it| it.0).collect::<BTreeSet<_>>() {
            *counts.entry(rule.to_owned()).or_default() += 1;
        }
    })
    .await?;
    Ok(counts)
}

/// Returns the limits and locks of a rule that do not exist. A name without a namespace depends on
/// the pod, so it is missing only if no namespace has it.
fn missing(entries: &BTreeMap<String, Vec<String>>, limits: &[LimitObject]) -> Vec<String> {
    let annotations = entries
        .iter()
        .map(|(key, all)| (key.clone(), all.join(",")));
    let spec = request::parse(&annotations.collect()).ok().flatten();
    let mentions = spec.into_iter().flat_map(|it| it.mentions);
    let missing = mentions.filter(|mention| !limits.iter().any(|it| serves(it, mention)));
    let describe = |mention: Mention| {
        let namespace = mention.namespace.as_ref().map(|it| format!("{it}/"));
        let (kind, namespace) = (kind(&mention).word(), namespace.unwrap_or_default());
        format!("{kind} {namespace}{}", mention.key)
    };
    missing.map(describe).collect()
}

/// Returns whether `limit` is the object that `mention` names, or its family.
fn serves(limit: &LimitObject, mention: &Mention) -> bool {
    let namespace = mention.namespace.as_deref();
    let namespace = namespace.unwrap_or(limit.key.namespace.as_str());
    let key = LimitKey::new(
        kind(mention),
        namespace.into(),
        mention.key.object_name().into(),
    );
    let is_family = limit.spec.read().is_some_and(|it| it.family.is_some());
    limit.key == key || is_family && key.parent().is_some_and(|it| it.0 == limit.key)
}

fn kind(mention: &Mention) -> LimitKind {
    match mention.kind() {
        MentionKind::Limit => LimitKind::Limit,
        MentionKind::Lock => LimitKind::Lock,
    }
}

fn evaluate(rule: &str, missing: &[String], matched: usize) -> Finding {
    let found = format!(
        "pod rule {rule} applies to {}",
        format::counted(matched, "pod")
    );
    if !missing.is_empty() {
        return Finding::warning(
            CHECK,
            format!(
                "{found}, and requests the missing {}",
                join_truncated(missing)
            ),
            "matching pods wait until you create what is missing, or correct admission.podRules and delete them",
        );
    }
    match matched {
        0 => Finding::warning(
            CHECK,
            found,
            "rules apply only to new pods; if a matching pod was created since the rule was added, correct its selectors in admission.podRules",
        ),
        _ => Finding::ok(CHECK, found),
    }
}

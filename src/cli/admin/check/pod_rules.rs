//! Checks a release's pod rules: that their pods can start, and that no selected pod is uncounted.
//!
//! Tested in `tests/it/policies/pod_rules`.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::ResourceExt as _;
use kube::api::{DynamicObject, ListParams};
use kube::core::{Selector, SelectorExt as _};
use serde::Deserialize;

use super::deployment::Release;
use super::finding::{join_truncated, read_failure};
use super::{CheckContext, Finding};
use crate::api::names;
use crate::api::request::{self, Amount, Mention, MentionKind};
use crate::cli::command_line::CommandLine;
use crate::cli::error::CliError;
use crate::cli::objects::list_matching;
use crate::cli::output::format;
use crate::cli::query::read::snapshot::{self, Snapshot};
use crate::cli::query::read::{objects, requests};
use crate::controller::translate::MetaWire;
use crate::ledger::{HolderKind, LimitKey, LimitKind, LimitObject, Uid, manual};
use crate::webhook::PodRules;
use crate::webhook::pod_rules::recorded;

const CHECK: &str = "rules";
/// The variable in which the chart records the [`Selectors`] of each rule.
const SELECTORS: &str = "SLUICE_POD_RULE_SELECTORS";

type Labels = BTreeMap<String, String>;

#[derive(Deserialize)]
struct Selectors {
    namespaces: LabelSelector,
    pods: LabelSelector,
}

/// The pods of one rule.
#[derive(Default)]
struct RulePods {
    /// The pods that record the rule.
    matched: Vec<Uid>,
    /// The namespace and name of each running pod that the rule selects, but was not applied to.
    unmatched: Vec<(String, String)>,
}

fn variable<'a>(release: &'a Release, name: &str) -> Option<&'a str> {
    release
        .pod()?
        .containers
        .first()?
        .env
        .iter()
        .flatten()
        .find(|variable| variable.name == name)?
        .value
        .as_deref()
}

/// Returns the findings of each pod rule.
pub(super) async fn check(
    context: &CheckContext,
    release: &Release,
    cluster: Result<&Snapshot, &CliError>,
) -> Vec<Finding> {
    let rules = match variable(release, PodRules::VARIABLE).map(str::parse::<PodRules>) {
        None => return Vec::new(),
        Some(Ok(rules)) => rules,
        Some(Err(error)) => {
            let found = format!("invalid {}: {error}", PodRules::VARIABLE);
            let remedy = "use the chart value admission.podRules instead of setting the variable";
            return vec![Finding::failed(CHECK, found, remedy)];
        }
    };

    let cluster = match cluster {
        Ok(cluster) => cluster,
        Err(error) => return vec![read_failure(CHECK, error)],
    };
    if !cluster.has_searched_cluster() {
        let found = "you do not have permission to list limits and locks in all namespaces";
        return vec![Finding::unknown(CHECK, found)];
    }

    evaluate_all(context, release, &rules, cluster)
        .await
        .unwrap_or_else(|error| vec![read_failure(CHECK, &error)])
}

async fn evaluate_all(
    context: &CheckContext,
    release: &Release,
    rules: &PodRules,
    snapshot: &Snapshot,
) -> Result<Vec<Finding>, CliError> {
    let labels = objects::labels(&context.client).await?;
    let mut pods = list_pods(context, release, &labels).await?;
    let limits: Vec<LimitObject> = snapshot.limits.values().cloned().collect();

    let mut findings = Vec::new();
    for (rule, entries) in rules.iter() {
        let pods = pods.remove(rule).unwrap_or_default();
        let annotations = entries
            .iter()
            .map(|(key, all)| (key.clone(), all.join(",")));
        let mentions = request::parse(&annotations.collect())
            .ok()
            .flatten()
            .map(|spec| spec.mentions)
            .unwrap_or_default();
        findings.push(evaluate(
            rule,
            &missing(&mentions, &limits),
            &pods,
            snapshot,
        ));
        findings.extend(uncounted(rule, &mentions, &limits, &pods));
    }
    Ok(findings)
}

/// Returns the pods of each rule.
async fn list_pods(
    context: &CheckContext,
    release: &Release,
    labels: &snapshot::Labels,
) -> Result<BTreeMap<String, RulePods>, CliError> {
    let selectors: BTreeMap<String, Selectors> = variable(release, SELECTORS)
        .and_then(|json| serde_json::from_str(json).ok())
        .unwrap_or_default();
    let selectors = selectors.into_iter().filter_map(|(rule, of_rule)| {
        let selector = Selector::try_from(of_rule.namespaces).ok()?;
        let selected = labels.iter().filter(|(_, labels)| {
            selector.matches(
                &labels
                    .iter()
                    .map(|(key, value)| (key.to_string(), value.to_string()))
                    .collect::<Labels>(),
            )
        });
        let namespaces: BTreeSet<&str> = selected.map(|(name, _)| name.as_str()).collect();
        Some((rule, namespaces, Selector::try_from(of_rule.pods).ok()?))
    });
    let selectors: Vec<_> = selectors.collect();

    let api = requests::api(&context.client, HolderKind::Pod, None);
    let mut all: BTreeMap<String, RulePods> = BTreeMap::new();
    let is_relevant = |pod: &MetaWire| {
        let mut selectors = selectors.iter();
        pod.annotations.contains_key(names::RULES)
            || selectors.any(|(_, namespaces, selector)| {
                namespaces.contains(pod.namespace.as_str()) && selector.matches(&pod.labels)
            })
    };

    list_matching(&api, "pods", ListParams::default(), is_relevant, |pod| {
        let applied: BTreeSet<&str> = pod
            .annotations()
            .get(names::RULES)
            .into_iter()
            .flat_map(|record| recorded(record))
            .map(|(rule, _)| rule)
            .collect();
        for rule in &applied {
            let of_rule = all.entry((*rule).to_owned()).or_default();
            of_rule.matched.extend(pod.uid().map(Uid::from));
        }

        let namespace = pod.namespace().unwrap_or_default();
        for (rule, namespaces, selector) in &selectors {
            let is_selected =
                namespaces.contains(namespace.as_str()) && selector.matches(pod.labels());
            if is_selected && !applied.contains(rule.as_str()) && is_running_workload(&pod, release)
            {
                all.entry(rule.clone())
                    .or_default()
                    .unmatched
                    .push((namespace.clone(), pod.name_any()));
            }
        }
    })
    .await?;
    Ok(all)
}

/// Returns whether a pod is running, and is neither a static pod nor Sluice's own.
fn is_running_workload(pod: &DynamicObject, release: &Release) -> bool {
    let (namespace, account) = release.account();
    let is_own =
        pod.namespace() == Some(namespace) && pod.data["spec"]["serviceAccountName"] == account;
    pod.data["status"]["phase"] == "Running"
        && !is_own
        && !pod
            .annotations()
            .contains_key("kubernetes.io/config.mirror")
}

/// Reports the running pods that lack a rule's request. Rate and startup limits count no running pod.
fn uncounted(
    rule: &str,
    mentions: &[Mention],
    limits: &[LimitObject],
    pods: &RulePods,
) -> Option<Finding> {
    let counts = |mention: &Mention, namespace: &str| {
        let in_scope = |limit: &&LimitObject| {
            mention.namespace.is_some() || limit.key.namespace.as_str() == namespace
        };
        let limit = limits
            .iter()
            .filter(in_scope)
            .find(|limit| serves(limit, mention));
        !matches!(mention.amount, Amount::Rate(_))
            && limit
                .and_then(|limit| limit.spec.read())
                .is_some_and(|spec| spec.startup_timeout.is_none())
    };

    let pods = pods
        .unmatched
        .iter()
        .filter(|pod| mentions.iter().any(|mention| counts(mention, &pod.0)));
    let names: Vec<String> = pods
        .map(|(namespace, name)| format!("{namespace}/{name}"))
        .collect();
    (!names.is_empty()).then(|| {
        Finding::warning(
            CHECK,
            format!(
                "pod rule {rule} selects running pods that it does not count: {}",
                join_truncated(&names)
            ),
            "they were created before the rule, while Sluice was off, or with spec.nodeName; \
         recreate them to apply the rule",
        )
    })
}

/// Returns the limits and locks of a rule that do not exist. A name without a namespace depends on
/// the pod, so it is missing only if no namespace has it.
fn missing(mentions: &[Mention], limits: &[LimitObject]) -> Vec<String> {
    let missing = mentions
        .iter()
        .filter(|mention| !limits.iter().any(|limit| serves(limit, mention)));
    let describe = |mention: &Mention| {
        let namespace = mention
            .namespace
            .as_ref()
            .map(|namespace| format!("{namespace}/"))
            .unwrap_or_default();
        let kind = kind(mention).word();
        format!("{kind} {namespace}{}", mention.key)
    };
    missing.map(describe).collect()
}

/// Returns whether `limit` is the object that `mention` names, or its family.
fn serves(limit: &LimitObject, mention: &Mention) -> bool {
    let namespace = mention
        .namespace
        .as_deref()
        .unwrap_or(limit.key.namespace.as_str());
    let key = LimitKey::new(
        kind(mention),
        namespace.into(),
        mention.key.object_name().into(),
    );
    let is_family = limit.is_family();
    limit.key == key || (is_family && key.parent().is_some_and(|(family, _)| family == limit.key))
}

fn kind(mention: &Mention) -> LimitKind {
    match mention.kind() {
        MentionKind::Limit => LimitKind::Limit,
        MentionKind::Lock => LimitKind::Lock,
    }
}

fn evaluate(rule: &str, missing: &[String], pods: &RulePods, snapshot: &Snapshot) -> Finding {
    let found = format!(
        "pod rule {rule} applies to {}",
        format::counted(pods.matched.len(), "pod")
    );
    if !missing.is_empty() {
        return Finding::warning(
            CHECK,
            format!(
                "{found}, and requests the missing {}",
                join_truncated(missing)
            ),
            format!(
                "matching pods wait until you create what is missing, or correct \
                 admission.podRules and {}",
                replace_pods()
            ),
        );
    }

    let blocked = pods.matched.iter().filter_map(|uid| {
        let pod = &snapshot.requests.get(uid)?.view;
        let status = snapshot
            .computed_wait(&pod.uid)
            .filter(|status| status.needs_attention)?;
        Some(format!(
            "{}/{} ({})",
            pod.namespace, pod.name, status.reason
        ))
    });
    match blocked.collect::<Vec<_>>().as_slice() {
        [] => Finding::ok(CHECK, found),
        blocked => Finding::warning(
            CHECK,
            format!(
                "{found}, and these cannot start: {}",
                join_truncated(blocked)
            ),
            format!(
                "run `{}` for the fix; if the rule has changed since, {}",
                CommandLine::sluice("why POD -n NAMESPACE"),
                replace_pods()
            ),
        ),
    }
}

/// Returns the advice for pods that are waiting with the entries of an earlier rule.
fn replace_pods() -> String {
    format!(
        "replace the waiting pods. Deleting those of a Job can fail it; see {}",
        manual("workloads.md#deleting-waiting-pods")
    )
}

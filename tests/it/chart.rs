//! Helm chart tests: rendered output, and releases on real control planes with the real controller.
//!
//! | module | covers |
//! |---|---|
//! | [`render`], [`gates`], [`rbac`], [`values`] | rendered output and rejected values, without a cluster |
//! | [`every_value`] | each value set to null, empty and a number: valid manifests, or an error that names the value |
//! | [`platforms`] | use as a subchart, label collisions, pod-level values, EKS and GKE |
//! | [`install`] | installing without Helm, from `install.yaml` |
//! | [`notes`] | the commands in the notes run in bash, zsh and sh |
//! | [`routes`] | every documented way to install enforces a limit |
//! | [`served_namespaces`] | a listed namespace is deleted and recreated |
//! | [`parentheses`] | no CEL expression mixes `&&` and `\|\|` without parentheses |
//! | [`release`], [`uninstall`] | install, uninstall and reinstall |
//! | [`end_to_end`] | [`scenarios`], [`claims`], [`pod_clients`], [`third_party`], [`user_charts`] with the release's RBAC; upgrade, uninstall |
//! | [`metrics_access`] | a real Prometheus gets metrics only with a reader's token |
//! | [`controller_state`] | `sluice check` and `sluice version` after a failed upgrade, and with no replicas |
//! | [`read_only`] | `sluice ui` and `sluice top` make no writes |
//! | [`upgrade`] | upgrade from an earlier version and rollback, with every feature in use |
//! | [`ungate`] | `sluice ungate-all` |
//!
//! The other modules are helpers: [`helm`] runs Helm, [`helm_cluster`] provides a control plane for
//! a release, and [`running_release`] adds a running controller (a [`process`]) and an [`audit`]
//! log. The admission policies are tested in `policies`.

mod audit;
mod claims;
mod controller_state;
mod end_to_end;
mod every_value;
mod gates;
mod guard_condition;
pub(crate) mod helm;
pub(crate) mod helm_cluster;
mod holds;
mod install;
mod metrics_access;
mod notes;
mod parentheses;
mod platforms;
mod pod_clients;
mod policy_page;
pub(crate) mod process;
mod quick_start;
mod rbac;
mod read_only;
mod release;
pub(crate) mod render;
mod routes;
pub(crate) mod running_release;
mod scenarios;
mod served_namespaces;
mod switch_off;
mod third_party;
mod ungate;
mod uninstall;
mod upgrade;
mod user_charts;
mod values;

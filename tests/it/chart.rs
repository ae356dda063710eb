//! Helm chart tests: rendered output, and releases on real control planes with the real controller.
//!
//! | module | covers |
//! |---|---|
//! | [`render`], [`gates`], [`rbac`], [`values`] | rendered output and rejected values, without a cluster |
//! | [`every_value`] | each value set to null, empty and a number: valid manifests, or an error that names the value |
//! | [`platforms`] | use as a subchart, label collisions, pod-level values, EKS and GKE |
//! | [`install`] | installing without Helm, from `install.yaml` |
//! | [`keys`] | the generated annotation key lists |
//! | [`release`], [`uninstall`] | install, uninstall and reinstall, without a controller |
//! | [`served`] | [`scenarios`], [`claims`], [`programs`] and [`foreign`] with only the release's permissions, then upgrade and uninstall |
//! | [`read_only`] | `sluice ui` and `sluice top` make no writes |
//! | [`upgrade`] | upgrade from an earlier version and rollback, with every feature in use |
//! | [`ungate`] | `sluice ungate-all` |
//!
//! The other modules are helpers: [`helm`] runs Helm, [`stage`] provides a control plane for a
//! release, and [`site`] adds a running controller (a [`process`]) and an [`audit`] log. The
//! admission policies are tested in `policies`.

mod audit;
mod claims;
mod every_value;
mod foreign;
mod gates;
pub(crate) mod helm;
mod holds;
mod install;
mod keys;
mod platforms;
pub(crate) mod process;
mod programs;
mod quick_start;
mod rbac;
mod read_only;
mod release;
mod render;
mod scenarios;
mod served;
pub(crate) mod site;
pub(crate) mod stage;
mod ungate;
mod uninstall;
mod upgrade;
mod values;

//! The Helm chart: what it renders, and releases of it on real control planes, with the real controller at work.
//!
//! | module | what it shows |
//! |---|---|
//! | [`render`], [`gates`], [`rbac`], [`values`] | what the chart renders and refuses, without a cluster |
//! | [`every_value`] | each value as null, empty and a number: valid manifests, or an error that names the value |
//! | [`platforms`] | use as a subchart, label collisions, pod-level values, EKS and GKE |
//! | [`install`] | `install.yaml`, the way without Helm |
//! | [`keys`] | the generated annotation key lists |
//! | [`release`], [`uninstall`] | a release from its install to its end and back, without a controller |
//! | [`served`] | [`stories`], [`claims`], [`programs`] and [`foreign`], with only the rights of the release; then an upgrade and an uninstall |
//! | [`looking`] | `sluice ui` and `sluice top` beside it, which only read |
//! | [`upgrade`] | from an earlier version to this one and back, with everything in use |
//! | [`ungate`] | `sluice ungate-all`, as people run it |
//!
//! The other modules are helpers: [`helm`] runs Helm, [`stage`] is a control plane for a release, and [`site`] is one with a
//! running controller (a [`process`]) and an [`audit`] log. What the admission policies accept and refuse is tested in
//! `policies`.

mod audit;
mod claims;
mod every_value;
mod foreign;
mod gates;
pub(crate) mod helm;
mod install;
mod keys;
mod looking;
mod platforms;
pub(crate) mod process;
mod programs;
mod quick_start;
mod rbac;
mod release;
mod render;
mod served;
pub(crate) mod site;
pub(crate) mod stage;
mod stories;
mod ungate;
mod uninstall;
mod upgrade;
mod values;

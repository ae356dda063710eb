//! The commands [`ui`] and [`top`], and the live views that they share.
//!
//! - [`watches`] keeps the [`cache`] current with one watch per kind. [`server_health`] detects API
//!   server outages, and [`rates`] refills rate limits between status writes. [`shared_poller`]
//!   polls the [`shared_limits`] of other namespaces, for a user who cannot watch them.
//! - [`live_snapshot`] loads the cache into a ledger, which computes queue order and wait reasons.
//! - [`detail_loader`] reads additional data for the open view.
//! - [`history`] samples each limit over the last hour.
//! - [`views`] renders a snapshot for a [`route`]: the overview, one limit, one [`request`] or the results of a
//!   [`search`], using rows from [`limit_row`], [`request_row`] and [`problems`].
//!   [`requested`] selects the limits of a namespace's views. [`change_commands`] are
//!   the commands on the page of a limit.
//!
//! These modules never write to the API server, and every view is a pure function of a snapshot.

mod cache;
mod change_commands;
pub(super) mod detail_loader;
pub(super) mod history;
pub(super) mod limit_row;
pub(super) mod live_snapshot;
pub(super) mod problems;
mod rates;
pub(super) mod request;
mod request_problems;
pub(super) mod request_row;
mod requested;
pub(super) mod route;
mod search;
mod server_health;
mod shared_limits;
mod shared_poller;
pub(super) mod top;
pub(super) mod ui;
pub(super) mod views;
pub(super) mod watches;

#[cfg(test)]
mod views_tests;

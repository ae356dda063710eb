//! Fault injection tests: controller crashes, competing controllers, API server failures and lost
//! responses.

mod crash;
mod everything;
mod hung;
mod lost_responses;
mod named_slots;
mod outage;
mod server;
mod split_brain;
mod stop;
mod webhook;

/// Locked while a test measures seconds, or keeps the API server busy for seconds, so that such tests run one at a time.
static SECONDS_COUNT: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

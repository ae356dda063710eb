//! Fault injection tests: controller crashes, competing controllers, API server failures and lost
//! responses.

mod api_servers;
mod combined;
mod crash;
mod hung;
mod lost_responses;
mod named_slots;
mod outage;
mod server;
mod split_brain;
mod stop;
mod webhook;

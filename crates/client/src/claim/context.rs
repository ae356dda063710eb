//! Samples the inputs that the sans-I/O state machine cannot read itself.

use super::events::EventContext;
use crate::engine::Engine;

/// Returns the current time and the state of the connection, as input for the state machine.
pub(super) fn event_context(engine: &Engine) -> EventContext {
    EventContext {
        now: engine.now(),
        jitter: fastrand::f64(),
        watch_healthy: engine.watch.is_healthy(),
        server_starting: engine.store().startup().is_starting(),
    }
}

//! Warnings about options that are accepted but not fully applied.
//!
//! Warnings go to stderr, even with `--quiet`. A keeper has no stderr and sends them to
//! `sluice acquire` instead. Also tested in `tests/it/cli/common/options.rs`.

use std::fmt;

use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};

use crate::cli::output;

/// A function that displays a warning.
pub(crate) type Warn = fn(&str);

/// Prints a warning to stderr.
pub(crate) fn print(warning: &str) {
    output::print_stderr(format_args!("warning: {warning}"));
}

/// Forwards the SDK's warnings about an outage and about a lowered priority. The commands
/// report other SDK problems themselves.
pub(super) fn forward_from_sdk(warn: Warn) {
    // Fails only if forwarding is already set up.
    let _ = tracing::subscriber::set_global_default(subscriber(warn));
}

fn subscriber(warn: impl Fn(&str) + Send + Sync + 'static) -> impl Subscriber + Send + Sync {
    let is_forwarded = |metadata: &Metadata<'_>| {
        let has = |name| metadata.fields().field(name).is_some();
        metadata.target() == "sluice::client" && (has("priority") || has("outage"))
    };

    let filter =
        filter_fn(move |metadata| *metadata.level() == Level::WARN && is_forwarded(metadata))
            .with_max_level_hint(Level::WARN);
    tracing_subscriber::registry().with(Forward(warn).with_filter(filter))
}

struct Forward<F>(F);

impl<S: Subscriber, F: Fn(&str) + 'static> Layer<S> for Forward<F> {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut text = Text::default();
        event.record(&mut text);

        if event.metadata().fields().field("outage").is_some() {
            return (self.0)(&output::table::printable(&text.message));
        }
        (self.0)(&format!(
            "--priority: {} ({})",
            text.message,
            text.fields.join(", ")
        ));
    }
}

#[derive(Default)]
struct Text {
    message: String,
    fields: Vec<String>,
}

impl Visit for Text {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        match field.name() {
            "message" => self.message = format!("{value:?}"),
            name => self.fields.push(format!("{name}={value:?}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sdk_priority_warning_is_forwarded() {
        let (sender, receiver) = std::sync::mpsc::channel();
        let subscriber = subscriber(move |it| sender.send(it.to_owned()).unwrap());
        tracing::subscriber::with_default(subscriber, || {
            tracing::warn!(target: "sluice::client", priority = 10, allowed = 0, "lowered");
            tracing::warn!(target: "sluice::client", claim = "a", "not released");
            tracing::debug!(target: "sluice::client", priority = 10, "created");
            tracing::warn!(target: "kube", priority = 10, "throttled");
        });
        let receiver: Vec<String> = receiver.try_iter().collect();
        assert_eq!(receiver, ["--priority: lowered (priority=10, allowed=0)"]);
    }
}

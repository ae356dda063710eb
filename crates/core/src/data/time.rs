//! The ledger's two clocks: a monotonic clock for durations, and the API server's clock for
//! timestamps.
//!
//! Safety-critical durations (settling, expiry) use only [`Tick`]. [`Micros`] is used for tokens,
//! informational timestamps, and the clamped age of a queued request. The only deadline on the API
//! server's clock is the end of a hold (`request/hold.rs`).

/// A monotonic instant, in milliseconds since the shell started.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Tick(pub u64);

/// A duration in milliseconds; unrelated to `tracing::Span`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Span(pub u64);

/// A timestamp on the API server's clock, in microseconds since the Unix epoch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Micros(pub u64);

/// The current time on both clocks, read by the shell for each call.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Now {
    /// The monotonic clock of this process.
    pub tick: Tick,
    /// The API server's clock, from the `Date` header of its responses.
    pub server: Micros,
}

impl Now {
    /// Converts a timestamp to this process's clock, given that the API server's clock reads
    /// `server` now. It rounds up, so that a deadline is never early.
    pub(crate) fn tick_at(self, timestamp: Micros, server: Micros) -> Tick {
        if timestamp > server {
            let remaining = timestamp.0.saturating_sub(server.0).div_ceil(1000);
            self.tick.after(Span(remaining))
        } else {
            Tick(self.tick.0.saturating_sub(server.since(timestamp).0))
        }
    }
}

impl Span {
    /// Creates a duration from whole seconds.
    pub const fn seconds(seconds: u64) -> Self {
        Self(seconds.saturating_mul(1000))
    }

    /// Adds two durations, saturating on overflow.
    pub const fn plus(self, more: Self) -> Self {
        Self(self.0.saturating_add(more.0))
    }

    /// Rounds up to whole seconds.
    pub(crate) const fn rounded_up(self) -> Self {
        Self::seconds(self.0.div_ceil(1000))
    }

    /// Subtracts a duration, saturating at zero.
    pub const fn minus(self, less: Self) -> Self {
        Self(self.0.saturating_sub(less.0))
    }
}

impl Tick {
    /// Returns the instant `span` after this one.
    pub const fn after(self, span: Span) -> Self {
        Self(self.0.saturating_add(span.0))
    }

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is later.
    pub const fn since(self, earlier: Self) -> Span {
        Span(self.0.saturating_sub(earlier.0))
    }

    /// Returns the earliest instant after this one among `first`, `first + period`, and so on.
    pub(crate) fn next_in_series(self, first: Self, period: Span) -> Self {
        if self < first {
            return first;
        }
        let into_period = self.since(first).0.checked_rem(period.0).unwrap_or(0);
        self.after(period.minus(Span(into_period)))
    }
}

impl Micros {
    /// A timestamp that no clock reaches.
    pub const NEVER: Self = Self(u64::MAX);

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is later.
    pub const fn since(self, earlier: Self) -> Span {
        Span(self.0.saturating_sub(earlier.0) / 1000)
    }

    /// Returns the timestamp `span` after this one.
    pub const fn after(self, span: Span) -> Self {
        Self(self.0.saturating_add(span.0.saturating_mul(1000)))
    }
}

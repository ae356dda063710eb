//! Signal handling.
//!
//! When a signal stops or kills the command, `sluice` raises the same signal on itself, so that its
//! caller observes the same status as it would for the command.

use std::future::poll_fn;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use nix::sys::signal::{SigSet, SigmaskHow, Signal, raise};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use super::platform;
use crate::cli::error::CliError;

/// Capacity of the signal channel.
const CHANNEL_CAPACITY: usize = 16;
/// Signals commonly sent by service managers, terminals and users, which a program may want to
/// handle.
const HANDLED: [Signal; 9] = [
    Signal::SIGHUP,
    Signal::SIGINT,
    Signal::SIGQUIT,
    Signal::SIGTERM,
    Signal::SIGUSR1,
    Signal::SIGUSR2,
    Signal::SIGALRM,
    Signal::SIGCONT,
    Signal::SIGWINCH,
];
/// Job control stop signals. The last two are sent to background processes that use the terminal.
const STOPS: [Signal; 3] = [Signal::SIGTSTP, Signal::SIGTTIN, Signal::SIGTTOU];
/// Time before a signal can interrupt a wait. The signal that killed the command may reach this
/// process slightly later, and must not interrupt it.
const SIGNAL_GRACE: Duration = Duration::from_secs(1);
/// Time in which another SIGINT is a copy of the first. `timeout` signals its child and its group.
const REPEAT_WINDOW: Duration = Duration::from_millis(100);
/// Window within which signals count as simultaneous, for example because the process was not
/// scheduled. The kernel delivers such signals in numeric order but their handlers run in reverse,
/// so they are sorted by number.
const COALESCE_WINDOW: Duration = Duration::from_millis(5);
/// Interval and maximum number of polls while waiting for a signal to be delivered.
const DELIVERY_POLL_INTERVAL: Duration = Duration::from_millis(5);
const DELIVERY_POLLS_MAX: u32 = 100;

/// A stream of the signals received by this process.
#[derive(Debug)]
pub(crate) struct Signals {
    receiver: mpsc::Receiver<Signal>,
    sender: mpsc::Sender<Signal>,
    has_command: Arc<AtomicBool>,
    /// When a SIGINT first interrupted a wait.
    interrupted_at: Option<Instant>,
    /// Whether a signal has cancelled a clean-up step, which also skips the later ones.
    is_aborted: bool,
}

impl Signals {
    /// Installs the signal handlers. Signals that were ignored at startup stay ignored (`nohup`).
    pub(crate) fn listen() -> Result<Self, CliError> {
        let (sender, receiver) = mpsc::channel(CHANNEL_CAPACITY);
        let ignored = ignored();
        let mut streams = Vec::new();
        for handled in HANDLED
            .into_iter()
            .filter(|signal| !is_in(ignored, *signal))
        {
            let kind = SignalKind::from_raw(handled as i32);
            streams.push((handled, signal(kind).map_err(CliError::Signal)?));
        }

        let task_sender = sender.clone();
        // Use a single task to preserve order: of several tasks woken together, the last may run
        // first.
        tokio::spawn(async move {
            loop {
                let mut pending = poll_fn(|context| match received(&mut streams, context) {
                    pending if pending.is_empty() => Poll::Pending,
                    pending => Poll::Ready(pending),
                })
                .await;
                tokio::time::sleep(COALESCE_WINDOW).await;
                pending
                    .extend(poll_fn(|context| Poll::Ready(received(&mut streams, context))).await);

                pending.sort();
                for signal in pending {
                    if task_sender.send(signal).await.is_err() {
                        return;
                    }
                }
            }
        });

        Ok(Self {
            receiver,
            sender,
            has_command: Arc::default(),
            interrupted_at: None,
            is_aborted: false,
        })
    }

    /// Spawns a thread that receives the signals blocked by [`block_forwarded`] and forwards them
    /// to the command. While no command is running, Ctrl-Z stops this process as usual and ignored
    /// signals stay ignored.
    pub(crate) fn forward_blocked(&self) {
        let sender = self.sender.clone();
        let has_command = Arc::clone(&self.has_command);
        let forwarded_set = forwarded_set();
        let ignores_stops = is_in(ignored(), Signal::SIGTSTP);

        std::thread::spawn(move || {
            while let Ok(signal) = forwarded_set.wait() {
                if has_command.load(Ordering::Relaxed) {
                    if sender.blocking_send(signal).is_err() {
                        return;
                    }
                } else if signal == Signal::SIGTSTP && !ignores_stops {
                    stop(signal);
                }
            }
        });
    }

    /// Sets whether a command is running. While one is, `sluice` stops only after the command has
    /// stopped, so that an editor can restore the terminal first.
    pub(crate) fn set_command_running(&self, is_running: bool) {
        self.has_command.store(is_running, Ordering::Relaxed);
    }

    /// Waits for the next signal.
    pub(crate) async fn next(&mut self) -> Signal {
        match self.receiver.recv().await {
            Some(signal) => signal,
            None => std::future::pending().await,
        }
    }

    /// Waits for the next terminating signal.
    pub(crate) async fn next_terminating(&mut self) -> Signal {
        loop {
            let signal = self.next().await;
            if signal == Signal::SIGINT {
                self.interrupted_at.get_or_insert_with(Instant::now);
            }
            if is_terminating(signal) {
                return signal;
            }
        }
    }

    /// Awaits a future that usually completes quickly. A second Ctrl-C cancels it and `None` is
    /// returned, as does any terminating signal after [`SIGNAL_GRACE`].
    pub(crate) async fn unless_interrupted<T>(
        &mut self,
        future: impl Future<Output = T>,
    ) -> Option<T> {
        let started = Instant::now();
        let mut future = std::pin::pin!(future);
        while !self.is_aborted {
            let signal = tokio::select! {
                biased;
                output = &mut future => return Some(output),
                signal = self.next_terminating() => signal,
            };

            let is_repeated = |at: Instant| at.elapsed() >= REPEAT_WINDOW;
            let is_second =
                signal == Signal::SIGINT && self.interrupted_at.is_some_and(is_repeated);
            self.is_aborted = is_second || started.elapsed() >= SIGNAL_GRACE;
        }
        None
    }
}

/// Returns `true` if `signal` is a request to terminate.
pub(super) fn is_terminating(signal: Signal) -> bool {
    matches!(
        signal,
        Signal::SIGHUP | Signal::SIGINT | Signal::SIGQUIT | Signal::SIGTERM
    )
}

/// Returns the pending signals, each at most once.
fn received(
    streams: &mut [(Signal, tokio::signal::unix::Signal)],
    context: &mut Context<'_>,
) -> Vec<Signal> {
    let pending = streams.iter_mut().filter_map(|(signal, stream)| {
        let is_pending = stream.poll_recv(context) == Poll::Ready(Some(()));
        is_pending.then_some(*signal)
    });
    pending.collect()
}

/// Ensures that child exit statuses are reported.
///
/// If the caller ignores SIGCHLD, this process inherits that disposition, and the kernel discards
/// children as soon as they exit. The command gets the default disposition, as it does under
/// `timeout`.
pub(crate) fn reset_sigchld() {
    // Installing a handler replaces `SIG_IGN`. If this fails, the command's exit code may be
    // unknown.
    let _ = signal_hook::flag::register(Signal::SIGCHLD as i32, Arc::default());
}

/// Blocks the signals meant only for the command: Ctrl-Z, and ignored signals, which the command
/// may still handle. Must be called on the main thread before any other is spawned.
pub(crate) fn block_forwarded() {
    // If this fails, `sluice` stops slightly before its command and forwards fewer signals.
    let _ = forwarded_set().thread_block();
}

/// Undoes [`block_forwarded`] in a child process that spawns other programs.
pub(super) fn unblock_all() {
    let _ = HANDLED
        .into_iter()
        .chain(STOPS)
        .collect::<SigSet>()
        .thread_unblock();
}

fn forwarded_set() -> SigSet {
    let ignored = ignored();
    let forwarded_set = HANDLED.into_iter().filter(|signal| is_in(ignored, *signal));
    forwarded_set.chain([Signal::SIGTSTP]).collect()
}

/// Stops this process with `signal`. Returns once the process is continued.
pub(crate) fn stop(signal: Signal) {
    if signal == Signal::SIGSTOP {
        let _ = raise(signal);
        return;
    }

    // If the signal is blocked, unblock it for this thread only.
    if let Ok(before) = SigSet::from(signal).thread_swap_mask(SigmaskHow::SIG_UNBLOCK) {
        let _ = raise(signal);
        let _ = before.thread_set_mask();
    }
}

/// Installs signal handlers without an async runtime. Ignored signals stay ignored, including in
/// programs spawned later.
pub(super) fn install_handlers() -> io::Result<signal_hook::iterator::Signals> {
    let ignored = ignored();
    let wanted = HANDLED.into_iter().chain([Signal::SIGTSTP]);
    let wanted = wanted.filter(|signal| !is_in(ignored, *signal));
    signal_hook::iterator::Signals::new(wanted.map(|signal| signal as i32))
}

/// Records all handled and stop signals, even ignored ones, in the returned bitmask. The terminal
/// can then no longer stop this process. Only for processes that spawn no children.
pub(super) fn record_all() -> nix::Result<Arc<AtomicU64>> {
    let all: SigSet = HANDLED.into_iter().chain(STOPS).collect();
    all.thread_block()?;

    let mask = Arc::new(AtomicU64::new(0));
    let recorded = Arc::clone(&mask);
    std::thread::spawn(move || {
        while let Ok(signal) = all.wait() {
            recorded.fetch_or(bit(signal), Ordering::SeqCst);
        }
    });
    Ok(mask)
}

/// Terminates this process with the signal that killed its command, so that the caller observes an
/// interrupt as such. Does nothing as PID 1 of a container, which cannot be killed by its own
/// signals.
pub(crate) fn reraise(signal: i32) {
    if std::process::id() == 1 {
        return;
    }

    // A core dump of `sluice` would overwrite that of the command.
    #[cfg(target_os = "linux")]
    let _ = nix::sys::prctl::set_dumpable(false);
    let _ = signal_hook::low_level::emulate_default_handler(signal);
}

/// Returns `true` if this process ignores `signal`, as under `nohup`.
pub(super) fn is_ignored(signal: Signal) -> bool {
    is_in(ignored(), signal)
}

/// Returns the mask of signals that this process ignores, or 0 if it cannot be read.
fn ignored() -> u64 {
    static PROBED: OnceLock<u64> = OnceLock::new();
    if platform::is_linux() {
        mask("self", "SigIgn:").unwrap_or(0)
    } else {
        *PROBED.get_or_init(|| probe_ignored(&[]))
    }
}

/// Detects ignored signals without `/proc` or the unsafe `sigaction`. Children inherit ignored
/// signals, and a POSIX shell cannot trap a signal that was ignored on entry. Tests launch the
/// shell through `wrapper`.
fn probe_ignored(wrapper: &[&str]) -> u64 {
    let probed = HANDLED
        .into_iter()
        .filter(|signal| !matches!(signal, Signal::SIGCONT | Signal::SIGWINCH));
    let numbers: Vec<String> = probed
        .clone()
        .map(|signal| (signal as i32).to_string())
        .collect();
    let script = format!(
        r#"for s in {}; do trap "echo $s" $s; kill -$s $$; done; echo done"#,
        numbers.join(" ")
    );

    let command = [wrapper, &["/bin/sh", "-c", &script]].concat();
    let output = command
        .split_first()
        .and_then(|(program, rest)| platform::output(program, rest));
    let Some((_, trapped)) = output.filter(|(_, text)| text.lines().any(|line| line == "done"))
    else {
        return 0;
    };

    let ignored = probed.filter(|signal| {
        !trapped
            .lines()
            .any(|line| line.parse() == Ok(*signal as i32))
    });
    ignored.fold(0, |mask, signal| mask | bit(signal))
}

/// Returns whether a process has a handler for `signal`, or `None` if unknown.
pub(crate) fn handles(pid: nix::unistd::Pid, signal: Signal) -> Option<bool> {
    mask(&pid.to_string(), "SigCgt:").map(|mask| is_in(mask, signal))
}

/// Returns whether a process ignores `signal`, or `None` if unknown.
pub(crate) fn ignores(pid: nix::unistd::Pid, signal: Signal) -> Option<bool> {
    mask(&pid.to_string(), "SigIgn:").map(|mask| is_in(mask, signal))
}

/// Waits up to half a second for `signal` to be delivered to a process. If two signals were pending
/// at the same time, the process would handle the later one first.
pub(super) fn wait_for_delivery(pid: nix::unistd::Pid, signal: Signal) {
    let pid = pid.to_string();
    for _ in 0..DELIVERY_POLLS_MAX {
        std::thread::sleep(DELIVERY_POLL_INTERVAL);
        let has = |name| mask(&pid, name).is_some_and(|bits| is_in(bits, signal));
        if !has("ShdPnd:") || has("SigBlk:") {
            return;
        }
    }
}

fn mask(process: &str, name: &str) -> Option<u64> {
    if !platform::is_linux() {
        return None;
    }

    let status = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    u64::from_str_radix(line.trim(), 16).ok()
}

pub(super) fn is_in(mask: u64, signal: Signal) -> bool {
    mask & bit(signal) != 0
}

/// Returns the bit for `signal` in the kernel's signal masks.
fn bit(signal: Signal) -> u64 {
    let index = u32::try_from(signal as i32).unwrap_or(0).saturating_sub(1);
    1_u64.checked_shl(index).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shell_probe_detects_ignored_signals() {
        let inherited = probe_ignored(&[]);
        assert!(!is_in(inherited, Signal::SIGTERM));
        let ignoring = ["/bin/sh", "-c", r#"trap "" HUP QUIT USR1; exec "$@""#, "sh"];
        let added = bit(Signal::SIGHUP) | bit(Signal::SIGQUIT) | bit(Signal::SIGUSR1);
        assert_eq!(probe_ignored(&ignoring), inherited | added);
    }

    #[test]
    fn first_signal_has_the_lowest_bit() {
        assert!(is_in(0x1, Signal::SIGHUP));
        assert!(!is_in(0x1, Signal::SIGINT));
        assert!(is_in(0x4000, Signal::SIGTERM));
    }
}

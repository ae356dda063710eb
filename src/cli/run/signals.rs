//! Signal handling.
//!
//! When a signal stops or kills the command, `sluice` raises the same signal on itself, so that its
//! caller observes the same status as it would for the command.

use std::future::poll_fn;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use nix::sys::signal::{SigSet, SigmaskHow, Signal, raise};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use super::platform;
use crate::cli::error::CliError;

/// Capacity of the signal channel.
const SIGNALS_MAX: usize = 16;
/// Signals commonly sent by service managers, terminals and users, which a program may want to
/// handle.
const HEARD: [Signal; 9] = [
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
pub(super) const SOON: Duration = Duration::from_secs(1);
/// Window within which signals count as simultaneous, for example because the process was not
/// scheduled. The kernel delivers such signals in numeric order but their handlers run in reverse,
/// so they are sorted by number.
const TOGETHER: Duration = Duration::from_millis(5);
/// Interval and maximum number of polls while waiting for a signal to be delivered.
const TAKEN_EVERY: Duration = Duration::from_millis(5);
const TAKEN_LOOKS: u32 = 100;

/// A stream of the signals received by this process.
#[derive(Debug)]
pub(in crate::cli) struct Signals {
    heard: mpsc::Receiver<Signal>,
    tell: mpsc::Sender<Signal>,
    has_command: Arc<AtomicBool>,
}

impl Signals {
    /// Installs the signal handlers. Signals that were ignored at startup stay ignored (`nohup`).
    pub(in crate::cli) fn listen() -> Result<Self, CliError> {
        let (tell, heard) = mpsc::channel(SIGNALS_MAX);
        let ignored = ignored();
        let mut streams = Vec::new();
        for it in HEARD.into_iter().filter(|it| !is_in(ignored, *it)) {
            let kind = SignalKind::from_raw(it as i32);
            streams.push((it, signal(kind).map_err(CliError::Signal)?));
        }
        let told = tell.clone();
        // Use a single task to preserve order: of several tasks woken together, the last may run
        // first.
        tokio::spawn(async move {
            loop {
                let mut come = poll_fn(|context| match received(&mut streams, context) {
                    come if come.is_empty() => Poll::Pending,
                    come => Poll::Ready(come),
                })
                .await;
                tokio::time::sleep(TOGETHER).await;
                come.extend(poll_fn(|context| Poll::Ready(received(&mut streams, context))).await);
                come.sort();
                for it in come {
                    if told.send(it).await.is_err() {
                        return;
                    }
                }
            }
        });
        Ok(Self {
            heard,
            tell,
            has_command: Arc::default(),
        })
    }

    /// Spawns a thread that receives the signals blocked by [`block_forwarded`] and forwards them
    /// to the command. While no command is running, Ctrl-Z stops this process as usual and ignored
    /// signals stay ignored.
    pub(super) fn hear_held(&self) {
        let (tell, has_command) = (self.tell.clone(), Arc::clone(&self.has_command));
        let (held, ignores_stops) = (held(), is_in(ignored(), Signal::SIGTSTP));
        std::thread::spawn(move || {
            while let Ok(signal) = held.wait() {
                if has_command.load(Ordering::Relaxed) {
                    if tell.blocking_send(signal).is_err() {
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
    pub(super) fn for_command(&self, runs: bool) {
        self.has_command.store(runs, Ordering::Relaxed);
    }

    /// Waits for the next signal.
    pub(in crate::cli) async fn next(&mut self) -> Signal {
        match self.heard.recv().await {
            Some(signal) => signal,
            None => std::future::pending().await,
        }
    }

    /// Waits for the next terminating signal.
    pub(in crate::cli) async fn end(&mut self) -> Signal {
        loop {
            let signal = self.next().await;
            if is_terminating(signal) {
                return signal;
            }
        }
    }

    /// Awaits a future that usually completes quickly. After [`SIGNAL_GRACE`], a terminating signal
    /// cancels it and `None` is returned.
    pub(super) async fn unless_ended<T>(&mut self, what: impl Future<Output = T>) -> Option<T> {
        let mut what = std::pin::pin!(what);
        if let Ok(done) = tokio::time::timeout(SOON, &mut what).await {
            return Some(done);
        }
        while self.heard.try_recv().is_ok() {}
        tokio::select! {
            done = what => Some(done),
            _ = self.end() => None,
        }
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
    let come = streams.iter_mut().filter_map(|(signal, stream)| {
        let has_come = stream.poll_recv(context) == Poll::Ready(Some(()));
        has_come.then_some(*signal)
    });
    come.collect()
}

/// Ensures that child exit statuses are reported.
///
/// If the caller ignores SIGCHLD, this process inherits that disposition, and the kernel discards
/// children as soon as they exit. The command gets the default disposition, as it does under
/// `timeout`.
pub(in crate::cli) fn hear_children() {
    // Installing a handler replaces `SIG_IGN`. If this fails, the command's exit code may be
    // unknown.
    let _ = signal_hook::flag::register(Signal::SIGCHLD as i32, Arc::default());
}

/// Blocks the signals meant only for the command: Ctrl-Z, and ignored signals, which the command
/// may still handle. Must be called on the main thread before any other is spawned.
pub(in crate::cli) fn hold() {
    // If this fails, `sluice` stops slightly before its command and forwards fewer signals.
    let _ = held().thread_block();
}

/// Undoes [`block_forwarded`] in a child process that spawns other programs.
pub(super) fn free() {
    let _ = HEARD
        .into_iter()
        .chain(STOPS)
        .collect::<SigSet>()
        .thread_unblock();
}

fn held() -> SigSet {
    let ignored = ignored();
    let held = HEARD.into_iter().filter(|it| is_in(ignored, *it));
    held.chain([Signal::SIGTSTP]).collect()
}

/// Stops this process with `signal`. Returns once the process is continued.
pub(super) fn stop(signal: Signal) {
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
pub(super) fn hear() -> io::Result<signal_hook::iterator::Signals> {
    let ignored = ignored();
    let wanted = HEARD.into_iter().chain([Signal::SIGTSTP]);
    let wanted = wanted.filter(|it| !is_in(ignored, *it));
    signal_hook::iterator::Signals::new(wanted.map(|it| it as i32))
}

/// Records all handled and stop signals, even ignored ones, in the returned bitmask. The terminal
/// can then no longer stop this process. Only for processes that spawn no children.
pub(super) fn hear_all() -> nix::Result<Arc<AtomicU64>> {
    let all: SigSet = HEARD.into_iter().chain(STOPS).collect();
    all.thread_block()?;
    let mask = Arc::new(AtomicU64::new(0));
    let heard = Arc::clone(&mask);
    std::thread::spawn(move || {
        while let Ok(signal) = all.wait() {
            heard.fetch_or(bit(signal), Ordering::SeqCst);
        }
    });
    Ok(mask)
}

/// Terminates this process with the signal that killed its command, so that the caller observes an
/// interrupt as such. Does nothing as PID 1 of a container, which cannot be killed by its own
/// signals.
pub(in crate::cli) fn end_by(signal: i32) {
    if std::process::id() == 1 {
        return;
    }
    // A core dump of `sluice` would overwrite that of the command.
    #[cfg(target_os = "linux")]
    let _ = nix::sys::prctl::set_dumpable(false);
    let _ = signal_hook::low_level::emulate_default_handler(signal);
}

/// Returns the mask of signals that this process ignores, or 0 if it cannot be read.
fn ignored() -> u64 {
    static PROBED: OnceLock<u64> = OnceLock::new();
    match platform::is_linux() {
        true => mask("self", "SigIgn:").unwrap_or(0),
        false => *PROBED.get_or_init(|| probe_ignored(&[])),
    }
}

/// Detects ignored signals without `/proc` or the unsafe `sigaction`. Children inherit ignored
/// signals, and a POSIX shell cannot trap a signal that was ignored on entry. Tests launch the
/// shell through `wrapper`.
fn probe_ignored(wrapper: &[&str]) -> u64 {
    let probed = HEARD.into_iter();
    let probed = probed.filter(|it| !matches!(it, Signal::SIGCONT | Signal::SIGWINCH));
    let numbers: Vec<String> = probed.clone().map(|it| (it as i32).to_string()).collect();
    let script = format!(
        r#"for s in {}; do trap "echo $s" $s; kill -$s $$; done; echo done"#,
        numbers.join(" ")
    );
    let command = [wrapper, &["/bin/sh", "-c", &script]].concat();
    let output = command
        .split_first()
        .and_then(|(program, rest)| platform::output(program, rest));
    let Some((_, trapped)) = output.filter(|it| it.1.lines().any(|it| it == "done")) else {
        return 0;
    };
    let ignored =
        probed.filter(|signal| !trapped.lines().any(|it| it.parse() == Ok(*signal as i32)));
    ignored.fold(0, |mask, it| mask | bit(it))
}

/// Returns whether a process has a handler for `signal`, or `None` if unknown.
pub(in crate::cli) fn handles(pid: nix::unistd::Pid, signal: Signal) -> Option<bool> {
    mask(&pid.to_string(), "SigCgt:").map(|mask| is_in(mask, signal))
}

/// Returns whether a process ignores `signal`, or `None` if unknown.
pub(in crate::cli) fn ignores(pid: nix::unistd::Pid, signal: Signal) -> Option<bool> {
    mask(&pid.to_string(), "SigIgn:").map(|mask| is_in(mask, signal))
}

/// Waits up to half a second for `signal` to be delivered to a process. If two signals were pending
/// at the same time, the process would handle the later one first.
pub(super) fn until_taken(pid: nix::unistd::Pid, signal: Signal) {
    let pid = pid.to_string();
    for _ in 0..TAKEN_LOOKS {
        std::thread::sleep(TAKEN_EVERY);
        let has = |name| mask(&pid, name).is_some_and(|it| is_in(it, signal));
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
    let line = status.lines().find_map(|it| it.strip_prefix(name))?;
    u64::from_str_radix(line.trim(), 16).ok()
}

pub(super) fn is_in(mask: u64, signal: Signal) -> bool {
    mask & bit(signal) != 0
}

/// Returns the bit for `signal` in the kernel's signal masks.
fn bit(signal: Signal) -> u64 {
    let place = u32::try_from(signal as i32).unwrap_or(0).saturating_sub(1);
    1_u64.checked_shl(place).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reveals_the_ignored_signals() {
        let inherited = probe_ignored(&[]);
        assert!(!is_in(inherited, Signal::SIGTERM));
        let ignoring = ["/bin/sh", "-c", r#"trap "" HUP QUIT USR1; exec "$@""#, "sh"];
        let added = bit(Signal::SIGHUP) | bit(Signal::SIGQUIT) | bit(Signal::SIGUSR1);
        assert_eq!(probe_ignored(&ignoring), inherited | added);
    }

    #[test]
    fn the_first_signal_has_the_lowest_bit() {
        assert!(is_in(0x1, Signal::SIGHUP));
        assert!(!is_in(0x1, Signal::SIGINT));
        assert!(is_in(0x4000, Signal::SIGTERM));
    }
}

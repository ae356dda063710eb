//! Signals: which ones `sluice` listens to, and which ones end a wait. When a signal stops or ends the command,
//! `sluice` stops or ends itself by the same signal, so that its caller sees what it would see of the command.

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

/// Most signals that are buffered.
const SIGNALS_MAX: usize = 16;
/// Signals that a program may want to handle, and that a service manager, a terminal or a person sends.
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
/// Signals by which a terminal stops programs. The last two are for programs that read or write in the background.
const STOPS: [Signal; 3] = [Signal::SIGTSTP, Signal::SIGTTIN, Signal::SIGTTOU];
/// How long a wait goes on before a signal can end it. The signal that has ended the command may arrive here a little
/// later, and must not end the wait.
pub(super) const SOON: Duration = Duration::from_secs(1);
/// Signals within this time have come together: to a process that could not run, for example. The handler of the last one
/// runs first, so their order is that of their numbers, in which the system delivers them.
const TOGETHER: Duration = Duration::from_millis(5);
/// How often to look whether a process has taken a signal, and how many times.
const TAKEN_EVERY: Duration = Duration::from_millis(5);
const TAKEN_LOOKS: u32 = 100;

/// The signals that this process receives.
#[derive(Debug)]
pub(in crate::cli) struct Signals {
    heard: mpsc::Receiver<Signal>,
    tell: mpsc::Sender<Signal>,
    has_command: Arc<AtomicBool>,
}

impl Signals {
    /// Starts to listen. Signals that were ignored when this process began stay ignored (`nohup`).
    pub(in crate::cli) fn listen() -> Result<Self, CliError> {
        let (tell, heard) = mpsc::channel(SIGNALS_MAX);
        let ignored = ignored();
        let mut streams = Vec::new();
        for it in HEARD.into_iter().filter(|it| !is_in(ignored, *it)) {
            let kind = SignalKind::from_raw(it as i32);
            streams.push((it, signal(kind).map_err(CliError::Signal)?));
        }
        let told = tell.clone();
        // One task for all: of several tasks that are woken together, the last one may run first.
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

    /// Receives the signals that [`hold`] blocks, and passes them to the command. Before a command runs, ctrl-Z stops
    /// this process as usual, and ignored signals stay ignored.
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

    /// Notes whether a command runs. While one runs, `sluice` stops only after the command has stopped, so that an
    /// editor can restore the terminal first.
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

    /// Waits for the next signal that ends a wait.
    pub(in crate::cli) async fn end(&mut self) -> Signal {
        loop {
            let signal = self.next().await;
            if is_terminating(signal) {
                return signal;
            }
        }
    }

    /// Waits for a future that usually ends soon. If it takes longer than [`SOON`], a signal ends the wait, and the
    /// result is `None`.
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

/// Returns whether a signal is a request to terminate.
pub(super) fn is_terminating(signal: Signal) -> bool {
    matches!(
        signal,
        Signal::SIGHUP | Signal::SIGINT | Signal::SIGQUIT | Signal::SIGTERM
    )
}

/// The signals that have been received, each once.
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

/// Makes the system report how children end. A caller may ignore CHLD, and programs inherit that: the system then forgets
/// children as soon as they end, and no program can wait for them. The command gets the default again, as under `timeout`.
pub(in crate::cli) fn hear_children() {
    // A handler takes the place of "ignored". If this fails, the exit code of a command may not be known.
    let _ = signal_hook::flag::register(Signal::SIGCHLD as i32, Arc::default());
}

/// Blocks the signals that are only for the command: ctrl-Z, and ignored signals, which the command may still handle.
/// Call this in the first thread, before there are others.
pub(in crate::cli) fn hold() {
    // If this fails, `sluice` is stopped a little earlier than its command, and passes on fewer signals.
    let _ = held().thread_block();
}

/// Undoes [`hold`] in a child process that starts other programs.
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

/// Stops this process by a signal. Returns when the process is continued.
pub(super) fn stop(signal: Signal) {
    if signal == Signal::SIGSTOP {
        let _ = raise(signal);
        return;
    }
    // If the signal is blocked, only this thread lets it through.
    if let Ok(before) = SigSet::from(signal).thread_swap_mask(SigmaskHow::SIG_UNBLOCK) {
        let _ = raise(signal);
        let _ = before.thread_set_mask();
    }
}

/// Receives signals without an async runtime. Ignored signals stay ignored, also in programs that are started later.
pub(super) fn hear() -> io::Result<signal_hook::iterator::Signals> {
    let ignored = ignored();
    let wanted = HEARD.into_iter().chain([Signal::SIGTSTP]);
    let wanted = wanted.filter(|it| !is_in(ignored, *it));
    signal_hook::iterator::Signals::new(wanted.map(|it| it as i32))
}

/// Receives all signals, ignored ones too, in a process that starts no others. No terminal can stop that process.
/// Returns a mask of the signals that have come.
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

/// Ends this process by the signal that has ended its command, so that the caller sees an interrupt as an interrupt.
/// Returns without effect in the first process of a container, which its own signals cannot end.
pub(in crate::cli) fn end_by(signal: i32) {
    if std::process::id() == 1 {
        return;
    }
    // A core file of `sluice` would replace that of the command.
    #[cfg(target_os = "linux")]
    let _ = nix::sys::prctl::set_dumpable(false);
    let _ = signal_hook::low_level::emulate_default_handler(signal);
}

/// The signals that this process ignores, as a mask. Empty if that cannot be read.
fn ignored() -> u64 {
    static PROBED: OnceLock<u64> = OnceLock::new();
    match platform::is_linux() {
        true => mask("self", "SigIgn:").unwrap_or(0),
        false => *PROBED.get_or_init(|| probe_ignored(&[])),
    }
}

/// Finds ignored signals without `/proc`, and without `sigaction`, which is unsafe. A child inherits them, and a POSIX shell
/// cannot trap a signal that was ignored when it started. Tests start the shell through `wrapper`.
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

/// Whether a process has a handler for a signal. `None` if the system does not tell.
pub(in crate::cli) fn handles(pid: nix::unistd::Pid, signal: Signal) -> Option<bool> {
    mask(&pid.to_string(), "SigCgt:").map(|mask| is_in(mask, signal))
}

/// Whether a process ignores a signal. `None` if the system does not tell.
pub(in crate::cli) fn ignores(pid: nix::unistd::Pid, signal: Signal) -> Option<bool> {
    mask(&pid.to_string(), "SigIgn:").map(|mask| is_in(mask, signal))
}

/// Waits until a process has taken a signal, for half a second at most. Of two signals that wait for a process together,
/// it would handle the later one first.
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

/// The bit of a signal in the system's masks.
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

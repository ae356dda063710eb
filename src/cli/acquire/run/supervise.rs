//! Supervises the running command: relays signals and renewals to the guardian, and mirrors the
//! command's stops and exit status.
//!
//! The guardian terminates the command if the slots are lost ([`crate::cli::acquire::process::guardian`]).
//! A command that runs as another user cannot be terminated, so `sluice` warns as soon as it detects
//! one and waits for it to exit. Tested against a real control plane in `tests/it/cli/run/mod.rs`, and
//! compared with running the same commands directly in `tests/it/cli/run/transparency.rs`.

use std::ffi::OsString;
use std::fs::File;
use std::time::Duration;

use nix::sys::signal::Signal;
use nix::unistd::{Pid, dup2_stdin, dup2_stdout, tcgetpgrp, tcsetpgrp};
use tokio::time::MissedTickBehavior;

use crate::cli::acquire::acquisition::held::Held;
use crate::cli::acquire::process::deadlines::Deadlines;
use crate::cli::acquire::process::guardian::Guardian;
use crate::cli::acquire::process::ipc::{ChildEvent, ControlMessage, SpawnRequest};
use crate::cli::acquire::process::processes::{self, Descendants, Process};
use crate::cli::acquire::process::signals::{self, Signals};
use crate::cli::acquire::process::{background, clock, descriptors};
use crate::cli::error::{CliError, with_exit_code};
use crate::cli::exit;
use crate::cli::output;

/// How often `sluice` checks the lease.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long past the deadline `sluice` waits for the guardian before killing the command itself.
const KILL_SLACK: Duration = Duration::from_millis(500);
/// The reason given for a loss that only the guardian detected.
const OVERDUE: &str = "the guardian process did not receive a renewal in time";
/// Time allowed for the kernel to stop or continue all processes of a job.
const JOB_SETTLE_TIME: Duration = Duration::from_millis(20);

/// Runs a command under the held slots, releases them, and returns the exit code. If `quiet` is
/// set, the warning about a command that cannot be stopped is deferred until the slots are lost.
pub(super) async fn supervise(
    held: Held,
    command: &[OsString],
    signals: &mut Signals,
    quiet: bool,
) -> Result<u8, CliError> {
    let mut supervisor = match Supervisor::start(&held, command, quiet) {
        Ok(supervisor) => supervisor,
        Err(error) => {
            // If this fails, dropping the guard releases the slots.
            let _ = held.release().await;
            return Err(error);
        }
    };

    signals.set_command_running(true);
    let exit_status = supervisor.wait_for_exit(&held, signals).await;
    signals.set_command_running(false);
    let killed = supervisor.guardian.wait(exit_status.is_none());

    // If `sluice` itself was stopped for a while, this is the first place it can detect the loss.
    let loss = held
        .slots
        .check()
        .err()
        .map(|loss| held.slots.describe_loss(loss));
    let overdue = supervisor
        .is_overdue
        .then(|| held.slots.describe_loss(OVERDUE));
    if let Some(reason) = supervisor.lost.or(loss).or(overdue) {
        // Release anything that is still held.
        drop(held);
        let message = match supervisor.unsignallable {
            Some((_, process)) => {
                format!("the slots were lost, and {process} was not stopped: {reason}")
            }
            None => format!("the slots were lost and the command was stopped: {reason}"),
        };
        return Err(with_exit_code(exit::LOST, message));
    }

    let lease = held.slots.lease().map(|(_, lease)| lease.as_secs());
    let released = signals.unless_interrupted(held.release()).await;
    if let Err(reason) = released.unwrap_or_else(|| Err("interrupted by a signal".to_owned())) {
        let within = lease.map_or_else(String::new, |seconds| format!(", in about {seconds} s"));
        output::print_stderr(format_args!(
            "failed to release the slots: {reason}; they are freed when the lease expires{within}"
        ));
    }

    // A signal may have killed the guardian before the command started.
    match exit_status.or(killed.map(ChildEvent::Killed)) {
        Some(ChildEvent::Exited(code)) => Ok(u8::try_from(code).unwrap_or(exit::FAILED)),
        Some(ChildEvent::Killed(signal)) => Err(CliError::Killed {
            signal,
            message: String::new(),
        }),
        _ => Ok(exit::FAILED),
    }
}

/// The supervisor's state for a running command.
struct Supervisor {
    guardian: Guardian,
    descendants: Descendants,
    deadlines: Deadlines,
    /// The reason the slots were lost, if they were.
    lost: Option<String>,
    /// Whether the guardian terminated the command because no renewal arrived in time.
    is_overdue: bool,
    /// A process of the command that cannot be signalled, and its description.
    unsignallable: Option<(Pid, String)>,
    quiet: bool,
}

impl Supervisor {
    fn start(held: &Held, command: &[OsString], quiet: bool) -> Result<Self, CliError> {
        let request = SpawnRequest {
            deadlines: held.deadlines(),
            claim: held.claim(),
            command: command.to_vec(),
        };

        // If the guardian is killed, this process adopts its descendants.
        processes::adopt_orphans();
        let mut environment = vec![
            ("SLUICE_TOKENS", Some(held.tokens(false))),
            ("SLUICE_LOCK_TOKENS", Some(held.tokens(true))),
            ("SLUICE_CLAIM", Some(held.claim())),
            (
                "SLUICE_BYPASSED",
                held.slots.is_bypassed().then(|| "1".to_owned()),
            ),
        ];
        let names = held.name_variables.iter();
        environment.extend(names.map(|(name, value)| (name.as_str(), value.clone())));
        let guardian = Guardian::start(&request, &environment).map_err(|source| {
            let reason = format!("failed to start the command: {source}; nothing was run");
            with_exit_code(exit::FAILED, reason)
        })?;

        // Leave the command as the only owner of stdin, stdout and the inherited descriptors, so
        // that its `close` takes effect.
        descriptors::close_inherited();
        if let Ok(dev_null) = File::options().read(true).write(true).open("/dev/null") {
            let _ = dup2_stdin(&dev_null).and_then(|()| dup2_stdout(&dev_null));
        }

        Ok(Self {
            guardian,
            descendants: Descendants::new(Pid::this(), &request.claim),
            deadlines: request.deadlines,
            lost: None,
            is_overdue: false,
            unsignallable: None,
            quiet,
        })
    }

    /// Supervises the command until it and its background work have exited. Returns its exit
    /// status, or `None` if the guardian exited first.
    async fn wait_for_exit(&mut self, held: &Held, signals: &mut Signals) -> Option<ChildEvent> {
        let mut lost = std::pin::pin!(held.slots.lost());
        let mut ticks = tokio::time::interval(POLL_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                event = self.guardian.events.recv() => match event {
                    Some(ChildEvent::Stopped { signal, process }) => on_command_stopped(signal, process).await,
                    Some(ChildEvent::BeyondReach(process)) => self.unsignallable(process),
                    Some(ChildEvent::Unheard(signal)) => report_unforwarded(signal),
                    Some(ChildEvent::AwaitingBackground(work)) => report_awaited(&work),
                    Some(ChildEvent::LeftBackground(work)) => report_left(&work),
                    Some(ChildEvent::StoppingBackground(work)) => report_stopping(&work),
                    Some(ChildEvent::AbandonedBackground(work)) => report_abandoned(&work),
                    Some(ChildEvent::Overdue) => self.is_overdue = true,
                    Some(exit_status) => {
                        self.guardian.send(ControlMessage::Done);
                        return Some(exit_status);
                    }
                    None => {
                        self.on_guardian_exit().await;
                        return None;
                    }
                },
                loss = &mut lost, if self.lost.is_none() => self.stop(held.slots.describe_loss(loss)),
                signal = signals.next() => self.guardian.send(ControlMessage::Signal(signal as i32)),
                _ = ticks.tick() => self.check_lease(held),
            }
        }
    }

    /// Begins terminating the command after the slots are lost: SIGTERM now, SIGKILL shortly after.
    fn stop(&mut self, reason: String) {
        // The process may have exited since it was reported.
        self.unsignallable = self
            .unsignallable
            .take()
            .filter(|(pid, _)| !processes::unsignallable(&[*pid]).is_empty());
        output::print_stderr(match &self.unsignallable {
            Some((_, process)) => {
                format!("the slots were lost, but {process} cannot be stopped: {reason}")
            }
            None => format!("the slots were lost, stopping the command: {reason}"),
        });

        self.deadlines = self.deadlines.shortened(clock::now());
        self.lost = Some(reason);
        // SIGTERM can create orphans, which this process must kill if the guardian fails.
        self.descendants.record();
        self.guardian.send(ControlMessage::Lost);
    }

    /// Records a process of the command that cannot be signalled, and warns about it.
    fn unsignallable(&mut self, process: i32) {
        let pid = Pid::from_raw(process);
        let process = format!(
            "{}, which runs as another user,",
            Process::describe(process)
        );
        if self.lost.is_some() {
            output::print_stderr(format_args!(
                "{process} cannot be stopped and is still running"
            ));
        } else if !self.quiet {
            output::print_stderr(format_args!(
                "{process} cannot be stopped by Sluice: if the slots are lost, it keeps running while others hold them"
            ));
        }
        self.unsignallable = Some((pid, process));
    }

    /// Checks the lease and relays renewals to the guardian. Kills the command if the guardian
    /// misses the deadline.
    fn check_lease(&mut self, held: &Held) {
        self.descendants.refresh();
        if self.lost.is_some() {
            if clock::now() >= self.deadlines.kill_at.after(KILL_SLACK) {
                self.kill_overdue_command();
            }
            return;
        }

        let deadlines = held.deadlines();
        if deadlines.kill_at > self.deadlines.kill_at.after(POLL_INTERVAL) {
            self.deadlines = deadlines;
            self.guardian.send(ControlMessage::Until(deadlines));
        }
    }

    /// Kills the command's processes, and the guardian if it was stopped.
    fn kill_overdue_command(&mut self) {
        let is_guardian_running = !self.guardian.is_stopped();
        if is_guardian_running && self.unsignallable.is_some() {
            // The guardian is waiting for that process.
            return;
        }

        let mut remaining = self.remaining();
        if is_guardian_running {
            // A guardian that is only slow may be tracking orphans that this process cannot find.
            remaining.retain(|pid| Some(*pid) != self.guardian.pid());
        }
        processes::force_kill(&remaining);
    }

    fn remaining(&mut self) -> Vec<Pid> {
        self.descendants.running()
    }

    /// Terminates the command after the guardian died, for example from SIGKILL or the OOM killer.
    /// A command must never run without a guardian.
    async fn on_guardian_exit(&mut self) {
        let since = clock::now();
        // Give the witness time to exit on its own.
        while clock::now().saturating_since(since) < KILL_SLACK {
            if self.remaining().is_empty() {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL / 10).await;
        }

        self.stop("the guardian process was killed".to_owned());
        let kill_at = self.deadlines.kill_at;
        processes::terminate(&self.remaining());
        loop {
            let remaining = self.remaining();
            let denied = if clock::now() >= kill_at {
                processes::force_kill(&remaining)
            } else {
                Vec::new()
            };
            // Without the guardian, the exit of a command that cannot be killed is unobservable.
            if denied == remaining {
                if let Some(first) = denied.first() {
                    self.unsignallable(first.as_raw());
                }
                return;
            }
            tokio::time::sleep(POLL_INTERVAL / 10).await;
        }
    }
}

/// Explains why `sluice` is still running after its command has exited.
fn report_awaited(work: &str) {
    output::print_stderr(format_args!(
        "the command has exited, but its background work is still running: {work}; holding the \
         slots until it exits, for at most {} s. To stop it now, press Ctrl-C or send SIGTERM to sluice",
        background::WAIT_MAX.as_secs()
    ));
}

fn report_left(work: &str) {
    output::print_stderr(format_args!(
        "releasing the slots; the command's background work keeps running without them: {work}. To \
         hold the slots for such work, end the command with `wait`; start a daemon with `setsid`"
    ));
}

fn report_stopping(work: &str) {
    output::print_stderr(format_args!(
        "stopping the command's background work: {work}"
    ));
}

fn report_abandoned(work: &str) {
    output::print_stderr(format_args!(
        "failed to stop the command's background work: {work}; it keeps running without the slots"
    ));
}

/// Reports a signal that could not be forwarded to the command.
fn report_unforwarded(signal: i32) {
    let name =
        Signal::try_from(signal).map_or_else(|_| signal.to_string(), |known| known.to_string());
    output::print_stderr(format_args!(
        "failed to forward {name}: the command runs as another user"
    ));
}

/// Handles a stopped command. `sluice` stops too if its caller would have observed the stop when
/// running the command directly.
async fn on_command_stopped(signal: i32, process: i32) {
    // The terminal may have stopped `sluice` too, and the whole job may already have been
    // continued.
    tokio::time::sleep(JOB_SETTLE_TIME).await;
    let command = Process::of(Pid::from_raw(process));
    let (Some(own), Some(command), Ok(signal)) =
        (Process::of(Pid::this()), command, Signal::try_from(signal))
    else {
        return;
    };

    let has_terminal = command.foreground == Some(command.group);
    // SIGSTOP affects only the command, unless a shell is waiting on the terminal.
    let is_observable = match signal {
        Signal::SIGSTOP => has_terminal || own.foreground == Some(own.group),
        _ => own.foreground.is_some(),
    };
    if !command.is_stopped() || !is_observable {
        return;
    }

    signals::stop(signal);
    if has_terminal && own.group != command.group {
        // The command is a shell with its own process group. If the caller made our group the
        // foreground group, hand the terminal over.
        let terminal = File::options().read(true).write(true).open("/dev/tty");
        let given = terminal
            .ok()
            .filter(|terminal| tcgetpgrp(terminal) == Ok(own.group));
        let _ = given.map(|terminal| tcsetpgrp(terminal, command.group));
    }
}

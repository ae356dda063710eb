//! The command while it runs. `sluice` tells the guardian about signals and renewals, and stops and ends as the command
//! does.
//!
//! The guardian stops the command if the slots are lost ([`super::guardian`]). A command that runs as another user cannot
//! be stopped: `sluice` says so as soon as it is known, and waits for the command's own end. Tested on the real control plane
//! (`tests/it/cli/run.rs`), and compared with the same commands without `sluice` (`tests/it/cli/alike.rs`).

use std::ffi::OsString;
use std::fs::File;
use std::time::Duration;

use nix::sys::signal::Signal;
use nix::unistd::{Pid, dup2_stdin, dup2_stdout, tcgetpgrp, tcsetpgrp};
use tokio::time::MissedTickBehavior;

use super::deadlines::Deadlines;
use super::guardian::Guardian;
use super::held::Held;
use super::processes::{self, Descendants, Process};
use super::signals::{self, Signals};
use super::words::{ChildOrder, Step, Word};
use super::{clock, descriptors};
use crate::cli::error::{CliError, ended};
use crate::cli::exit;
use crate::cli::output;

/// How often `sluice` checks the lease.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// How late a guardian may kill the command, before `sluice` kills it.
const LATE: Duration = Duration::from_millis(500);
/// Why the slots are lost, if only the guardian knows it.
const OVERDUE: &str = "the process that guards the command heard of no renewal in time";
/// How long the system may take to stop or continue all processes of a job.
const JOB_SETTLES: Duration = Duration::from_millis(20);

/// Runs a command while slots are held, and releases them. Returns the exit code. `quiet`: does not warn of a command
/// that could not be stopped, until it has to be.
pub(super) async fn supervise(
    held: Held,
    command: &[OsString],
    signals: &mut Signals,
    quiet: bool,
) -> Result<u8, CliError> {
    let mut run = match Run::start(&held, command, quiet) {
        Ok(run) => run,
        Err(error) => {
            // If this fails, the slots are released because the guard is dropped.
            let _ = held.release().await;
            return Err(error);
        }
    };
    signals.for_command(true);
    let end = run.follow(&held, signals).await;
    signals.for_command(false);
    let killed = run.guardian.end(end.is_none());
    // If `sluice` itself was stopped for a while, it learns only here that the slots are lost.
    let loss = held.slots.check().err().map(|it| it.to_string());
    let overdue = run.is_overdue.then(|| OVERDUE.to_owned());
    if let Some(why) = run.lost.or(loss).or(overdue) {
        // Release what may still be held.
        drop(held);
        let message = match run.beyond_reach {
            Some((_, process)) => {
                format!("the slots were lost, and {process} was not stopped: {why}")
            }
            None => format!("the slots were lost and the command was stopped: {why}"),
        };
        return Err(ended(exit::LOST, message));
    }
    let released = signals.unless_ended(held.release()).await;
    if let Err(why) = released.unwrap_or_else(|| Err("a signal came".to_owned())) {
        output::tell(format_args!(
            "the slots could not be released, and become free when the lease expires: {why}"
        ));
    }
    // The guardian may have been ended by a signal before the command ran.
    match end.or(killed.map(Step::Killed)) {
        Some(Step::Exited(code)) => Ok(u8::try_from(code).unwrap_or(exit::FAILED)),
        Some(Step::Killed(signal)) => Err(CliError::Killed {
            signal,
            message: String::new(),
        }),
        _ => Ok(exit::FAILED),
    }
}

/// A running command.
struct Run {
    guardian: Guardian,
    descendants: Descendants,
    deadlines: Deadlines,
    /// Why the slots are lost. `None` if they are not.
    lost: Option<String>,
    /// The guardian has stopped the command, because it knew of no renewal.
    is_overdue: bool,
    /// A process of the command that cannot be stopped, also in words.
    beyond_reach: Option<(Pid, String)>,
    quiet: bool,
}

impl Run {
    fn start(held: &Held, command: &[OsString], quiet: bool) -> Result<Self, CliError> {
        let order = ChildOrder {
            deadlines: held.deadlines(),
            claim: held.claim(),
            command: command.to_vec(),
        };
        // If the guardian is killed, the processes that it guards become children of this process.
        processes::adopt_orphans();
        let environment = [
            ("SLUICE_TOKENS", held.tokens(false)),
            ("SLUICE_LOCK_TOKENS", held.tokens(true)),
            ("SLUICE_CLAIM", held.claim()),
        ];
        let guardian = Guardian::start(&order, &environment).map_err(|source| {
            let why = format!("the command cannot be started: {source}; nothing was run");
            ended(exit::FAILED, why)
        })?;
        // From now on only the command has the standard streams and what else was open, so they end when the command
        // closes them.
        descriptors::let_go();
        if let Ok(nothing) = File::options().read(true).write(true).open("/dev/null") {
            let _ = dup2_stdin(&nothing).and_then(|()| dup2_stdout(&nothing));
        }
        Ok(Self {
            guardian,
            descendants: Descendants::new(Pid::this(), &order.claim),
            deadlines: order.deadlines,
            lost: None,
            is_overdue: false,
            beyond_reach: None,
            quiet,
        })
    }

    /// Follows the command until its end. Returns how it has ended, or `None` if the guardian has ended first.
    async fn follow(&mut self, held: &Held, signals: &mut Signals) -> Option<Step> {
        let mut lost = std::pin::pin!(held.slots.lost());
        let mut looks = tokio::time::interval(LOOK_EVERY);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                step = self.guardian.steps.recv() => match step {
                    Some(Step::Stopped { signal, process }) => stopped(signal, process).await,
                    Some(Step::BeyondReach(process)) => self.beyond_reach(process),
                    Some(Step::Unheard(signal)) => unheard(signal),
                    Some(Step::Survivor(process)) => survivor(process),
                    Some(Step::Overdue) => self.is_overdue = true,
                    Some(end) => {
                        self.guardian.say(Word::Done);
                        return Some(end);
                    }
                    None => {
                        self.unguarded().await;
                        return None;
                    }
                },
                loss = &mut lost, if self.lost.is_none() => self.stop(loss.to_string()),
                signal = signals.next() => self.guardian.say(Word::Signal(signal as i32)),
                _ = looks.tick() => self.look(held),
            }
        }
    }

    /// Stops the command, because the slots are lost: it is asked to end, and killed soon.
    fn stop(&mut self, why: String) {
        // The process may have ended meanwhile.
        let before = self.beyond_reach.take();
        self.beyond_reach = before.filter(|it| !processes::beyond_reach(&[it.0]).is_empty());
        output::tell(match &self.beyond_reach {
            Some((_, process)) => {
                format!("the slots are lost, but {process} cannot be stopped: {why}")
            }
            None => format!("the slots are lost, the command is being stopped: {why}"),
        });
        self.deadlines = self.deadlines.cut(clock::now());
        self.lost = Some(why);
        self.guardian.say(Word::Lost);
    }

    /// Notes that a process of the command cannot be stopped, and warns of it.
    fn beyond_reach(&mut self, process: i32) {
        let pid = Pid::from_raw(process);
        let process = format!("{}, which runs as another user,", Process::told(process));
        if self.lost.is_some() {
            output::tell(format_args!("{process} cannot be stopped, and goes on"));
        } else if !self.quiet {
            output::tell(format_args!(
                "{process} cannot be stopped by Sluice: if the slots are lost, it goes on while others hold them"
            ));
        }
        self.beyond_reach = Some((pid, process));
    }

    /// Checks the lease, and tells the guardian about renewals. Kills the command if the guardian is late.
    fn look(&mut self, held: &Held) {
        self.descendants.refresh();
        if self.lost.is_some() {
            let is_late = clock::now() >= self.deadlines.kill_at.after(LATE);
            // A guardian that works, and has reported a process that cannot be stopped, waits for that process.
            if is_late && (self.beyond_reach.is_none() || self.guardian.is_stopped()) {
                // The guardian must have been stopped. It is killed too.
                processes::end(&self.left());
            }
            return;
        }
        let deadlines = held.deadlines();
        if deadlines.kill_at > self.deadlines.kill_at.after(LOOK_EVERY) {
            self.deadlines = deadlines;
            self.guardian.say(Word::Until(deadlines));
        }
    }

    fn left(&mut self) -> Vec<Pid> {
        self.descendants.running()
    }

    /// Stops the command, because the guardian has ended first, by a KILL or for lack of memory. No command may run
    /// without a guardian.
    async fn unguarded(&mut self) {
        let since = clock::now();
        // The guardian's own helper ends by itself.
        while clock::now().left(since) < LATE {
            if self.left().is_empty() {
                return;
            }
            tokio::time::sleep(LOOK_EVERY / 10).await;
        }
        self.stop("the process that guards the command was killed".to_owned());
        let kill_at = self.deadlines.kill_at;
        processes::ask(&self.left());
        loop {
            let left = self.left();
            let refused = match clock::now() >= kill_at {
                true => processes::end(&left),
                false => Vec::new(),
            };
            // Without its guardian, the end of a command that cannot be killed is not known.
            if refused == left {
                if let Some(first) = refused.first() {
                    self.beyond_reach(first.as_raw());
                }
                return;
            }
            tokio::time::sleep(LOOK_EVERY / 10).await;
        }
    }
}

/// Explains why `sluice` does not exit with its command.
fn survivor(process: i32) {
    output::tell(format_args!(
        "the command was killed, but its {} is still running; holding the slots until it exits. To stop it, press Ctrl-C or send sluice a TERM",
        Process::told(process)
    ));
}

/// Reports a signal to `sluice` that could not be passed on.
fn unheard(signal: i32) {
    let name = Signal::try_from(signal).map_or_else(|_| signal.to_string(), |it| it.to_string());
    output::tell(format_args!(
        "{name} was not passed on: the command runs as another user"
    ));
}

/// Reacts to a stopped command. If the caller would see the stop without `sluice`, `sluice` stops too.
async fn stopped(signal: i32, process: i32) {
    // A terminal may have stopped `sluice` too, and all processes may already have been continued.
    tokio::time::sleep(JOB_SETTLES).await;
    let command = Process::of(Pid::from_raw(process));
    let (Some(own), Some(command), Ok(signal)) =
        (Process::of(Pid::this()), command, Signal::try_from(signal))
    else {
        return;
    };
    let has_terminal = command.foreground == Some(command.group);
    // A STOP is for the command alone, unless a shell waits at the terminal.
    let is_seen = match signal {
        Signal::SIGSTOP => has_terminal || own.foreground == Some(own.group),
        _ => own.foreground.is_some(),
    };
    if !command.is_stopped() || !is_seen {
        return;
    }
    signals::stop(signal);
    if has_terminal && own.group != command.group {
        // The command is a shell, which has a group of its own. If the caller has given the terminal to our group, pass
        // it on.
        let terminal = File::options().read(true).write(true).open("/dev/tty");
        let given = terminal.ok().filter(|it| tcgetpgrp(it) == Ok(own.group));
        let _ = given.map(|it| tcsetpgrp(it, command.group));
    }
}

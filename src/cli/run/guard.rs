//! The code of the guardian's process. The guardian starts the command in the process group, session and terminal of
//! `sluice`, and then leaves that group itself. So the command gets the signals that it would get without `sluice`, and
//! what stops or kills `sluice` does not reach the guardian.
//!
//! - When the command ends, the guardian reports how, and ends when `sluice` has read that. Processes that the command
//!   leaves behind continue to run. If a signal killed the command, the report waits for them ([`super::survivors`]).
//! - When the slots are lost, or `sluice` is gone, the guardian asks the command and all processes that it has started
//!   to end, and kills them before others can hold the slots. It finds orphans too, even in other process groups
//!   ([`Descendants`]). It reports processes that it may not signal ([`super::reach`]).
//! - Signals that only `sluice` has received are passed on to the command ([`super::heard`]).
//!
//! The guardian never talks to the cluster: slots that nothing releases become free when the lease expires. Tested as a
//! process in `tests/it/cli/run.rs`.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufReader, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::process::Command;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{Pid, close, dup2_stderr, dup2_stdin, dup2_stdout, getpgid, setsid};

use super::clock;
use super::deadlines::{Due, Watch};
use super::heard::{By, Hearing};
use super::processes::{self, Descendants, Process};
use super::reach::Reach;
use super::survivors::Survivors;
use super::witness::Witness;
use super::words::{self, ChildOrder, Step, Word, messages};
use super::{descriptors, platform, signals};
use crate::cli::exit;
use crate::cli::output;
use crate::client::LockedName;

/// Most events that are buffered.
const NEWS_MAX: usize = 64;
/// Most attempts to kill processes that do not end, and the pause between two attempts.
const KILLS_MAX: u32 = 300;
const KILL_EVERY: Duration = Duration::from_millis(100);
/// The pause while processes are left that may not be killed.
const WAIT_EVERY: Duration = Duration::from_secs(1);

/// The pipes of a guardian, by their numbers.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct Pipes {
    /// What it is told.
    words: i32,
    /// What it tells.
    steps: i32,
}

/// An event that the guardian reacts to.
enum Heard {
    Word(Word),
    /// `sluice` has ended.
    Alone,
    Child(WaitStatus),
    /// A child has ended, and the system does not say how: by a signal without a name, or unnoticed.
    Unnamed,
}

/// Runs the guardian, and returns its exit code.
pub(in crate::cli) fn run(pipes: &Pipes) -> u8 {
    let sluice = Pid::parent();
    descriptors::note(&[pipes.words, pipes.steps]);
    signals::free();
    match begin(pipes, sluice) {
        Ok(Some((mut guard, news))) => {
            guard.watch(&news);
            0
        }
        Ok(None) => exit::FAILED,
        Err(error) => {
            output::tell(format_args!(
                "the process that guards the command cannot work: {error}"
            ));
            exit::FAILED
        }
    }
}

/// Starts the command. `None` if the command cannot be started, or if no order has come.
fn begin(pipes: &Pipes, sluice: Pid) -> io::Result<Option<(Guard, Receiver<Heard>)>> {
    let mut steps = open(pipes.steps, File::options().write(true))?;
    let mut input = BufReader::new(open(pipes.words, File::options().read(true))?);
    let heard = signals::hear()?;
    let Some(order) = words::next::<ChildOrder>(&mut input) else {
        return Ok(None);
    };
    processes::adopt_orphans();
    // Until the command has ended, no other process of this pod may take over the claim.
    let name = LockedName::by(&order.claim);
    let witness = Witness::start()?;
    let command = match start(&order.command) {
        Ok(command) => command,
        Err(error) => {
            let program = order.command.first().cloned().unwrap_or_default();
            output::tell(format_args!("{}: {error}", program.display()));
            witness.end();
            steps.write_all(&words::line(&Step::not_started(&error)))?;
            return Ok(None);
        }
    };
    let survivors = Survivors::new();
    // This fails for the leader of a process group: a person has started the guardian by hand.
    let _ = setsid();
    // Only the command has them from now on, so they are closed when the command closes them.
    descriptors::let_go();
    let (tell, news) = sync_channel(NEWS_MAX);
    let told = tell.clone();
    std::thread::spawn(move || listen(input, &told));
    std::thread::spawn(move || follow(command, &tell));
    let guard = Guard {
        sluice,
        command,
        ended: None,
        has_told: false,
        descendants: Descendants::new(Pid::this(), &order.claim),
        watch: Watch::new(order.deadlines),
        has_lost: false,
        reach: Reach::new(clock::now()),
        survivors,
        hearing: Hearing::default(),
        heard,
        witness: Some(witness),
        steps,
        kills: 0,
        _name: name,
    };
    // Let go of the standard streams, so that a reader of the command's output sees its end when the command closes it.
    if let Ok(nothing) = File::options().read(true).write(true).open("/dev/null") {
        let _ = dup2_stdin(&nothing).and_then(|()| dup2_stdout(&nothing));
        let _ = dup2_stderr(&nothing);
    }
    Ok(Some((guard, news)))
}

/// Opens an inherited pipe anew, so that the command does not inherit it.
fn open(number: i32, options: &mut std::fs::OpenOptions) -> io::Result<File> {
    // Without this flag, opening one end would wait for the other end.
    let pipe = options
        .custom_flags(OFlag::O_NONBLOCK.bits())
        .open(format!("/dev/fd/{number}"))?;
    close(number)?;
    fcntl(&pipe, FcntlArg::F_SETFL(OFlag::empty()))?;
    Ok(pipe)
}

fn start(command: &[OsString]) -> io::Result<Pid> {
    let (program, arguments) = command.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    let started = Command::new(program).args(arguments).spawn();
    let started = match started {
        // A script without a `#!` line. Shells run such a script too.
        Err(error) if error.raw_os_error() == Some(Errno::ENOEXEC as i32) => {
            Command::new("/bin/sh").args(command).spawn()
        }
        started => started,
    };
    // `follow` waits for this process, because std does not report that a child was stopped.
    let pid = i32::try_from(started?.id()).map_err(io::Error::other)?;
    Ok(Pid::from_raw(pid))
}

fn listen(words: BufReader<File>, tell: &SyncSender<Heard>) {
    let _ = messages(words).try_for_each(|it| tell.send(Heard::Word(it)));
    let _ = tell.send(Heard::Alone);
}

/// Reports changes of the command, and reaps every process that becomes a child of this one.
fn follow(command: Pid, tell: &SyncSender<Heard>) {
    let flags = WaitPidFlag::WUNTRACED | WaitPidFlag::WCONTINUED;
    loop {
        let news = match waitpid(None, Some(flags)) {
            // Reporting the exit of `ps` would cause another scan, which starts `ps` again.
            Ok(status) if !platform::is_linux() && status.pid() != Some(command) => continue,
            Ok(status) => Heard::Child(status),
            Err(Errno::ECHILD) => {
                // If the command has ended without a word, its exit code is not known.
                let _ = tell.send(Heard::Unnamed);
                return;
            }
            Err(Errno::EINVAL) => Heard::Unnamed,
            Err(_) => continue,
        };
        if tell.send(news).is_err() {
            return;
        }
    }
}

/// The guardian of a running command.
struct Guard {
    sluice: Pid,
    command: Pid,
    /// How the command has ended, if it has.
    ended: Option<Step>,
    has_told: bool,
    descendants: Descendants,
    watch: Watch,
    /// `sluice` has reported that the slots are lost, has requested a stop, or is gone.
    has_lost: bool,
    reach: Reach,
    survivors: Survivors,
    hearing: Hearing,
    heard: signal_hook::iterator::Signals,
    witness: Option<Witness>,
    steps: File,
    kills: u32,
    _name: LockedName,
}

impl Guard {
    fn watch(&mut self, news: &Receiver<Heard>) {
        while !self.is_over() {
            let now = clock::now();
            let mut rest = self.watch.rest(now);
            rest = self.hearing.rest(now).map_or(rest, |it| it.min(rest));
            match news.recv_timeout(rest.max(Duration::from_millis(1))) {
                Ok(Heard::Word(Word::Until(deadlines))) => self.watch.renewed(deadlines),
                Ok(Heard::Word(Word::Lost) | Heard::Alone) => self.stop(),
                Ok(Heard::Word(Word::Signal(it))) => match it.try_into() {
                    Ok(it) if self.survivors.is_reported() && signals::is_terminating(it) => {
                        self.stop()
                    }
                    Ok(signal) => self.hearing.hear(By::Sluice, signal, clock::now()),
                    Err(_) => {}
                },
                Ok(Heard::Child(status)) => self.child(status),
                Ok(Heard::Unnamed) => {
                    if self.ended.is_none() && Process::of(self.command).is_none() {
                        self.ended = Some(Step::Exited(i32::from(exit::FAILED)));
                    }
                }
                // `sluice` knows that the command has ended, and releases the slots.
                Ok(Heard::Word(Word::Done)) => break,
                Err(_) => {}
            }
            self.pass_on();
            self.descendants.refresh();
            if self.reach.is_due(clock::now()) {
                let refused = processes::beyond_reach(&self.left());
                self.refused(refused);
            }
            self.end_if_due();
            if !self.watch.has_asked() && !self.has_survivors() {
                self.tell_end();
            }
        }
        if let Some(witness) = self.witness.take() {
            witness.end();
        }
        self.tell_end();
    }

    /// Starts to terminate the command and all its processes.
    fn stop(&mut self) {
        self.has_lost = true;
        self.watch.lost(clock::now());
    }

    /// Returns whether a signal has killed the command, and a process of it is still running.
    fn has_survivors(&mut self) -> bool {
        if self.has_told || !matches!(self.ended, Some(Step::Killed(_))) {
            return false;
        }
        let left = self.left();
        let Some(survivor) = self.survivors.find(&left) else {
            return false;
        };
        if self.survivors.should_report() {
            self.say(Step::Survivor(survivor.as_raw()));
        }
        true
    }

    /// Reports once how the command has ended. If `sluice` is killed before it has read that, the slots are not
    /// released in order, and the processes that the command has left behind are ended too.
    fn tell_end(&mut self) {
        if let Some(end) = self.ended.filter(|_| !self.has_told) {
            self.has_told = true;
            self.say(end);
        }
    }

    fn say(&mut self, step: Step) {
        // If `sluice` has ended, no process reads this.
        let _ = self.steps.write_all(&words::line(&step));
    }

    /// Whether the guardian can end: the command was asked to end, and has ended with all processes that it has
    /// started, as far as they can be ended.
    fn is_over(&mut self) -> bool {
        if self.ended.is_none() || !self.watch.has_asked() {
            return false;
        }
        self.kills > KILLS_MAX || self.left().iter().all(|it| self.reach.refused.contains(it))
    }

    /// Notes which processes may not be signalled, and reports the first one.
    fn refused(&mut self, refused: Vec<Pid>) {
        if let Some(process) = self.reach.note(refused) {
            self.say(Step::BeyondReach(process.as_raw()));
        }
    }

    /// The command and the processes that it has started, as far as they still run.
    fn left(&mut self) -> Vec<Pid> {
        let witness = self.witness.as_ref().map(|it| it.id());
        let mut left = self.descendants.running();
        left.retain(|it| u32::try_from(it.as_raw()).ok() != witness);
        if self.ended.is_none() && !left.contains(&self.command) {
            left.push(self.command);
        }
        left
    }

    fn child(&mut self, status: WaitStatus) {
        if status.pid() != Some(self.command) {
            return;
        }
        match status {
            WaitStatus::Exited(_, code) => self.ended = Some(Step::Exited(code)),
            WaitStatus::Signaled(_, signal, _) => self.ended = Some(Step::Killed(signal as i32)),
            WaitStatus::Stopped(pid, signal) => self.say(Step::Stopped {
                signal: signal as i32,
                process: pid.as_raw(),
            }),
            WaitStatus::Continued(_) => self.wake(),
            _ => {}
        }
    }

    /// The command was continued. `sluice` may have been stopped with the command, and is continued too.
    fn wake(&mut self) {
        if Process::of(self.sluice).is_some_and(|it| it.is_stopped()) {
            // The command does not need this signal.
            self.hearing
                .hear(By::Witness, Signal::SIGCONT, clock::now());
            let _ = kill(self.sluice, Signal::SIGCONT);
        }
    }

    /// Sends the command the signals that have not reached it.
    fn pass_on(&mut self) {
        let now = clock::now();
        for signal in self.heard.pending().filter_map(|it| it.try_into().ok()) {
            self.hearing.hear(By::Guardian, signal, now);
        }
        if !self.hearing.is_due(now) {
            return;
        }
        for signal in self.witness.iter_mut().flat_map(|it| it.heard()) {
            self.hearing.hear(By::Witness, signal, now);
        }
        let group = |pid| getpgid(Some(pid)).ok();
        // Without `sluice`, a command that has left its group would not get the signals to that group. But if `sluice`
        // leads the group, the command would lead it, and a leader cannot leave its group.
        let in_group =
            group(self.sluice) == group(self.command) || group(self.sluice) != Some(self.sluice);
        let mut before = None;
        for signal in self.hearing.missed(in_group, now) {
            if let Some(before) = before.replace(signal) {
                signals::until_taken(self.command, before);
            }
            if self.ended.is_none() && kill(self.command, signal) == Err(Errno::EPERM) {
                self.say(Step::Unheard(signal as i32));
            }
        }
    }

    fn end_if_due(&mut self) {
        let due = self.watch.due(clock::now());
        if due != Due::Wait && !std::mem::replace(&mut self.has_lost, true) {
            self.say(Step::Overdue);
        }
        match due {
            Due::Wait => {}
            Due::Term => {
                let refused = processes::ask(&self.left());
                self.refused(refused);
            }
            Due::Kill => {
                let refused = processes::end(&self.left());
                if refused.contains(&self.command) {
                    // Wait until the command ends by itself, as its caller does without `sluice`.
                    self.refused(refused);
                    return std::thread::sleep(WAIT_EVERY);
                }
                self.refused(refused);
                self.kills = self.kills.saturating_add(1);
                if self.kills > KILLS_MAX && self.ended.is_none() {
                    self.ended = Some(Step::Killed(Signal::SIGKILL as i32));
                }
                std::thread::sleep(KILL_EVERY);
            }
        }
    }
}

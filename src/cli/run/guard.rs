//! The main loop of the guardian process.
//!
//! The guardian spawns the command in the process group, session and terminal of `sluice`, then
//! moves itself to a new session. The command thus receives the same signals as it would without
//! `sluice`, while signals that stop or kill `sluice` do not reach the guardian.
//!
//! - When the command exits, the guardian reports its status and exits once `sluice` acknowledges
//!   it. Processes left behind by the command keep running. If the command was killed by a signal,
//!   the report is delayed until they exit ([`super::survivors`]).
//! - When the slots are lost or `sluice` is gone, the guardian sends SIGTERM to the command and its
//!   descendants, then SIGKILL before anyone else can hold the slots. This includes orphans, even
//!   in other process groups ([`Descendants`]). Processes that cannot be signalled are reported
//!   ([`super::signal_access`]).
//! - Signals that reached only `sluice` are forwarded to the command ([`super::signal_log`]).
//!
//! The guardian never contacts the cluster: unreleased slots are freed when the lease expires.
//! Tested end to end in `tests/it/cli/run.rs`.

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

/// Capacity of the event channel.
const NEWS_MAX: usize = 64;
/// Maximum number of SIGKILL attempts, and the interval between them.
const KILLS_MAX: u32 = 300;
const KILL_EVERY: Duration = Duration::from_millis(100);
/// Poll interval while waiting for a command that cannot be killed.
const WAIT_EVERY: Duration = Duration::from_secs(1);

/// The file descriptors of the guardian's pipes.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct Pipes {
    /// Descriptor to read control messages from.
    words: i32,
    /// Descriptor to write child events to.
    steps: i32,
}

/// An input to the guardian's event loop.
enum Heard {
    Word(Word),
    /// `sluice` has exited.
    Alone,
    Child(WaitStatus),
    /// A child exited with unknown status: it was killed by an unnamed signal, or its exit went
    /// unobserved.
    Unnamed,
}

/// Runs the guardian and returns its exit code.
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
                "the guardian process failed to start: {error}"
            ));
            exit::FAILED
        }
    }
}

/// Spawns the command. Returns `None` if it cannot be spawned or no request arrives.
fn begin(pipes: &Pipes, sluice: Pid) -> io::Result<Option<(Guard, Receiver<Heard>)>> {
    let mut steps = open(pipes.steps, File::options().write(true))?;
    let mut input = BufReader::new(open(pipes.words, File::options().read(true))?);
    let heard = signals::hear()?;
    let Some(order) = words::next::<ChildOrder>(&mut input) else {
        return Ok(None);
    };
    processes::adopt_orphans();
    // Prevent other processes in this pod from taking over the claim until the command exits.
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
    // Fails only for a process group leader, which means the guardian was started manually.
    let _ = setsid();
    // Leave the command as the only owner, so that its `close` takes effect.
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
    // Detach from the standard streams, so that readers see EOF when the command closes them.
    if let Ok(nothing) = File::options().read(true).write(true).open("/dev/null") {
        let _ = dup2_stdin(&nothing).and_then(|()| dup2_stdout(&nothing));
        let _ = dup2_stderr(&nothing);
    }
    Ok(Some((guard, news)))
}

/// Reopens an inherited pipe with close-on-exec, so that the command does not inherit it.
fn open(number: i32, options: &mut std::fs::OpenOptions) -> io::Result<File> {
    // Without `O_NONBLOCK`, opening one end blocks until the other end is open.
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
        // Like a shell, fall back to `sh` for a script without a `#!` line.
        Err(error) if error.raw_os_error() == Some(Errno::ENOEXEC as i32) => {
            Command::new("/bin/sh").args(command).spawn()
        }
        started => started,
    };
    // `reap_children` waits for the child instead, because std does not report stopped children.
    let pid = i32::try_from(started?.id()).map_err(io::Error::other)?;
    Ok(Pid::from_raw(pid))
}

fn listen(words: BufReader<File>, tell: &SyncSender<Heard>) {
    let _ = messages(words).try_for_each(|it| tell.send(Heard::Word(it)));
    let _ = tell.send(Heard::Alone);
}

/// Reports state changes of the command, and reaps every child of this process.
fn follow(command: Pid, tell: &SyncSender<Heard>) {
    let flags = WaitPidFlag::WUNTRACED | WaitPidFlag::WCONTINUED;
    loop {
        let news = match waitpid(None, Some(flags)) {
            // Reporting the exit of `ps` would trigger another scan, which spawns `ps` again.
            Ok(status) if !platform::is_linux() && status.pid() != Some(command) => continue,
            Ok(status) => Heard::Child(status),
            Err(Errno::ECHILD) => {
                // If the command's exit was not observed, its status is unknown.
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

/// The state of the guardian's event loop.
struct Guard {
    sluice: Pid,
    command: Pid,
    /// The command's exit status, once it has exited.
    ended: Option<Step>,
    has_told: bool,
    descendants: Descendants,
    watch: Watch,
    /// Whether `sluice` reported a loss, requested termination or exited.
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
                // `sluice` acknowledged the exit and will release the slots.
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

    /// Begins terminating the command and its descendants.
    fn stop(&mut self) {
        self.has_lost = true;
        self.watch.lost(clock::now());
    }

    /// Returns `true` if the command was killed by a signal and one of its processes is still
    /// running.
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

    /// Reports the command's exit status, at most once. If `sluice` is killed before acknowledging
    /// it, the slots are not released cleanly, and the processes left behind by the command are
    /// terminated too.
    fn tell_end(&mut self) {
        if let Some(end) = self.ended.filter(|_| !self.has_told) {
            self.has_told = true;
            self.say(end);
        }
    }

    fn say(&mut self, step: Step) {
        // Fails only if `sluice` has exited.
        let _ = self.steps.write_all(&words::line(&step));
    }

    /// Returns `true` if the guardian can exit: termination has begun, and the command and all
    /// descendants that can be killed have exited.
    fn is_over(&mut self) -> bool {
        if self.ended.is_none() || !self.watch.has_asked() {
            return false;
        }
        self.kills > KILLS_MAX || self.left().iter().all(|it| self.reach.refused.contains(it))
    }

    /// Records the processes that cannot be signalled, and reports the first one.
    fn refused(&mut self, refused: Vec<Pid>) {
        if let Some(process) = self.reach.note(refused) {
            self.say(Step::BeyondReach(process.as_raw()));
        }
    }

    /// Returns the command and those of its descendants that are still running.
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

    /// Resumes `sluice` after the command was continued, since both may have been stopped together.
    fn wake(&mut self) {
        if Process::of(self.sluice).is_some_and(|it| it.is_stopped()) {
            // Don't forward this signal to the command.
            self.hearing
                .hear(By::Witness, Signal::SIGCONT, clock::now());
            let _ = kill(self.sluice, Signal::SIGCONT);
        }
    }

    /// Forwards the signals that did not reach the command.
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
        // Without `sluice`, a command that left its group would miss signals sent to that group.
        // But if `sluice` is the group leader, the command would have been the leader, and a leader
        // cannot leave its group.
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
                    // Wait for the command to exit on its own, as its caller would without
                    // `sluice`.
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

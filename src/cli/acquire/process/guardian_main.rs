//! The main loop of the guardian process.
//!
//! The guardian spawns the command in the process group, session and terminal of `sluice`, then
//! moves itself to a new session. The command thus receives the same signals as it would without
//! `sluice`, while signals that stop or kill `sluice` do not reach the guardian.
//!
//! - When the command and its [background work](super::background) have exited, or the wait for that
//!   work is over, the guardian reports the command's status, and exits once `sluice` acknowledges it.
//! - When the slots are lost or `sluice` is gone, the guardian sends SIGTERM to the command and its
//!   descendants, then SIGKILL before anyone else can hold the slots. This includes orphans, even
//!   in other process groups ([`Descendants`]). Processes that cannot be signalled are reported
//!   ([`super::signal_access`]).
//! - Signals that reached only `sluice` are forwarded to the command ([`super::signal_log`]).
//!
//! The guardian never contacts the cluster: unreleased slots are freed when the lease expires.
//! Tested end to end in `tests/it/cli/run/mod.rs`.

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

use super::background::{self, Attachment, BackgroundAction, BackgroundWait};
use super::clock;
use super::deadlines::{DeadlineAction, DeadlineTracker};
use super::ipc::{self, ChildEvent, ControlMessage, SpawnRequest, messages};
use super::processes::{self, Descendants, Process};
use super::signal_access::SignalAccess;
use super::signal_log::{Recipient, SignalLog};
use super::witness::Witness;
use super::{descriptors, platform, signals};
use crate::cli::exit;
use crate::cli::output;
use crate::client::LockedName;

/// Capacity of the event channel.
const CHANNEL_CAPACITY: usize = 64;
/// Maximum number of SIGKILL attempts, and the interval between them.
const KILLS_MAX: u32 = 300;
const KILL_INTERVAL: Duration = Duration::from_millis(100);
/// Poll interval while waiting for a command that cannot be killed.
const UNKILLABLE_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The file descriptors of the guardian's pipes.
#[derive(Debug, clap::Args)]
pub(crate) struct Pipes {
    /// Descriptor to read control messages from.
    control_fd: i32,
    /// Descriptor to write child events to.
    events_fd: i32,
}

/// An input to the guardian's event loop.
enum GuardianEvent {
    Control(ControlMessage),
    /// `sluice` has exited.
    ParentExited,
    Child(WaitStatus),
    /// A child exited with unknown status: it was killed by an unnamed signal, or its exit went
    /// unobserved.
    UnknownExit,
}

/// Runs the guardian and returns its exit code.
pub(crate) fn run(pipes: &Pipes) -> u8 {
    let sluice = Pid::parent();
    descriptors::record_inherited(&[pipes.control_fd, pipes.events_fd]);
    signals::unblock_all();

    match set_up(pipes, sluice) {
        Ok(Some((mut event_loop, receiver))) => {
            event_loop.watch(&receiver);
            0
        }
        Ok(None) => exit::FAILED,
        Err(error) => {
            output::print_stderr(format_args!(
                "the guardian process failed to start: {error}"
            ));
            exit::FAILED
        }
    }
}

/// Spawns the command. Returns `None` if it cannot be spawned or no request arrives.
fn set_up(
    pipes: &Pipes,
    sluice: Pid,
) -> io::Result<Option<(GuardianLoop, Receiver<GuardianEvent>)>> {
    let mut output = open(pipes.events_fd, File::options().write(true))?;
    let mut input = BufReader::new(open(pipes.control_fd, File::options().read(true))?);
    let handlers = signals::install_handlers()?;
    let Some(request) = ipc::next::<SpawnRequest>(&mut input) else {
        return Ok(None);
    };

    processes::adopt_orphans();
    // Prevent other processes in this pod from taking over the claim until the command exits.
    let name = LockedName::by(&request.claim);
    let witness = Witness::start()?;

    let command = match spawn_command(&request.command) {
        Ok(command) => command,
        Err(error) => {
            let program = request.command.first().cloned().unwrap_or_default();
            output::print_stderr(format_args!("{}: {error}", program.display()));
            witness.kill();
            output.write_all(&ipc::encode(&ChildEvent::spawn_failed(&error)))?;
            return Ok(None);
        }
    };

    let attachment = Attachment::read();
    // Fails only for a process group leader, which means the guardian was started manually.
    let _ = setsid();
    // Leave the command as the only owner, so that its `close` takes effect.
    descriptors::close_inherited();

    let (sender, receiver) = sync_channel(CHANNEL_CAPACITY);
    let control_sender = sender.clone();
    std::thread::spawn(move || read_control(input, &control_sender));
    std::thread::spawn(move || reap_children(command, &sender));
    let event_loop = GuardianLoop {
        sluice,
        command,
        exit_status: None,
        exit_reported: false,
        descendants: Descendants::new(Pid::this(), &request.claim),
        watch: DeadlineTracker::new(request.deadlines),
        has_lost: false,
        signal_access: SignalAccess::new(clock::now()),
        attachment,
        background: BackgroundWait::default(),
        grace: request.deadlines.grace,
        signal_log: SignalLog::default(),
        handlers,
        witness: Some(witness),
        output,
        kills: 0,
        _name: name,
    };

    // Detach from the standard streams, so that readers see EOF when the command closes them.
    if let Ok(dev_null) = File::options().read(true).write(true).open("/dev/null") {
        let _ = dup2_stdin(&dev_null).and_then(|()| dup2_stdout(&dev_null));
        let _ = dup2_stderr(&dev_null);
    }
    Ok(Some((event_loop, receiver)))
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

fn spawn_command(command: &[OsString]) -> io::Result<Pid> {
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

fn read_control(input: BufReader<File>, sender: &SyncSender<GuardianEvent>) {
    let _ = messages(input).try_for_each(|message| sender.send(GuardianEvent::Control(message)));
    let _ = sender.send(GuardianEvent::ParentExited);
}

/// Reports state changes of the command, and reaps every child of this process.
fn reap_children(command: Pid, sender: &SyncSender<GuardianEvent>) {
    let flags = WaitPidFlag::WUNTRACED | WaitPidFlag::WCONTINUED;
    loop {
        let event = match waitpid(None, Some(flags)) {
            // Reporting the exit of `ps` would trigger another scan, which spawns `ps` again.
            Ok(status) if !platform::is_linux() && status.pid() != Some(command) => continue,
            Ok(status) => GuardianEvent::Child(status),
            Err(Errno::ECHILD) => {
                // If the command's exit was not observed, its status is unknown.
                let _ = sender.send(GuardianEvent::UnknownExit);
                return;
            }
            Err(Errno::EINVAL) => GuardianEvent::UnknownExit,
            Err(_) => continue,
        };
        if sender.send(event).is_err() {
            return;
        }
    }
}

/// The state of the guardian's event loop.
struct GuardianLoop {
    sluice: Pid,
    command: Pid,
    /// The command's exit status, once it has exited.
    exit_status: Option<ChildEvent>,
    exit_reported: bool,
    descendants: Descendants,
    watch: DeadlineTracker,
    /// Whether `sluice` reported a loss, requested termination or exited.
    has_lost: bool,
    signal_access: SignalAccess,
    attachment: Attachment,
    background: BackgroundWait,
    /// The time between SIGTERM and SIGKILL for background work.
    grace: Duration,
    signal_log: SignalLog,
    handlers: signal_hook::iterator::Signals,
    witness: Option<Witness>,
    output: File,
    kills: u32,
    _name: LockedName,
}

impl GuardianLoop {
    fn watch(&mut self, receiver: &Receiver<GuardianEvent>) {
        while !self.poll_finished() {
            let now = clock::now();
            let mut timeout = self.watch.next_timeout(now);
            timeout = self
                .signal_log
                .next_timeout(now)
                .map_or(timeout, |due_in| due_in.min(timeout));

            match receiver.recv_timeout(timeout.max(Duration::from_millis(1))) {
                Ok(GuardianEvent::Control(ControlMessage::Until(deadlines))) => {
                    self.watch.on_renewal(deadlines)
                }
                Ok(GuardianEvent::Control(ControlMessage::Lost) | GuardianEvent::ParentExited) => {
                    self.stop()
                }
                Ok(GuardianEvent::Control(ControlMessage::Signal(raw))) => {
                    if let Ok(signal) = raw.try_into() {
                        self.on_signal(signal);
                    }
                }
                Ok(GuardianEvent::Child(status)) => self.on_child_status(status),
                Ok(GuardianEvent::UnknownExit) => {
                    if self.exit_status.is_none() && Process::of(self.command).is_none() {
                        self.exit_status = Some(ChildEvent::Exited(i32::from(exit::FAILED)));
                    }
                }
                // `sluice` acknowledged the exit and will release the slots.
                Ok(GuardianEvent::Control(ControlMessage::Done)) => break,
                Err(_) => {}
            }

            self.forward_signals();
            self.descendants.refresh();
            if self.signal_access.poll_check(clock::now()) {
                let unsignallable = processes::unsignallable(&self.remaining());
                self.unsignallable(unsignallable);
            }
            self.enforce_deadlines();
            if !self.watch.is_terminating() && !self.poll_background() {
                self.report_exit();
            }
        }

        if let Some(witness) = self.witness.take() {
            witness.kill();
        }
        self.report_exit();
    }

    /// Begins terminating the command and its descendants.
    fn stop(&mut self) {
        self.has_lost = true;
        self.watch.on_loss(clock::now());
    }

    /// Handles a signal that `sluice` has received.
    fn on_signal(&mut self, signal: Signal) {
        if signals::is_terminating(signal) && !signals::is_ignored(signal) {
            self.background.cancel();
        }
        self.signal_log
            .record(Recipient::Sluice, signal, clock::now());
    }

    /// Awaits or stops the background work of a command that has exited. Returns `true` while that
    /// work needs the slots.
    fn poll_background(&mut self) -> bool {
        if self.exit_reported || self.exit_status.is_none() {
            return false;
        }
        // A scan is not atomic: it misses the child of a process that forks and exits meanwhile.
        let Some(work) = self.background_work().or_else(|| self.background_work()) else {
            return false;
        };

        let names = || background::describe(&work);
        let (event, needs_slots) = match self.background.due(clock::now(), self.grace) {
            BackgroundAction::Wait => return true,
            BackgroundAction::Report => (ChildEvent::AwaitingBackground(names()), true),
            BackgroundAction::Leave => (ChildEvent::LeftBackground(names()), false),
            BackgroundAction::Term => {
                let stopping = ChildEvent::StoppingBackground(names());
                processes::terminate(&work);
                (stopping, true)
            }
            BackgroundAction::Kill => {
                if processes::force_kill(&work) != work {
                    return true;
                }
                (ChildEvent::AbandonedBackground(names()), false)
            }
            BackgroundAction::Abandon => (ChildEvent::AbandonedBackground(names()), false),
        };
        self.send(event);
        needs_slots
    }

    /// Returns the remaining processes that have not detached themselves, if there are any.
    fn background_work(&mut self) -> Option<Vec<Pid>> {
        let remaining = self.remaining();
        Some(self.attachment.attached(remaining)).filter(|work| !work.is_empty())
    }

    /// Reports the command's exit status, at most once. If `sluice` is killed before acknowledging
    /// it, the slots are not released cleanly, and the daemons that the command has started are
    /// terminated too.
    fn report_exit(&mut self) {
        if !self.exit_reported
            && let Some(end) = self.exit_status.clone()
        {
            self.exit_reported = true;
            self.send(end);
        }
    }

    fn send(&mut self, event: ChildEvent) {
        // Fails only if `sluice` has exited.
        let _ = self.output.write_all(&ipc::encode(&event));
    }

    /// Returns `true` if the guardian can exit: termination has begun, and the command and all
    /// descendants that can be killed have exited.
    fn poll_finished(&mut self) -> bool {
        if self.exit_status.is_none() || !self.watch.is_terminating() {
            return false;
        }
        self.kills > KILLS_MAX
            || self
                .remaining()
                .iter()
                .all(|pid| self.signal_access.unsignallable.contains(pid))
    }

    /// Records the processes that cannot be signalled, and reports the first one.
    fn unsignallable(&mut self, unsignallable: Vec<Pid>) {
        if let Some(process) = self.signal_access.record(unsignallable) {
            self.send(ChildEvent::BeyondReach(process.as_raw()));
        }
    }

    /// Returns the command and those of its descendants that are still running.
    fn remaining(&mut self) -> Vec<Pid> {
        let witness = self.witness.as_ref().map(|witness| witness.id());
        let mut remaining = self.descendants.running();
        remaining.retain(|pid| u32::try_from(pid.as_raw()).ok() != witness);
        if self.exit_status.is_none() && !remaining.contains(&self.command) {
            remaining.push(self.command);
        }
        remaining
    }

    fn on_child_status(&mut self, status: WaitStatus) {
        if status.pid() != Some(self.command) {
            return;
        }

        match status {
            WaitStatus::Exited(_, code) => self.exit_status = Some(ChildEvent::Exited(code)),
            WaitStatus::Signaled(_, signal, _) => {
                self.exit_status = Some(ChildEvent::Killed(signal as i32))
            }
            WaitStatus::Stopped(pid, signal) => self.send(ChildEvent::Stopped {
                signal: signal as i32,
                process: pid.as_raw(),
            }),
            WaitStatus::Continued(_) => self.resume_parent(),
            _ => {}
        }
    }

    /// Resumes `sluice` after the command was continued, since both may have been stopped together.
    fn resume_parent(&mut self) {
        if Process::of(self.sluice).is_some_and(|process| process.is_stopped()) {
            // Don't forward this signal to the command.
            self.signal_log
                .record(Recipient::Witness, Signal::SIGCONT, clock::now());
            let _ = kill(self.sluice, Signal::SIGCONT);
        }
    }

    /// Forwards the signals that did not reach the command.
    fn forward_signals(&mut self) {
        let now = clock::now();
        for signal in self
            .handlers
            .pending()
            .filter_map(|number| number.try_into().ok())
        {
            self.signal_log.record(Recipient::Guardian, signal, now);
        }
        if !self.signal_log.is_due(now) {
            return;
        }

        for signal in self
            .witness
            .iter_mut()
            .flat_map(|witness| witness.take_signals())
        {
            self.signal_log.record(Recipient::Witness, signal, now);
        }

        let group = |pid| getpgid(Some(pid)).ok();
        // Without `sluice`, a command that left its group would miss signals sent to that group.
        // But if `sluice` is the group leader, the command would have been the leader, and a leader
        // cannot leave its group.
        let in_group =
            group(self.sluice) == group(self.command) || group(self.sluice) != Some(self.sluice);

        let mut before = None;
        for signal in self.signal_log.missed(in_group, now) {
            if let Some(before) = before.replace(signal) {
                signals::wait_for_delivery(self.command, before);
            }
            if self.exit_status.is_none() && kill(self.command, signal) == Err(Errno::EPERM) {
                self.send(ChildEvent::Unheard(signal as i32));
            }
        }
    }

    fn enforce_deadlines(&mut self) {
        let due = self.watch.due(clock::now());
        if due != DeadlineAction::Wait && !std::mem::replace(&mut self.has_lost, true) {
            self.send(ChildEvent::Overdue);
        }

        match due {
            DeadlineAction::Wait => {}
            DeadlineAction::Term => {
                let unsignallable = processes::terminate(&self.remaining());
                self.unsignallable(unsignallable);
            }
            DeadlineAction::Kill => {
                let unsignallable = processes::force_kill(&self.remaining());
                if unsignallable.contains(&self.command) {
                    // Wait for the command to exit on its own, as its caller would without
                    // `sluice`.
                    self.unsignallable(unsignallable);
                    return std::thread::sleep(UNKILLABLE_POLL_INTERVAL);
                }

                self.unsignallable(unsignallable);
                self.kills = self.kills.saturating_add(1);
                if self.kills > KILLS_MAX && self.exit_status.is_none() {
                    self.exit_status = Some(ChildEvent::Killed(Signal::SIGKILL as i32));
                }
                std::thread::sleep(KILL_INTERVAL);
            }
        }
    }
}

//! `sluice acquire`: slots and locks for a script that goes on after this command. A keeper process, in a session of
//! its own, acquires and renews them until `sluice release --claim`, or until the script's process (`--parent`) and its
//! programs have exited.

mod keeper;
mod line;
pub(super) mod owner;
mod parent;
mod programs;
pub(super) mod watcher;

use std::io::Write as _;
use std::process::{Child, Command, Stdio};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cli::error::{CliError, ended};
use crate::cli::exit;
use crate::cli::output::{self, Format, Output};
use crate::cli::run::How;
use crate::cli::run::ask::{self, RequestArgs};
use crate::cli::run::guardian::itself;
use crate::cli::run::processes::Process;
use crate::cli::run::signals::Signals;
use crate::cli::run::wait::interrupted;
use crate::cli::run::warnings;
use crate::cli::run::words::messages;
pub(super) use keeper::{NAME, run as keep};
use line::Line;
use parent::Parent;

/// Arguments of `sluice acquire`.
#[derive(Debug, clap::Args)]
#[command(after_help = format!("\
Examples:
  sluice acquire --parent $$ --slots matlab -o json

  claim=$(sluice acquire --parent $$ --slots matlab=2 --timeout 10m) || exit
  ./work.sh
  sluice release --claim \"$claim\"

  vars=$(sluice acquire --parent $$ --lock deploy-db --export) || exit
  eval \"$vars\"
  ./deploy.sh --fence \"$SLUICE_LOCK_TOKENS\"
  sluice release --claim \"$SLUICE_CLAIM\"

`|| exit` ends the script when nothing is held. It needs a line of its own: after `eval \"$(sluice acquire ...)\"` or
`export claim=$(sluice acquire ...)` a shell goes on although acquiring has failed.

A background process renews the slots until `sluice release`, which frees them immediately, whatever is still running.

If PID exits or is killed without a release, the slots stay held until the programs that it started after `sluice acquire`
have exited too (Linux only). Programs in their own session (`setsid`) do not count. A program that started in the last half
second of PID can be missed, or count for only one lease; `--export` prevents that. You need no EXIT trap. A trap that releases
also runs when the script is killed while its program is still running, so call `wait` in it before `sluice release`.

If the slots are lost, or the background process is killed, PID and its programs are sent a TERM. In an interactive shell, and
on macOS, only programs that were started after `sluice acquire` get it; on macOS, their parent must still be running. The first
process of a container gets it only if it has a trap for it. Programs that ignore TERM, or have their own session, continue
without the slots; `sluice run` stops these too. Programs of another user (`sudo`) cannot be stopped.

Scripts that your script starts inherit SLUICE_CLAIM, but `sluice release --claim \"$SLUICE_CLAIM\"` in them releases nothing.
To let such a script release the claim, pass it the name as an argument, or use `sluice release claim/NAME` in it.

{}", exit::HELP_WITHOUT_COMMAND))]
pub(super) struct Arguments {
    #[command(flatten)]
    asked: RequestArgs,
    /// Process that holds the slots. They are released when it and its programs have exited. In a shell, use $$.
    #[arg(long, value_name = "PID", value_parser = clap::value_parser!(i32).range(1..))]
    parent: i32,
    /// What to do to that process, and to what it has started, when the slots are lost.
    #[arg(long, value_enum, default_value_t)]
    on_loss: OnLoss,
    /// Prints lines for a shell to evaluate: SLUICE_CLAIM, SLUICE_TOKENS, SLUICE_LOCK_TOKENS. When it fails, a line that
    /// fails with its exit code.
    #[arg(long, conflicts_with = "format")]
    export: bool,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    how: How,
}

/// What to do to a process that has lost its slots.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
enum OnLoss {
    /// Send it a TERM.
    #[default]
    Term,
    /// Do nothing. It can check with `sluice why claim/NAME`.
    Nothing,
}

/// What is held.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Acquired {
    /// Name of the claim.
    claim: String,
    /// Its namespace.
    namespace: String,
    /// Fencing tokens of limits, as in `db=1795255800000042`.
    tokens: String,
    /// Fencing tokens of locks.
    lock_tokens: String,
    /// Process that renews.
    keeper: u32,
}

pub(super) async fn run(arguments: Arguments) -> Result<u8, CliError> {
    let export = arguments.export;
    let done = acquire(arguments).await;
    if let Some(error) = done.as_ref().err().filter(|_| export) {
        output::print(&failing(error.code()))?;
    }
    done
}

/// A shell command that fails with this exit code. A script with `set -e` stops when it evaluates this command.
fn failing(code: u8) -> String {
    format!("(exit {code})\n")
}

/// The arguments of this process are wrong. With `--export` a shell evaluates the output, so print a command that
/// fails.
pub(super) fn cannot_begin() {
    if std::env::args_os().any(|it| it == "--export") {
        // Without standard output there is no shell to tell.
        let _ = output::print(&failing(exit::USAGE));
    }
}

async fn acquire(arguments: Arguments) -> Result<u8, CliError> {
    warn_of(&arguments);
    arguments.asked.ask("")?;
    let why = match Parent::of(arguments.parent) {
        None => Some("there is no such process"),
        Some(parent) if parent.is_machine() => Some("the first process of a machine holds nothing"),
        Some(_) => None,
    };
    if let Some(why) = why {
        return Err(CliError::Usage(format!(
            "--parent {}: {why}; in a shell write --parent $$",
            arguments.parent
        )));
    }
    let mut signals = Signals::listen()?;
    let mut keeper = HelperProcess::start()?;
    let quiet = arguments.how.quiet;
    let acquired = match keeper.granted(&mut signals, quiet).await {
        Ok(acquired) => acquired,
        Err(error) => {
            keeper.dismiss().await;
            return Err(error.unless_quiet(quiet));
        }
    };
    show(&acquired, &arguments.output, arguments.export)?;
    keeper.go_on()?;
    Ok(0)
}

/// Says that a process of another user cannot be stopped if the slots are lost.
fn warn_of(arguments: &Arguments) {
    let parent = Parent::of(arguments.parent).filter(Parent::is_beyond_reach);
    if parent.is_some() && arguments.on_loss == OnLoss::Term && !arguments.how.quiet {
        output::tell(format_args!(
            "{} runs as another user, and cannot be stopped by Sluice: if the slots are lost, it goes on while others hold them",
            Process::told(arguments.parent)
        ));
    }
}

fn show(acquired: &Acquired, output: &Output, export: bool) -> Result<(), CliError> {
    if export {
        let line = |name: &str, value: &str| format!("export {name}='{value}'\n");
        let text = [
            line("SLUICE_CLAIM", &acquired.claim),
            line("SLUICE_TOKENS", &acquired.tokens),
            line("SLUICE_LOCK_TOKENS", &acquired.lock_tokens),
        ];
        return output::print(&text.concat());
    }
    if output.format == Format::Table {
        return output::say(&acquired.claim);
    }
    output.one(acquired, String::new)
}

/// The keeper process, as `sluice acquire` sees it.
struct HelperProcess {
    child: Child,
    lines: tokio::sync::mpsc::Receiver<Line>,
}

/// Most messages of the keeper that are buffered.
const LINES_MAX: usize = 16;

impl HelperProcess {
    /// Starts a keeper with the arguments of this process.
    fn start() -> Result<Self, CliError> {
        let failed = |source: std::io::Error| {
            let why = format!("the background process cannot be started: {source}");
            ended(exit::FAILED, why)
        };
        let mut command: Command = itself();
        // The first two are the binary and `acquire`.
        let arguments = std::env::args_os().skip(2);
        let mut child = command
            .arg(NAME)
            .args(arguments)
            .env(owner::VARIABLE, owner::caller())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            // The keeper outlives this command. A reader of our standard error would wait until the keeper ends.
            .stderr(Stdio::null())
            .spawn()
            .map_err(failed)?;
        let output = child.stdout.take();
        let output = output.ok_or_else(|| failed(std::io::Error::other("it has no output")))?;
        let (tell, lines) = tokio::sync::mpsc::channel(LINES_MAX);
        std::thread::spawn(move || messages(output).try_for_each(|it| tell.blocking_send(it)));
        Ok(Self { child, lines })
    }

    /// Waits for the grant, and prints why the request still waits.
    async fn granted(&mut self, signals: &mut Signals, quiet: bool) -> Result<Acquired, CliError> {
        loop {
            let line = tokio::select! {
                line = self.lines.recv() => line,
                signal = signals.end() => return Err(interrupted(signal, "")),
            };
            match line {
                Some(Line::Waiting(_)) if quiet => {}
                Some(Line::Waiting(reason)) => output::tell(reason),
                Some(Line::Warning(warning)) => warnings::print(&warning),
                Some(Line::Granted(acquired)) => return Ok(acquired),
                Some(Line::Failed { code, message }) => return Err(ended(code, message)),
                None => {
                    let why = "the background process has ended unexpectedly; nothing is held";
                    return Err(ended(exit::FAILED, why));
                }
            }
        }
    }

    /// Tells the keeper to keep the slots after this process has ended.
    fn go_on(mut self) -> Result<(), CliError> {
        let input = self.child.stdin.as_mut();
        let told = input.map(|it| it.write_all(b"keep\n").and_then(|()| it.flush()));
        match told {
            Some(Ok(())) => Ok(()),
            _ => {
                let why = "the background process has ended; its slots are released";
                Err(ended(exit::FAILED, why))
            }
        }
    }

    /// Tells the keeper to release its slots, and waits until it has ended.
    async fn dismiss(mut self) {
        drop(self.child.stdin.take());
        let ended = tokio::task::spawn_blocking(move || self.child.wait());
        // The keeper's exit status does not matter.
        let _ = ended.await;
    }
}

/// Describes the script to people who look at the claim: its process ID and its name.
fn purpose(parent: i32) -> String {
    ask::purpose(&Process::told(parent))
}

//! `sluice acquire`: holds slots and locks on behalf of a script.
//!
//! The command spawns a keeper process in a new session, which acquires the slots and renews them
//! after this command has exited. The keeper runs until `sluice release --claim`, or until the
//! script (`--parent`) and the programs it started have exited.

mod ipc;
mod keeper;
pub(crate) mod owner;
mod parent;
mod programs;
pub(crate) mod release_notice;
pub(crate) mod stderr_relay;
pub(crate) mod watcher;

use std::collections::BTreeMap;
use std::io::Write as _;
use std::process::{Child, Command, Stdio};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::stderr_relay::StderrRelay;
use crate::cli::acquire::acquisition::name_variables::NameVariables;
use crate::cli::acquire::acquisition::progress::interrupted;
use crate::cli::acquire::acquisition::request_args::{self, CommonOptions, RequestArgs};
use crate::cli::acquire::acquisition::{export, warnings};
use crate::cli::acquire::process::guardian::current_exe_command;
use crate::cli::acquire::process::ipc::messages;
use crate::cli::acquire::process::processes::Process;
use crate::cli::acquire::process::signals::Signals;
use crate::cli::args::argv;
use crate::cli::error::{CliError, with_exit_code};
use crate::cli::exit;
use crate::cli::output::{self, Format, Output};
use ipc::KeeperMessage;
pub(crate) use keeper::{NAME, run as keep};
use parent::Parent;

/// The fix for a `--parent` that does not outlive this command.
const PARENT_ADVICE: &str = "In a script that continues after this command, use --parent $$. \
    For a background job or a single command, use `sluice run`; for a subshell, see \
    `sluice acquire --help`";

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

`|| exit` stops the script if the slots were not acquired. Keep the assignment on a separate line:
with `eval \"$(sluice acquire ...)\"` or `export claim=$(sluice acquire ...)`, the shell continues
even if the command fails.

In background jobs and pipelines, use `sluice run`. In a subshell, $$ is still the main script, so
the slots of a job that fails stay held until the script exits. To acquire in a subshell, store
its own process ID first, on a separate line. In bash, job=$BASHPID also works.

  job=$(exec sh -c 'echo $PPID')
  claim=$(sluice acquire --parent \"$job\" --slots matlab) || exit

A background process renews the slots until you run `sluice release`, which frees them immediately,
even if programs are still running.

If PID exits or is killed without releasing, the slots stay held until the programs it started after
`sluice acquire` have also exited (Linux only):
  - You do not need an EXIT trap. If you use one, call `wait` before `sluice release`, because the
    trap also runs when the script is killed while a program is still running.
  - Programs in a separate session (`setsid`) do not count.
  - A program started in the last half second before PID exits may be missed, or count for only one
    lease. Use --export to prevent this.

If the slots are lost or the background process is killed, PID and its programs receive SIGTERM:
  - In an interactive shell and on macOS, only programs started after `sluice acquire` receive it.
    On macOS, their parent must still be running.
  - PID 1 of a container receives it only if it traps the signal.
  - Programs that ignore SIGTERM or run in a separate session keep running without the slots. Use
    `sluice run` to stop those too.
  - Programs running as another user (`sudo`) cannot be stopped.

Child scripts inherit SLUICE_CLAIM, but `sluice release --claim \"$SLUICE_CLAIM\"` has no effect in
them. To release the claim from a child script, pass the name to it as an argument, or use
`sluice release claim/NAME`.

{}", exit::HELP_WITHOUT_COMMAND))]
pub(crate) struct Arguments {
    #[command(flatten)]
    request: RequestArgs,
    /// Process that holds the slots; in a shell, use $$, except in a subshell. The slots are
    /// released once it and its programs have exited.
    #[arg(long, value_name = "PID", value_parser = clap::value_parser!(i32).range(1..))]
    parent: i32,
    /// Action to take on that process and its descendants if the slots are lost.
    #[arg(long, value_enum, default_value_t)]
    on_loss: OnLoss,
    /// Print shell commands that export SLUICE_CLAIM, SLUICE_TOKENS, SLUICE_LOCK_TOKENS and, for
    /// named limits, the same slot name variables as `sluice run`. On failure, print a command that
    /// fails with the same exit code.
    #[arg(long, conflicts_with = "format")]
    export: bool,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    options: CommonOptions,
}

/// The action to take on a process that has lost its slots.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
enum OnLoss {
    /// Send SIGTERM.
    #[default]
    #[value(alias = "stop")]
    Term,
    /// Keep running if the lease expires, possibly beyond the limit, and count the process again
    /// when possible. A forced release still sends SIGTERM.
    Continue,
    /// Do nothing. The process can check its status with `sluice why claim/NAME`.
    Nothing,
}

/// The result of a successful acquisition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Acquired {
    /// Name of the claim.
    claim: String,
    /// Namespace of the claim.
    namespace: String,
    /// Fencing tokens of limits, such as `db=1795255800000042`.
    tokens: String,
    /// Fencing tokens of locks.
    lock_tokens: String,
    /// Slot names by key, such as `{"gpu:worker-1": ["2", "3"]}`. Only for named limits.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    slot_names: BTreeMap<String, Vec<String>>,
    /// ID of the background process that renews the claim.
    keeper: u32,
}

pub(crate) async fn run(arguments: Arguments) -> Result<u8, CliError> {
    let is_exported = arguments.export;
    export::fail_in_shell(is_exported, acquire(arguments).await)
}

async fn acquire(arguments: Arguments) -> Result<u8, CliError> {
    warn_if_unsignallable(&arguments);
    arguments.request.validate("")?;
    let parent = Parent::that_can_hold(arguments.parent).map_err(|cause| {
        CliError::Usage(format!(
            "--parent {}: {cause}. {PARENT_ADVICE}",
            arguments.parent
        ))
    })?;
    if parent.is_command_substitution() {
        warnings::print(&format!(
            "--parent {} is the subshell of a command substitution, so the slots are released \
             at the end of that $(...). {PARENT_ADVICE}",
            arguments.parent
        ));
    }

    let mut signals = Signals::listen()?;
    let mut keeper = KeeperProcess::start()?;
    let quiet = arguments.options.quiet;
    let (acquired, variables) = match keeper.wait_for_grant(&mut signals, quiet).await {
        Ok(granted) => granted,
        Err(error) => {
            // The keeper finishes its release even if this process exits first.
            signals.unless_interrupted(keeper.cancel()).await;
            return Err(error.unless_quiet(quiet));
        }
    };

    match arguments.output.format {
        _ if arguments.export => {
            output::print(&export::commands(
                &acquired.claim,
                &acquired.tokens,
                &acquired.lock_tokens,
                &variables,
            ))?;
        }
        Format::Table => output::print_line(&acquired.claim)?,
        Format::Json | Format::Yaml => arguments.output.one(&acquired, String::new)?,
    }

    keeper.detach()?;
    Ok(0)
}

/// Warns if the parent runs as another user and so cannot be stopped when the slots are lost.
fn warn_if_unsignallable(arguments: &Arguments) {
    let parent = Parent::of(arguments.parent).filter(Parent::is_unsignallable);
    if parent.is_some() && arguments.on_loss != OnLoss::Nothing && !arguments.options.quiet {
        output::print_stderr(format_args!(
            "{} runs as another user and cannot be stopped by Sluice: if the slots are lost, it \
             keeps running while others hold them",
            Process::describe(arguments.parent)
        ));
    }
}

/// A handle to the keeper process.
struct KeeperProcess {
    child: Child,
    receiver: tokio::sync::mpsc::Receiver<KeeperMessage>,
    stderr: StderrRelay,
}

/// Capacity of the channel for keeper messages.
const CHANNEL_CAPACITY: usize = 16;
/// How often a cancelled keeper is checked for its exit.
const EXIT_POLL_INTERVAL: std::time::Duration = std::time::Duration::from_millis(10);

impl KeeperProcess {
    /// Spawns a keeper with the same arguments as this process.
    fn start() -> Result<Self, CliError> {
        let failed = |source: std::io::Error| {
            let message = format!("failed to start the background process: {source}");
            with_exit_code(exit::FAILED, message)
        };
        let mut command: Command = current_exe_command();
        let words: Vec<_> = std::env::args_os().skip(1).collect();
        let (flags, rest) = argv::split_connection_flags(&words);
        // Skip `acquire`.
        let arguments = flags.iter().chain(rest.iter().skip(1));

        let (stderr, keeper_stderr) = StderrRelay::open().map_err(failed)?;
        let mut child = command
            .arg(NAME)
            .args(arguments)
            .env(owner::VARIABLE, owner::caller())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(keeper_stderr)
            .spawn()
            .map_err(failed)?;

        let output = child
            .stdout
            .take()
            .ok_or_else(|| failed(std::io::Error::other("stdout is not piped")))?;
        let (sender, receiver) = tokio::sync::mpsc::channel(CHANNEL_CAPACITY);
        std::thread::spawn(move || {
            messages(output).all(|message| sender.blocking_send(message).is_ok())
        });
        Ok(Self {
            child,
            receiver,
            stderr,
        })
    }

    /// Waits for the grant, printing why the request is still waiting.
    async fn wait_for_grant(
        &mut self,
        signals: &mut Signals,
        quiet: bool,
    ) -> Result<(Acquired, NameVariables), CliError> {
        loop {
            let line = tokio::select! {
                line = self.receiver.recv() => line,
                signal = signals.next_terminating() => return Err(interrupted(signal, "")),
                never = self.stderr.run() => match never {},
            };
            self.stderr.flush();
            match line {
                Some(KeeperMessage::Waiting(_)) if quiet => {}
                Some(KeeperMessage::Waiting(reason)) => output::print_stderr(reason),
                Some(KeeperMessage::Warning(warning)) => warnings::print(&warning),
                Some(KeeperMessage::Granted(acquired, variables)) => {
                    return Ok((acquired, variables));
                }
                Some(KeeperMessage::Failed { code, message }) => {
                    return Err(with_exit_code(code, message));
                }
                None => {
                    let why = "the background process exited unexpectedly; no slots are held";
                    return Err(with_exit_code(exit::FAILED, why));
                }
            }
        }
    }

    /// Instructs the keeper to keep holding the slots after this process exits.
    fn detach(mut self) -> Result<(), CliError> {
        let written = self
            .child
            .stdin
            .as_mut()
            .map(|input| input.write_all(b"keep\n").and_then(|()| input.flush()));
        self.stderr.close();
        match written {
            Some(Ok(())) => Ok(()),
            _ => {
                let message = "the background process exited; its slots are released";
                Err(with_exit_code(exit::FAILED, message))
            }
        }
    }

    /// Instructs the keeper to release its slots, and waits for it to exit.
    async fn cancel(mut self) {
        drop(self.child.stdin.take());
        // Polled, because a blocking wait would delay the exit after a second Ctrl-C.
        while matches!(self.child.try_wait(), Ok(None)) {
            tokio::time::sleep(EXIT_POLL_INTERVAL).await;
        }
        self.stderr.close();
    }
}

/// Returns the default holder description: the host and the script's process ID and name.
fn default_holder(parent: i32) -> String {
    request_args::default_holder(&Process::describe(parent))
}

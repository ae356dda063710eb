//! The error type shared by all subcommands, and its mapping to exit codes.

use std::time::Duration;

use kube::api::{Api, DynamicObject};

use crate::apiserver;
use crate::cli::api_error;
use crate::cli::command_line::CommandLine;
use crate::cli::exit;
use crate::client::store::Retryable;

/// An error returned by a subcommand.
#[derive(Debug, thiserror::Error)]
pub enum CliError {
    /// Connecting to the API server failed.
    #[error(transparent)]
    Connect(#[from] crate::client::ConnectError),
    /// The controller failed to run.
    #[error(transparent)]
    Run(#[from] crate::controller::RunError),
    /// A request to the API server failed.
    #[error("{what}: {}", api_error::describe(source))]
    Server {
        /// The failed operation, such as `failed to read limit team/db`.
        what: String,
        /// The underlying error.
        source: kube::Error,
    },
    /// An object named by the user does not exist, or the user lacks permission to read it.
    #[error("{0}")]
    Missing(String),
    /// A file could not be written.
    #[error("failed to write {path}: {source}")]
    Write {
        /// Path of the file.
        path: String,
        /// The underlying error.
        source: std::io::Error,
    },
    /// A manifest or other output could not be serialized.
    #[error("failed to serialize output: {0}")]
    Render(String),
    /// The arguments are invalid or conflict with each other.
    #[error("{0}")]
    Usage(String),
    /// The operation conflicts with the current state of the cluster.
    #[error("{0}")]
    Conflict(String),
    /// The operation is incomplete. The message describes the remaining work.
    #[error("{0}")]
    Unfinished(String),
    /// The controller crashed because of a bug.
    #[error("the controller crashed: {0}; this is a bug, see the log above")]
    Broken(tokio::task::JoinError),
    /// Signal handlers could not be installed.
    #[error("failed to install signal handlers: {0}")]
    Signal(std::io::Error),
    /// A failure with a specific exit code.
    #[error("{message}")]
    Ended {
        /// The exit code.
        code: u8,
        /// The error message.
        message: String,
    },
    /// A signal killed the user's command or interrupted the wait for slots. The process exits by
    /// re-raising the signal.
    #[error("{message}")]
    Killed {
        /// The signal number.
        signal: i32,
        /// The error message. Empty if the signal killed the user's command.
        message: String,
    },
    /// The async runtime could not be started.
    #[error("failed to start the async runtime: {0}")]
    Runtime(std::io::Error),
    /// `sluice ui` could not bind its port.
    #[error("failed to listen on 127.0.0.1:{port}: {source}; choose another port with --port")]
    Port {
        /// The requested port, or 0 for any free port.
        port: u16,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The system's random number generator failed, so `sluice ui` has no access token.
    #[error("failed to generate a random access token for the UI: {0}")]
    Random(String),
    /// The terminal could not be initialized.
    #[error(
        "failed to initialize the terminal: {0}; use `{limits}` to print the same information once",
        limits = CommandLine::sluice("limits")
    )]
    Terminal(std::io::Error),
}

impl Retryable for CliError {
    fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Server { source, .. } => source.retry_after(),
            _ => None,
        }
    }

    fn is_outage(&self) -> bool {
        matches!(self, Self::Server { source, .. } if source.is_outage())
    }

    fn is_denial(&self) -> bool {
        matches!(self, Self::Server { source, .. } if source.is_denial())
    }
}

impl CliError {
    /// Returns the exit code for a subcommand that acquires slots.
    pub(super) fn code(&self) -> u8 {
        self.code_or(exit::FAILED)
    }

    /// Returns the exit code, or `default` if the error has no specific one.
    pub(super) fn code_or(&self, default: u8) -> u8 {
        match self {
            Self::Ended { code, .. } => *code,
            Self::Killed { signal, .. } => exit::by_signal(*signal),
            Self::Usage(_) => exit::USAGE,
            // The API server rejected a user-supplied value.
            Self::Server {
                source: kube::Error::Api(status),
                ..
            } if status.code == 422 => exit::USAGE,
            _ => default,
        }
    }

    /// Clears the message of a timed-out or superseded request if `quiet` is set. The exit code is
    /// enough, and `cron` mails any output of a job.
    pub(super) fn unless_quiet(mut self, quiet: bool) -> Self {
        if let Self::Ended { code, message } = &mut self
            && quiet
            && matches!(*code, exit::TIMEOUT | exit::SUPERSEDED)
        {
            message.clear();
        }
        self
    }

    /// Returns `true` if the API server responded with 403 Forbidden.
    pub(super) fn is_forbidden(&self) -> bool {
        matches!(self, Self::Server { source, .. } if api_error::is_forbidden(source))
    }

    /// Returns `true` if the request failed because the server does not serve the kind of `api`.
    pub(super) async fn is_unserved(&self, api: &Api<DynamicObject>) -> bool {
        let Self::Server { source, .. } = self else {
            return false;
        };
        apiserver::is_unserved(&api.clone().into_client(), api.resource_url(), source).await
    }
}

/// Creates an error with a specific exit code.
pub(super) fn with_exit_code(code: u8, message: impl Into<String>) -> CliError {
    CliError::Ended {
        code,
        message: message.into(),
    }
}

pub(super) fn render_error(error: impl std::fmt::Display) -> CliError {
    CliError::Render(error.to_string())
}

pub(super) fn failed(what: impl Into<String>, source: kube::Error) -> CliError {
    CliError::Server {
        what: what.into(),
        source,
    }
}

//! Errors from building, starting or operating a test control plane.

use std::path::PathBuf;
use std::process::ExitStatus;

use crate::component::Component;

/// A failure of the test environment, never of the code under test.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// No source of control plane binaries is available.
    #[error(
        "no control plane: allow the download with curl and tar, install micromamba or Go 1.27 or newer, or point \
         KUBEBUILDER_ASSETS at a directory with etcd, kube-apiserver and kubectl"
    )]
    NoAssets,
    /// The pinned version cannot be built, and `KUBEBUILDER_ASSETS` does not provide it.
    #[error(
        "no control plane of the pinned version: install Go 1.27 or newer (it is then built once, which takes minutes), or point \
         KUBEBUILDER_ASSETS at a directory with etcd and kube-apiserver {wanted}{}",
        found.as_ref().map(|it| format!("; it has {it}")).unwrap_or_default()
    )]
    NotPinned {
        /// The version that the tests need.
        wanted: String,
        /// The version in `KUBEBUILDER_ASSETS`.
        found: Option<String>,
    },
    /// A tool is missing, and neither micromamba nor Go could install it.
    #[error("{0} is missing: fix any error above, or install micromamba, or Go 1.27 or newer")]
    NoTool(String),
    /// A requested binary is missing from the prebuilt binaries.
    #[error(
        "{program} is not among the programs in {}: install Go 1.27 or newer, so that the whole control plane is built, or \
         start without it", directory.display()
    )]
    NotInAssets {
        /// The program that is missing.
        program: String,
        /// The directory that was searched.
        directory: PathBuf,
    },
    /// `go build`, `go install` or `micromamba create` failed.
    #[error("building {what} failed ({status}), the last lines of {} are:\n{tail}", log.display())]
    Build {
        /// The build target.
        what: String,
        /// The build tool's exit status.
        status: ExitStatus,
        /// The path of the build log.
        log: PathBuf,
        /// The last lines of the build log.
        tail: String,
    },
    /// A file or process operation failed.
    #[error("cannot {what}: {source}")]
    Io {
        /// The attempted operation, including the path.
        what: String,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// A certificate or key could not be generated.
    #[error("cannot generate a certificate or key for the test control plane: {0}")]
    Pki(#[from] rcgen::Error),
    /// A kubeconfig could not be written or used.
    #[error("cannot create a kubeconfig for {user}: {reason}")]
    Kubeconfig {
        /// The kubeconfig's user.
        user: String,
        /// The cause.
        reason: String,
    },
    /// No free port was found.
    #[error("no free port between {first} and {last} on 127.0.0.1")]
    NoPort {
        /// Start of the range that was searched.
        first: u16,
        /// End of the range that was searched.
        last: u16,
    },
    /// A component exited unexpectedly.
    #[error("{component} exited unexpectedly ({status}), the last lines of {} are:\n{tail}", log.display())]
    Died {
        /// The component.
        component: Component,
        /// The exit status.
        status: ExitStatus,
        /// The path of the log.
        log: PathBuf,
        /// The last lines of the log.
        tail: String,
    },
    /// A wait timed out.
    #[error("timed out after {seconds} s waiting for {what}; check the logs in {}", directory.display())]
    Deadline {
        /// The awaited condition.
        what: String,
        /// The timeout, in seconds.
        seconds: u64,
        /// The log directory.
        directory: PathBuf,
    },
    /// This control plane was started without the component.
    #[error("this control plane was started without {0}")]
    NotStarted(Component),
    /// A request to the API server failed.
    #[error("cannot {what}: {source}")]
    Request {
        /// The attempted operation.
        what: String,
        /// The client's error.
        #[source]
        source: Box<kube::Error>,
    },
    /// The history could not be read from etcd.
    #[error(transparent)]
    History(#[from] crate::history::Error),
    /// `sluice ui` printed something other than a link.
    #[error("sluice ui failed to start: expected a link, but it printed {0:?}")]
    NoPage(String),
    /// A background task exited without a result.
    #[error("{0} exited without a result")]
    Task(&'static str),
}

/// The result of a test environment operation.
pub type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    /// Returns a function that wraps an I/O error with the operation that failed.
    pub fn io(what: impl Into<String>) -> impl FnOnce(std::io::Error) -> Self {
        let what = what.into();
        move |source| Self::Io { what, source }
    }

    /// Creates an error from the operation that failed and the cause.
    pub fn because(what: impl Into<String>, reason: impl ToString) -> Self {
        Self::io(what)(std::io::Error::other(reason.to_string()))
    }

    /// Returns a function that wraps a client error with the request that failed.
    pub fn request(what: impl Into<String>) -> impl FnOnce(kube::Error) -> Self {
        let what = what.into();
        move |source| Self::Request {
            what,
            source: Box::new(source),
        }
    }
}

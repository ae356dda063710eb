//! Kubeconfig and credential errors.

use sluice_api::text::truncated_list;
use std::error::Error;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use super::login::LOGIN_FAILED;

/// Maximum number of context names listed in an error.
const LISTED_NAMES_MAX: usize = 10;

/// An error loading a kubeconfig.
///
/// ```no_run
/// # async fn example() {
/// use sluice::client::{ConnectError, configuration};
///
/// if let Err(ConnectError::Kubeconfig(why)) = configuration().await {
///     eprintln!("correct the kubeconfig: {why}");
/// }
/// # }
/// ```
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KubeconfigError {
    /// A file cannot be read.
    #[error("failed to read kubeconfig {}: {source}", .path.display())]
    Unreadable {
        /// The path of the file.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// A file is not a valid kubeconfig.
    #[error("kubeconfig {} is invalid: {why}", .path.display())]
    Damaged {
        /// The path of the file.
        path: PathBuf,
        /// A description of the problem.
        why: String,
    },
    /// None of the files in `KUBECONFIG` exist.
    #[error("none of the files in KUBECONFIG exist ({0}); correct or unset the variable")]
    Missing(String),
    /// No context is selected.
    #[error(
        "the kubeconfig has no current context; set one with `kubectl config use-context NAME`{}", list_contexts(.known)
    )]
    NoContext {
        /// The available contexts.
        known: Vec<String>,
    },
    /// The requested context does not exist.
    #[error("context {name} is not in the kubeconfig{}", list_contexts(.known))]
    UnknownContext {
        /// The requested context.
        name: String,
        /// The available contexts.
        known: Vec<String>,
    },
    /// The context, its cluster or its user is invalid.
    #[error("invalid kubeconfig context {context}: {why}")]
    Unusable {
        /// The name of the context.
        context: String,
        /// A description of the problem.
        why: String,
    },
}

fn list_contexts(known: &[String]) -> String {
    if known.is_empty() {
        "; no contexts are defined".to_owned()
    } else {
        format!(
            "; available contexts: {}",
            truncated_list(known, LISTED_NAMES_MAX)
        )
    }
}

/// An error obtaining credentials.
///
/// ```no_run
/// # async fn example() {
/// use sluice::client::{Client, ConnectError};
///
/// if let Err(ConnectError::Credentials(why)) = Client::try_default().await {
///     eprintln!("log in again: {why}");
/// }
/// # }
/// ```
#[derive(Clone, Debug, thiserror::Error)]
#[error("{LOGIN_FAILED}: {0}")]
pub struct CredentialsError(Arc<dyn Error + Send + Sync>);

impl CredentialsError {
    pub(crate) fn new(reason: impl Error + Send + Sync + 'static) -> Self {
        Self(Arc::new(reason))
    }
}

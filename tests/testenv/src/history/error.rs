//! Errors from recording a history.

/// A failure to read etcd, never a violation.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The connection to etcd failed or was lost.
    #[error("cannot read the history from etcd at {url}: {reason}")]
    Connection {
        /// etcd's client URL.
        url: String,
        /// The cause.
        reason: String,
    },
    /// etcd rejected or cancelled the watch.
    #[error("etcd cancelled the watch from revision 1: {0}")]
    Refused(String),
    /// Old revisions were compacted.
    #[error(
        "etcd has compacted the revisions before {compacted}: start the API server with --etcd-compaction-interval=0"
    )]
    Compacted {
        /// The oldest remaining revision.
        compacted: i64,
    },
    /// etcd's response does not match its API.
    #[error("cannot parse etcd's response: {0}")]
    Answer(String),
    /// An object is not stored as JSON.
    #[error(
        "the value of {key} at revision {revision} is not JSON: start the API server with \
         --storage-media-type=application/json"
    )]
    NotJson {
        /// Its key in etcd.
        key: String,
        /// The revision that wrote it.
        revision: i64,
    },
    /// Reading the history took too long.
    #[error("etcd did not deliver its history within {seconds} s")]
    Deadline {
        /// The timeout, in seconds.
        seconds: u64,
    },
}

//! Determines which worker of a family this process is.
//!
//! The name comes from the first of these that is set: the caller's argument, `SLUICE_WORKER`,
//! `WORKER_ID`, and the pod label `sluice.dev/worker` in the downward API file. There is
//! deliberately no default, because two workers with the same default name would share slots that
//! are meant to be per worker.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::client::Client;
use crate::data::{AcquireError, Keys};
use crate::rate::RateLimit;
use crate::request::Request;
use sluice_api::{names, worker};

/// Path of the pod's labels file, unless overridden by `SLUICE_POD_LABELS`.
const LABELS_FILE: &str = "/etc/podinfo/labels";
/// Maximum number of bytes to read from the labels file.
const LABELS_BYTES_MAX: u64 = 262_144;
/// Environment variables that name the worker, in order of precedence.
const VARIABLES: [&str; 2] = ["SLUICE_WORKER", "WORKER_ID"];

/// The error returned by [`Client::worker`] if the worker name is missing or invalid.
///
/// # Examples
///
/// ```
/// let client = sluice::client::Client::embedded([("db", 2)])?;
/// let unknown = client.worker("not a valid name").unwrap_err();
/// println!("{unknown}");
/// # Ok::<(), sluice::client::EmbeddedError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct WorkerUnknown(String);

impl From<WorkerUnknown> for AcquireError {
    fn from(error: WorkerUnknown) -> Self {
        Self::Invalid(error.to_string())
    }
}

/// A client for the limits of one worker in a family, created by [`Client::worker`].
///
/// For the worker `worker-1`, `concurrency("db")` requests a slot of `db:worker-1`.
///
/// # Examples
///
/// ```
/// use sluice::client::{Client, Limits};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let client = Client::embedded(Limits::new().family("db", 1))?;
/// let worker = client.worker("worker-1")?;
/// let slots = worker.concurrency("db").acquire().await?;
/// assert_eq!(slots.tokens()[0].key, "db:worker-1");
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Worker {
    client: Client,
    name: String,
    /// The last segment of the worker's keys.
    segment: String,
}

impl Client {
    /// Returns a handle that acquires slots as one worker of a family.
    ///
    /// The worker name is the first of these that is set:
    ///
    /// 1. the `name` argument
    /// 2. the `SLUICE_WORKER` environment variable
    /// 3. the `WORKER_ID` environment variable
    /// 4. the pod label `sluice.dev/worker`, mounted through the downward API at
    ///    `/etc/podinfo/labels`
    ///
    /// # Errors
    ///
    /// Fails if none is set, or if the name is neither a valid label value nor a key segment.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let client = sluice::client::Client::embedded(sluice::client::Limits::new().family("db", 1))?;
    /// let slots = client.worker("worker-1")?.concurrency("db").acquire().await?;     // a slot of db:worker-1
    /// # Ok(())
    /// # }
    /// ```
    pub fn worker<'a>(&self, name: impl Into<Option<&'a str>>) -> Result<Worker, WorkerUnknown> {
        Worker::find(self.clone(), name.into())
    }
}

impl Worker {
    /// Resolves the worker name.
    pub(crate) fn find(client: Client, name: Option<&str>) -> Result<Self, WorkerUnknown> {
        let variable = |name: &str| std::env::var(name).ok();
        let file =
            variable("SLUICE_POD_LABELS").map_or_else(|| PathBuf::from(LABELS_FILE), PathBuf::from);
        let name = worker_name(name, variable, &file)?;
        let segment = worker::segment(&name).unwrap_or_default().into_owned();
        Ok(Self {
            client,
            name,
            segment,
        })
    }

    /// Returns the name of the worker.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Like [`Client::request`], but the keys passed to [`Request::slots`] name families.
    pub fn request(&self) -> Request {
        self.client.request().worker(&self.segment)
    }

    /// Like [`Client::concurrency`], but the keys name families.
    pub fn concurrency(&self, keys: impl Keys) -> Request {
        self.client.concurrency(keys).worker(&self.segment)
    }

    /// Like [`Client::rate_limit`], but the keys name families.
    pub fn rate_limit(&self, keys: impl Keys) -> RateLimit {
        self.client.rate_limit(keys).worker(&self.segment)
    }

    /// Like [`Client::spent`], but the keys name families.
    pub fn spent(&self, keys: impl Keys, slots: i64) {
        self.client.spent(self.own_keys(keys), slots);
    }

    /// Like [`Client::back_off`], but the keys name families. Other workers are not suspended.
    pub fn back_off(&self, keys: impl Keys, time: Duration) {
        self.client.back_off(self.own_keys(keys), time);
    }

    fn own_keys(&self, families: impl Keys) -> Vec<String> {
        families
            .keys()
            .into_iter()
            .map(|family| self.client.key(&family, Some(&self.segment)))
            .collect()
    }
}

fn worker_name(
    argument: Option<&str>,
    variable: impl Fn(&str) -> Option<String>,
    labels: &Path,
) -> Result<String, WorkerUnknown> {
    let is_set = |text: &str| !text.is_empty();
    if let Some(name) = argument.filter(|name| is_set(name)) {
        return validate("the argument", name);
    }
    for name in VARIABLES {
        if let Some(value) = variable(name).filter(|value| is_set(value)) {
            return validate(name, &value);
        }
    }
    match label(labels).filter(|value| is_set(value)) {
        Some(value) => validate(&labels.display().to_string(), &value),
        None => Err(WorkerUnknown(format!(
            "cannot determine the worker name: pass a name, set SLUICE_WORKER or WORKER_ID, or \
             mount the pod's labels at {} and set the label {}",
            labels.display(),
            names::WORKER
        ))),
    }
}

/// Validates a worker name, which must be a label value or a key segment.
fn validate(origin: &str, name: &str) -> Result<String, WorkerUnknown> {
    match worker::segment(name) {
        Ok(_) => Ok(name.to_owned()),
        Err(why) => Err(WorkerUnknown(format!(
            "invalid worker name {} from {origin}: {why}",
            sluice_api::key::quoted(name)
        ))),
    }
}

/// Reads the worker name from a downward API file, which has one `key="value"` label per line.
fn label(file: &Path) -> Option<String> {
    use std::io::Read as _;

    let mut text = String::new();
    let mut opened = std::fs::File::open(file).ok()?.take(LABELS_BYTES_MAX);
    opened.read_to_string(&mut text).ok()?;

    let value = text
        .lines()
        .find_map(|line| line.strip_prefix(names::WORKER)?.strip_prefix('='))?;
    // Label values cannot contain quotes.
    Some(value.trim().trim_matches('"').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nowhere() -> PathBuf {
        PathBuf::from("/nonexistent/labels")
    }

    #[test]
    fn worker_name_prefers_argument_then_variables_then_label() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("labels");
        std::fs::write(
            &file,
            "app=\"web\"\nsluice.dev/worker-group=\"g\"\nsluice.dev/worker=\"w4\"\n",
        )
        .unwrap();
        let both = |name: &str| match name {
            "SLUICE_WORKER" => Some("w2".to_owned()),
            "WORKER_ID" => Some("w3".to_owned()),
            _ => None,
        };
        let second = |name: &str| (name == "WORKER_ID").then(|| "w3".to_owned());
        let empty = |_: &str| Some(String::new());
        assert_eq!(worker_name(Some("w1"), both, &file).unwrap(), "w1");
        assert_eq!(worker_name(None, both, &file).unwrap(), "w2");
        assert_eq!(worker_name(None, second, &file).unwrap(), "w3");
        assert_eq!(worker_name(Some(""), empty, &file).unwrap(), "w4");
    }

    #[test]
    fn worker_without_a_name_is_an_error() {
        let error = worker_name(None, |_| None, &nowhere()).unwrap_err();
        assert!(error.to_string().contains("SLUICE_WORKER"), "{error}");
        let error = worker_name(Some("a:100"), |_| None, &nowhere()).unwrap_err();
        assert!(error.to_string().contains("\"a:100\""), "{error}");
    }
}

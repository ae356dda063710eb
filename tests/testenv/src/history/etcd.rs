//! A read-only etcd client that watches from a given revision up to the current one, through the
//! JSON gateway on the client port.
//!
//! Over plain HTTP, the gateway's response stream never indicates that it has caught up. etcd
//! reports that only in response to a progress request on the watch stream itself, so the watch
//! uses a WebSocket. Versions before 3.4.25 and 3.5.8 may respond too early. There the client
//! watches all keys, so that every revision has an event, and waits for the last one.
//!
//! `tests/testenv/tests/history.rs` tests this module against a real control plane.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use futures::{SinkExt as _, StreamExt as _};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::{Message, Utf8Bytes};
use tokio_tungstenite::{MaybeTlsStream, WebSocketStream};

use super::error::Error;
use crate::http_client;

/// The timeout for reading a whole history, in seconds.
const DEADLINE_SECONDS: u64 = 120;
/// The interval between progress requests. etcd responds to them only once it has delivered every event.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(20);
/// The largest message, in bytes. A message may have a thousand versions of a status with a thousand leases.
const MESSAGE_MAX: usize = 1 << 30;

/// One write.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Write {
    pub(super) revision: i64,
    pub(super) key: String,
    /// The new value; `None`: the key was deleted.
    pub(super) value: Option<Vec<u8>>,
}

/// All writes to some key ranges, up to and including a revision.
pub(super) struct Writes {
    pub(super) writes: Vec<Write>,
    pub(super) revision: i64,
}

/// Reads all writes to keys with one of these prefixes, from revision `from` to at least the current revision.
pub(super) async fn read(url: &str, prefixes: &[String], from: i64) -> Result<Writes, Error> {
    let deadline = Duration::from_secs(DEADLINE_SECONDS);
    tokio::time::timeout(deadline, watch(url, prefixes, from))
        .await
        .map_err(|_| Error::Deadline {
            seconds: DEADLINE_SECONDS,
        })?
}

type Socket = WebSocketStream<MaybeTlsStream<TcpStream>>;

/// Opens a watch stream.
async fn connect(url: &str) -> Result<Socket, Error> {
    let address = url.trim_end_matches('/').replacen("http", "ws", 1);
    let config = WebSocketConfig::default()
        .max_message_size(Some(MESSAGE_MAX))
        .max_frame_size(Some(MESSAGE_MAX));
    let address = format!("{address}/v3/watch");
    let connected = tokio_tungstenite::connect_async_with_config(address, Some(config), true).await;
    Ok(connected.map_err(|error| failed(url, error))?.0)
}

fn failed(url: &str, reason: impl ToString) -> Error {
    Error::Connection {
        url: url.to_owned(),
        reason: reason.to_string(),
    }
}

async fn send(socket: &mut Socket, url: &str, request: &Value) -> Result<(), Error> {
    let sent = socket.send(Message::text(request.to_string())).await;
    sent.map_err(|error| failed(url, error))
}

/// Returns the stream's next text message.
async fn next(socket: &mut Socket, url: &str) -> Result<Utf8Bytes, Error> {
    loop {
        match socket.next().await {
            Some(Ok(Message::Text(text))) => return Ok(text),
            Some(Ok(_)) => {}
            Some(Err(error)) => return Err(failed(url, error)),
            None => return Err(failed(url, "it closed the connection")),
        }
    }
}

async fn watch(url: &str, prefixes: &[String], from: i64) -> Result<Writes, Error> {
    let mut socket = connect(url).await?;
    let (everything, is_early) = (["/".to_owned()], reports_progress_early(url).await?);
    let watched = if is_early { &everything } else { prefixes };
    for prefix in watched {
        send(&mut socket, url, &create_request(prefix, from)).await?;
    }
    let mut progress = Progress::new(watched.len());
    let mut progress_timer = tokio::time::interval(PROGRESS_INTERVAL);
    let revision = loop {
        let complete_at = if is_early {
            progress
                .has_received_target(from)
                .then_some(progress.target)
        } else {
            progress.complete_at
        };
        if let Some(revision) = complete_at {
            break revision;
        }
        tokio::select! {
            text = next(&mut socket, url) => progress.take(text?.as_bytes())?,
            _ = progress_timer.tick(), if progress.all_created() => {
                send(&mut socket, url, &json!({"progress_request": {}})).await?;
            }
        }
    };
    let mut writes = progress.writes;
    let is_wanted = |key: &str| prefixes.iter().any(|prefix| key.starts_with(prefix));
    writes.retain(|write| write.revision <= revision && is_wanted(&write.key));
    Ok(Writes { writes, revision })
}

/// Posts a request to the gateway, and returns the response body.
async fn post(url: &str, path: &str, body: &Value) -> Result<String, Error> {
    let address = url.trim_start_matches("http://").trim_end_matches('/');
    let address = address.parse().map_err(|error| failed(url, error))?;
    let request = http::Request::post(path).body(body.to_string());
    let request = request.map_err(|error| failed(url, error))?;
    let response = http_client::send(address, request, Duration::from_secs(DEADLINE_SECONDS)).await;
    Ok(response.map_err(|error| failed(url, error))?.into_body())
}

/// Returns whether this version of etcd may respond to a progress request before it has delivered all events.
async fn reports_progress_early(url: &str) -> Result<bool, Error> {
    let response = post(url, "/v3/maintenance/status", &json!({})).await?;
    let status: Value = serde_json::from_str(&response)
        .map_err(|error| Error::Answer(format!("{error} in the status")))?;
    let parts = status["version"].as_str().unwrap_or_default().split('.');
    let version: Vec<u32> = parts.map_while(|part| part.parse().ok()).collect();
    Ok(matches!(version[..], [3, 4, 0..25] | [3, 5, 0..8]))
}

fn create_request(prefix: &str, from: i64) -> Value {
    json!({"create_request": {
        "key": BASE64.encode(prefix),
        "range_end": BASE64.encode(end_of(prefix)),
        "start_revision": from.to_string(),
        // The gateway of etcd 3.4 rejects messages over 4 MiB.
        "fragment": true,
    }})
}

/// The first key after all keys that begin with the prefix.
fn end_of(prefix: &str) -> Vec<u8> {
    let mut end = prefix.as_bytes().to_vec();
    if let Some(last) = end.last_mut() {
        *last = last.saturating_add(1);
    }
    end
}

/// The events that the stream has delivered so far.
struct Progress {
    awaited: usize,
    created: usize,
    /// The revision at which the last watch was created. Everything up to this revision has to be delivered.
    target: i64,
    writes: Vec<Write>,
    complete_at: Option<i64>,
}

impl Progress {
    fn new(awaited: usize) -> Self {
        Self {
            awaited,
            created: 0,
            target: 0,
            writes: Vec::new(),
            complete_at: None,
        }
    }

    fn all_created(&self) -> bool {
        self.created == self.awaited
    }

    /// Returns whether a watch of all keys from revision `from` has delivered the target revision.
    fn has_received_target(&self, from: i64) -> bool {
        let received = self.writes.last().map_or(from - 1, |it| it.revision);
        self.all_created() && received >= self.target
    }

    /// Handles one message from the stream.
    fn take(&mut self, message: &[u8]) -> Result<(), Error> {
        let message: StreamMessage = serde_json::from_slice(message)
            .map_err(|error| Error::Answer(format!("{error} in a message of the watch")))?;
        if let Some(error) = message.error {
            return Err(Error::Refused(error.to_string()));
        }
        let Some(response) = message.result else {
            return Err(Error::Answer(
                "a message has neither result nor error".into(),
            ));
        };
        let revision = number(&response.header.revision)?;
        if response.canceled {
            return Err(match number(&response.compact_revision)? {
                0 => Error::Refused(response.cancel_reason),
                compacted => Error::Compacted { compacted },
            });
        }
        if response.created {
            self.created += 1;
            self.target = self.target.max(revision);
        } else if response.events.is_empty() {
            // This is the response to a progress request. etcd sends it after all events up to this revision, on all watches.
            if self.all_created() && revision >= self.target {
                self.complete_at = Some(revision);
            }
        }
        for event in response.events {
            self.writes.push(event.read()?);
        }
        Ok(())
    }
}

#[derive(Deserialize)]
struct StreamMessage {
    result: Option<WatchResponse>,
    error: Option<Value>,
}

#[derive(Deserialize)]
#[serde(default)]
#[derive(Default)]
struct WatchResponse {
    header: Header,
    created: bool,
    canceled: bool,
    cancel_reason: String,
    compact_revision: String,
    events: Vec<Event>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct Header {
    revision: String,
}

#[derive(Deserialize)]
struct Event {
    /// Omitted for a PUT.
    #[serde(default, rename = "type")]
    kind: String,
    kv: KeyValue,
}

#[derive(Deserialize)]
struct KeyValue {
    key: String,
    mod_revision: String,
    #[serde(default)]
    value: String,
}

impl Event {
    fn read(self) -> Result<Write, Error> {
        let key = String::from_utf8(bytes(&self.kv.key)?)
            .map_err(|error| Error::Answer(format!("a key is not UTF-8: {error}")))?;
        let deleted = self.kind == "DELETE";
        let value = if deleted {
            None
        } else {
            Some(bytes(&self.kv.value)?)
        };
        Ok(Write {
            revision: number(&self.kv.mod_revision)?,
            key,
            value,
        })
    }
}

fn bytes(text: &str) -> Result<Vec<u8>, Error> {
    BASE64
        .decode(text)
        .map_err(|error| Error::Answer(format!("base64: {error}")))
}

/// Parses an int64, which the gateway encodes as a string and omits when it is 0.
fn number(text: &str) -> Result<i64, Error> {
    if text.is_empty() {
        return Ok(0);
    }
    text.parse()
        .map_err(|_| Error::Answer(format!("invalid number {text:?}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(progress: &mut Progress, message: Value) -> Result<(), Error> {
        progress.take(message.to_string().as_bytes())
    }

    #[test]
    fn stream_completes_only_on_progress_response() {
        let mut progress = Progress::new(2);
        let created = |revision: &str| json!({"result": {"header": {"revision": revision}, "watch_id": "1", "created": true}});
        message(&mut progress, created("7")).unwrap();
        assert!(!progress.all_created());
        message(&mut progress, created("9")).unwrap();
        let put = json!({"kv": {"key": BASE64.encode("/a"), "mod_revision": "9", "value": BASE64.encode("{}")}});
        let delete =
            json!({"type": "DELETE", "kv": {"key": BASE64.encode("/a"), "mod_revision": "10"}});
        let events = json!({"result": {"header": {"revision": "10"}, "events": [put, delete]}});
        message(&mut progress, events).unwrap();
        message(
            &mut progress,
            json!({"result": {"header": {"revision": "8"}}}),
        )
        .unwrap();
        assert_eq!(progress.complete_at, None);
        message(
            &mut progress,
            json!({"result": {"header": {"revision": "10"}}}),
        )
        .unwrap();
        assert_eq!(progress.complete_at, Some(10));
        let write = |revision, value: Option<&str>| Write {
            revision,
            key: "/a".into(),
            value: value.map(|it| it.as_bytes().to_vec()),
        };
        assert_eq!(progress.writes, [write(9, Some("{}")), write(10, None)]);
    }

    #[test]
    fn early_progress_response_is_ignored() {
        let mut progress = Progress::new(1);
        (progress.created, progress.target, progress.complete_at) = (1, 9, Some(9));
        assert!(!progress.has_received_target(4));
        assert!(progress.has_received_target(10));
        progress.writes.push(Write {
            revision: 9,
            key: "/pods/ns/a".into(),
            value: None,
        });
        assert!(progress.has_received_target(4));
        progress.target = 10;
        assert!(!progress.has_received_target(4));
    }

    #[test]
    fn compaction_is_an_error() {
        let cancelled = json!({"result": {"canceled": true, "compact_revision": "100"}});
        let error = message(&mut Progress::new(1), cancelled).unwrap_err();
        assert!(
            matches!(error, Error::Compacted { compacted: 100 }),
            "{error}"
        );
    }

    #[test]
    fn gateway_error_is_reported() {
        let rejected = json!({"error": {"code": 3, "message": "no such thing"}});
        let error = message(&mut Progress::new(1), rejected).unwrap_err();
        assert!(error.to_string().contains("no such thing"), "{error}");
    }

    #[test]
    fn prefix_range_ends_before_next_prefix() {
        assert_eq!(end_of("/pods/"), b"/pods0");
    }
}

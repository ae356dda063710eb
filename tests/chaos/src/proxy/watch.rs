//! Fault injection for watch streams. Each line is one event, which is forwarded, delayed, dropped
//! or interrupted.

use std::sync::Arc;
use std::time::Duration;

use futures::stream;
use http::Response;
use http::header::{CONTENT_TYPE, HeaderValue};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Bytes, Frame};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};

use super::fault::{Fault, WatchFault};
use super::state::{LinkState, State};
use super::unary::rejection;
use super::upstream::{BufferedRequest, read_body};
use super::{Body, Cut, body, reset};
use crate::fault_log::FaultKind;

/// Maximum number of chunks buffered for a slow client.
const CHUNKS_MAX: usize = 64;
/// The event that forces a watcher to relist.
const GONE: &[u8] = br#"{"type":"ERROR","object":{"kind":"Status","apiVersion":"v1","metadata":{},"status":"Failure","message":"chaos: too old resource version","reason":"Expired","code":410}}
"#;

type Chunk = std::io::Result<Frame<Bytes>>;

/// Opens a watch.
pub(super) async fn forward(
    state: &Arc<State>,
    sent: BufferedRequest,
) -> Result<Response<Body>, Cut> {
    // Subscribe before the check, so that a concurrent `heal` is not missed.
    let healed = state.healed.subscribe();
    if state.take_relist(sent.path()) {
        let mut response = Response::new(body(GONE));
        let json = HeaderValue::from_static("application/json");
        response.headers_mut().insert(CONTENT_TYPE, json);
        return Ok(response);
    }
    match state.draw(false) {
        Some(Fault::Reject(code)) => {
            state.record(FaultKind::Rejected(code), &sent.describe());
            return rejection(code);
        }
        Some(Fault::DropBefore) => {
            state.record(FaultKind::DroppedBefore, &sent.describe());
            return Err(Cut);
        }
        // The other faults apply only to unary requests.
        _ => {}
    }
    let response = state.upstream.open(&sent).await?;
    if !response.status().is_success() {
        return Ok(read_body(response).await?.map(body));
    }
    let (head, events) = response.into_parts();
    let (sender, receiver) = mpsc::channel(CHUNKS_MAX);
    let pump = Pump {
        state: Arc::clone(state),
        path: sent.path().to_owned(),
        request: sent.describe(),
        sender,
        unread: Vec::new(),
        drops_next: false,
    };
    tokio::spawn(pump.run(events, healed));
    let chunks = stream::unfold(receiver, async |mut receiver| {
        receiver.recv().await.map(|chunk| (chunk, receiver))
    });
    let events = StreamBody::new(chunks).boxed_unsync();
    Ok(Response::from_parts(head, events))
}

/// The watch has ended.
struct Closed;

struct Pump {
    state: Arc<State>,
    path: String,
    request: String,
    sender: mpsc::Sender<Chunk>,
    /// The start of an incomplete line.
    unread: Vec<u8>,
    /// Whether to drop the next event.
    drops_next: bool,
}

impl Pump {
    async fn run(mut self, mut events: kube::client::Body, mut healed: watch::Receiver<u64>) {
        let mut generation = self.state.generation.subscribe();
        let mut link = self.state.link.subscribe();
        let (mut at, mut fault) = self.draw();
        loop {
            let is_open = *link.borrow() == LinkState::Open;
            let result = tokio::select! {
                biased;
                _ = generation.changed() => self.interrupt().await,
                () = self.sender.closed() => Err(Closed),
                _ = link.changed() => {
                    let now = *link.borrow_and_update();
                    self.on_link_change(now).await
                }
                _ = healed.changed() => self.on_heal().await,
                () = sleep_until(at), if self.state.is_faulty() => {
                    let result = self.inject(fault).await;
                    (at, fault) = self.draw();
                    result
                }
                chunk = events.frame(), if is_open => match chunk {
                    Some(Ok(frame)) => self.pass(frame).await,
                    Some(Err(_)) => self.interrupt().await,
                    None => Err(Closed),
                },
            };
            if result.is_err() {
                return;
            }
        }
    }

    fn draw(&self) -> (Instant, WatchFault) {
        let (delay, fault) = self.state.draw_watch();
        (Instant::now() + delay, fault)
    }

    async fn on_link_change(&self, link: LinkState) -> Result<(), Closed> {
        if link != LinkState::Open {
            self.state.record(FaultKind::CutOff, &self.request);
        }
        match link {
            LinkState::Open | LinkState::Silent => Ok(()),
            LinkState::Cut => self.interrupt().await,
        }
    }

    /// Handles the end of the faults. A watcher that missed an event is forced to relist.
    async fn on_heal(&mut self) -> Result<(), Closed> {
        self.relist_if_due().await?;
        self.drops_next = false;
        Ok(())
    }

    async fn inject(&mut self, fault: WatchFault) -> Result<(), Closed> {
        let record = |kind| self.state.record(kind, &self.request);
        match fault {
            WatchFault::End => {
                record(FaultKind::WatchEnded);
                Err(Closed)
            }
            WatchFault::Break => {
                record(FaultKind::WatchBroken);
                // Send the part of the next event that has arrived, or else a fabricated prefix.
                let part = if self.unread.is_empty() {
                    b"{\"type\":\"MOD".to_vec()
                } else {
                    std::mem::take(&mut self.unread)
                };
                self.send(part).await?;
                self.interrupt().await
            }
            WatchFault::Pause(time) => {
                record(FaultKind::WatchPaused);
                self.pause(time).await
            }
            WatchFault::DropEvent => {
                self.drops_next = true;
                Ok(())
            }
            WatchFault::Gone => {
                record(FaultKind::WatchGone);
                self.send(GONE.into()).await?;
                Err(Closed)
            }
        }
    }

    async fn pause(&self, time: Duration) -> Result<(), Closed> {
        let mut generation = self.state.generation.subscribe();
        let mut healed = self.state.healed.subscribe();
        tokio::select! {
            biased;
            _ = generation.changed() => self.interrupt().await,
            () = self.sender.closed() => Err(Closed),
            // `run` sees this change too.
            _ = healed.changed() => self.relist_if_due().await,
            () = tokio::time::sleep(time) => Ok(()),
        }
    }

    async fn relist_if_due(&self) -> Result<(), Closed> {
        if self.state.take_relist(&self.path) {
            self.send(GONE.into()).await?;
            return Err(Closed);
        }
        Ok(())
    }

    /// Forwards complete lines, except for an event that must be dropped.
    async fn pass(&mut self, frame: Frame<Bytes>) -> Result<(), Closed> {
        let Ok(data) = frame.into_data() else {
            return Ok(());
        };
        self.unread.extend_from_slice(&data);
        let Some(end) = self.unread.iter().rposition(|byte| *byte == b'\n') else {
            return Ok(());
        };
        let rest = self.unread.split_off(end.saturating_add(1));
        let mut lines = std::mem::replace(&mut self.unread, rest);
        if self.drops_next && self.state.is_faulty() {
            lines = self.drop_one_event(lines);
        }
        if lines.is_empty() {
            Ok(())
        } else {
            self.send(lines).await
        }
    }

    fn drop_one_event(&mut self, lines: Vec<u8>) -> Vec<u8> {
        let mut kept = Vec::with_capacity(lines.len());
        for line in lines.split_inclusive(|byte| *byte == b'\n') {
            if self.drops_next && is_object_event(line) {
                self.drops_next = false;
                self.state.record_missed_event(&self.path);
                let event = String::from_utf8_lossy(line);
                let detail = format!("{} {} {event:.60}", self.request, name(line));
                self.state
                    .record(FaultKind::WatchEventDropped, detail.trim_end());
            } else {
                kept.extend_from_slice(line);
            }
        }
        kept
    }

    async fn send(&self, bytes: Vec<u8>) -> Result<(), Closed> {
        let chunk = Ok(Frame::data(Bytes::from(bytes)));
        self.sender.send(chunk).await.map_err(|_| Closed)
    }

    async fn interrupt(&self) -> Result<(), Closed> {
        let _ = self.sender.send(Err(reset())).await;
        Err(Closed)
    }
}

fn is_object_event(line: &[u8]) -> bool {
    let begins = |kind: &str| line.starts_with(format!("{{\"type\":\"{kind}\"").as_bytes());
    ["ADDED", "MODIFIED", "DELETED"].into_iter().any(begins)
}

/// The name and version of the object, for the log.
fn name(line: &[u8]) -> String {
    let event: serde_json::Value = serde_json::from_slice(line).unwrap_or_default();
    let text = |pointer: &str| {
        let value = event.pointer(pointer).and_then(serde_json::Value::as_str);
        value.unwrap_or("?").to_owned()
    };
    format!(
        "{}@{}",
        text("/object/metadata/name"),
        text("/object/metadata/resourceVersion")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bookmarks_and_errors_are_never_dropped() {
        assert!(is_object_event(br#"{"type":"ADDED","object":{}}"#));
        assert!(!is_object_event(br#"{"type":"BOOKMARK","object":{}}"#));
        assert!(!is_object_event(GONE));
        let event = br#"{"type":"ADDED","object":{"metadata":{"name":"p","resourceVersion":"7"}}}"#;
        assert_eq!(name(event), "p@7");
    }
}

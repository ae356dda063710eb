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
use super::state::{Line, State};
use super::unary::refusal;
use super::upstream::{Sent, whole};
use super::{Body, Cut, body, reset};
use crate::tally::Deed;

/// The most chunks that wait for a slow client.
const CHUNKS_MAX: usize = 64;
/// The event that tells a watcher to list again.
const GONE: &[u8] = br#"{"type":"ERROR","object":{"kind":"Status","apiVersion":"v1","metadata":{},"status":"Failure","message":"chaos: too old resource version","reason":"Expired","code":410}}
"#;

type Chunk = std::io::Result<Frame<Bytes>>;

/// Opens a watch.
pub(super) async fn answer(state: &Arc<State>, sent: Sent) -> Result<Response<Body>, Cut> {
    // This comes before the check, so that a `heal` in between is noticed.
    let healed = state.healed.subscribe();
    if state.owes_listing(sent.path()) {
        let mut response = Response::new(body(GONE));
        let json = HeaderValue::from_static("application/json");
        response.headers_mut().insert(CONTENT_TYPE, json);
        return Ok(response);
    }
    match state.draw(false) {
        Some(Fault::Answer(code)) => {
            state.did(Deed::Answered(code), &sent.line());
            return refusal(code);
        }
        Some(Fault::DropBefore) => {
            state.did(Deed::DroppedBefore, &sent.line());
            return Err(Cut);
        }
        // The other faults are for requests with a single answer.
        _ => {}
    }
    let response = state.upstream.open(&sent).await?;
    if !response.status().is_success() {
        return Ok(whole(response).await?.map(body));
    }
    let (head, events) = response.into_parts();
    let (sender, receiver) = mpsc::channel(CHUNKS_MAX);
    let pump = Pump {
        state: Arc::clone(state),
        path: sent.path().to_owned(),
        line: sent.line(),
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
struct Over;

struct Pump {
    state: Arc<State>,
    path: String,
    line: String,
    sender: mpsc::Sender<Chunk>,
    /// The beginning of a line that is not complete yet.
    unread: Vec<u8>,
    /// The next event is left out.
    drops_next: bool,
}

impl Pump {
    async fn run(mut self, mut events: kube::client::Body, mut healed: watch::Receiver<u64>) {
        let mut era = self.state.era.subscribe();
        let mut line = self.state.line.subscribe();
        let (mut at, mut fault) = self.draw();
        loop {
            let is_open = *line.borrow() == Line::Open;
            let result = tokio::select! {
                biased;
                _ = era.changed() => self.breaks().await,
                () = self.sender.closed() => Err(Over),
                _ = line.changed() => {
                    let now = *line.borrow_and_update();
                    self.line_is(now).await
                }
                _ = healed.changed() => self.pays().await,
                () = sleep_until(at), if self.state.hurts() => {
                    let result = self.suffer(fault).await;
                    (at, fault) = self.draw();
                    result
                }
                chunk = events.frame(), if is_open => match chunk {
                    Some(Ok(frame)) => self.pass(frame).await,
                    Some(Err(_)) => self.breaks().await,
                    None => Err(Over),
                },
            };
            if result.is_err() {
                return;
            }
        }
    }

    fn draw(&self) -> (Instant, WatchFault) {
        let (peace, fault) = self.state.draw_watch();
        (Instant::now() + peace, fault)
    }

    async fn line_is(&self, line: Line) -> Result<(), Over> {
        if line != Line::Open {
            self.state.did(Deed::CutOff, &self.line);
        }
        match line {
            Line::Open | Line::Silent => Ok(()),
            Line::Cut => self.breaks().await,
        }
    }

    /// The faults have stopped. A watcher that missed an event is told to list again.
    async fn pays(&mut self) -> Result<(), Over> {
        self.owes().await?;
        self.drops_next = false;
        Ok(())
    }

    async fn suffer(&mut self, fault: WatchFault) -> Result<(), Over> {
        let did = |deed| self.state.did(deed, &self.line);
        match fault {
            WatchFault::End => {
                did(Deed::WatchEnded);
                Err(Over)
            }
            WatchFault::Break => {
                did(Deed::WatchBroken);
                // Sends the part of the next event that has arrived, or else a made-up beginning.
                let part = if self.unread.is_empty() {
                    b"{\"type\":\"MOD".to_vec()
                } else {
                    std::mem::take(&mut self.unread)
                };
                self.send(part).await?;
                self.breaks().await
            }
            WatchFault::Pause(time) => {
                did(Deed::WatchPaused);
                self.pause(time).await
            }
            WatchFault::DropEvent => {
                self.drops_next = true;
                Ok(())
            }
            WatchFault::Gone => {
                did(Deed::WatchGone);
                self.send(GONE.into()).await?;
                Err(Over)
            }
        }
    }

    async fn pause(&self, time: Duration) -> Result<(), Over> {
        let mut era = self.state.era.subscribe();
        let mut healed = self.state.healed.subscribe();
        tokio::select! {
            biased;
            _ = era.changed() => self.breaks().await,
            () = self.sender.closed() => Err(Over),
            // `run` sees this change too.
            _ = healed.changed() => self.owes().await,
            () = tokio::time::sleep(time) => Ok(()),
        }
    }

    async fn owes(&self) -> Result<(), Over> {
        if self.state.owes_listing(&self.path) {
            self.send(GONE.into()).await?;
            return Err(Over);
        }
        Ok(())
    }

    /// Passes on complete lines, except for an event that is to be left out.
    async fn pass(&mut self, frame: Frame<Bytes>) -> Result<(), Over> {
        let Ok(data) = frame.into_data() else {
            return Ok(());
        };
        self.unread.extend_from_slice(&data);
        let Some(end) = self.unread.iter().rposition(|byte| *byte == b'\n') else {
            return Ok(());
        };
        let rest = self.unread.split_off(end.saturating_add(1));
        let mut lines = std::mem::replace(&mut self.unread, rest);
        if self.drops_next && self.state.hurts() {
            lines = self.without_one(lines);
        }
        if lines.is_empty() {
            Ok(())
        } else {
            self.send(lines).await
        }
    }

    fn without_one(&mut self, lines: Vec<u8>) -> Vec<u8> {
        let mut kept = Vec::with_capacity(lines.len());
        for line in lines.split_inclusive(|byte| *byte == b'\n') {
            if self.drops_next && is_about_an_object(line) {
                self.drops_next = false;
                self.state.deceived(&self.path);
                let event = String::from_utf8_lossy(line);
                let detail = format!("{} {} {event:.60}", self.line, name(line));
                self.state.did(Deed::WatchEventDropped, detail.trim_end());
            } else {
                kept.extend_from_slice(line);
            }
        }
        kept
    }

    async fn send(&self, bytes: Vec<u8>) -> Result<(), Over> {
        let chunk = Ok(Frame::data(Bytes::from(bytes)));
        self.sender.send(chunk).await.map_err(|_| Over)
    }

    async fn breaks(&self) -> Result<(), Over> {
        let _ = self.sender.send(Err(reset())).await;
        Err(Over)
    }
}

fn is_about_an_object(line: &[u8]) -> bool {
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
    fn bookmarks_and_errors_are_never_left_out() {
        assert!(is_about_an_object(br#"{"type":"ADDED","object":{}}"#));
        assert!(!is_about_an_object(br#"{"type":"BOOKMARK","object":{}}"#));
        assert!(!is_about_an_object(GONE));
        let event = br#"{"type":"ADDED","object":{"metadata":{"name":"p","resourceVersion":"7"}}}"#;
        assert_eq!(name(event), "p@7");
    }
}

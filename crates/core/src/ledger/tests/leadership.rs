//! Tests for leadership: followers, possibly deposed leaders, implausible epochs, and aborts that
//! need live reads.

use std::sync::Arc;

use crate::testing::helpers::follower;
use crate::testing::server::Server;
use crate::testing::server::limit;
use crate::testing::{limit_spec, pod};
use crate::*;

fn now(tick: u64) -> Now {
    Now {
        tick: Tick(tick),
        server: Micros(1_000_000_000_000 + tick * 1_000),
    }
}

/// Returns a status written by `leader` in `epoch`.
fn written(epoch: u64, leader: &str) -> LimitState {
    LimitState {
        epoch: Epoch(epoch),
        leader: Some(leader.into()),
        ..LimitState::default()
    }
}

/// Creates a fenced one-slot limit `gpu`, written by another leader in the first term.
fn fenced(server: &mut Server) -> LimitObject {
    let mut object = server.create_limit(limit("gpu"), limit_spec(1));
    let status = LimitState {
        fenced: true,
        batch: Some("earlier-1".into()),
        ..written(1, "before")
    };
    object.status = Parsed::Read(status.into());
    server.put_limit(object)
}

fn effects(ledger: &mut Ledger) -> Vec<Effect> {
    std::iter::from_fn(|| ledger.poll_effect()).collect()
}

fn observe(ledger: &mut Ledger, tick: u64, object: &LimitObject) {
    ledger.handle(now(tick), Command::LimitSeen(Box::new(object.clone())));
}

fn statuses(effects: &[Effect]) -> Vec<&StatusWrite> {
    let written = effects.iter().filter_map(|effect| match effect {
        Effect::WriteStatus(write) => Some(write.as_ref()),
        _ => None,
    });
    written.collect()
}

/// Returns a follower that has observed `gpu` and pod `a`, which is waiting for it.
fn primed_follower(server: &mut Server) -> Ledger {
    let object = fenced(server);
    let mut ledger = follower();
    observe(&mut ledger, 1, &object);
    ledger.handle(now(1), Command::RequestSeen(Box::new(pod("a", "gpu"))));
    ledger
}

/// Like [`primed_follower`], but the ledger is the leader in epoch 2.
fn leader(server: &mut Server) -> Ledger {
    let mut ledger = primed_follower(server);
    ledger.handle(now(1), Command::Lead { epoch: Epoch(2) });
    ledger
}

#[test]
fn follower_observes_without_emitting_effects() {
    let mut ledger = primed_follower(&mut Server::default());
    ledger.handle(now(9_000), Command::Tick);
    assert_eq!(effects(&mut ledger), []);
    assert_eq!(ledger.poll_deadline(), None);
    assert_eq!(
        ledger.epoch_needed(),
        Epoch(2),
        "above the other leader's epoch"
    );
    ledger.handle(now(9_001), Command::Lead { epoch: Epoch(2) });
    let emitted = effects(&mut ledger);
    let written = statuses(&emitted);
    assert_eq!(
        written.len(),
        1,
        "the leader grants immediately: {emitted:?}"
    );
    assert_eq!(written[0].status.leases.len(), 1);
    let term = (written[0].status.epoch, written[0].status.leader.clone());
    assert_eq!(term, (Epoch(2), Some("p".into())));
}

#[test]
fn follower_forgets_deleted_requests() {
    let mut server = Server::default();
    let object = fenced(&mut server);
    let mut ledger = follower();
    observe(&mut ledger, 1, &object);
    for index in 0..100 {
        let mut view = pod(&format!("a{index}"), "gpu");
        ledger.handle(now(index + 1), Command::RequestSeen(Box::new(view.clone())));
        view.version = Version(2);
        ledger.handle(now(index + 1), Command::RequestVanished(Box::new(view)));
        effects(&mut ledger);
    }
    assert_eq!(ledger.requests_len(), 0);
    // A request stays in memory while a status names it or our finalizer has yet to be removed.
    let mut held = pod("held", "gpu");
    held.gates.ours = None;
    held.finalizer = true;
    held.progress.phase = PodPhase::Terminal;
    held.progress.containers = Containers::AllTerminated;
    held.node = Some("n".into());
    ledger.handle(now(200), Command::RequestSeen(Box::new(held)));
    effects(&mut ledger);
    assert_eq!(ledger.requests_len(), 1);
}

#[test]
fn later_term_stops_the_leader_until_its_epoch_is_raised() {
    let mut server = Server::default();
    let mut ledger = leader(&mut server);
    let other = server.create_limit(limit("db"), limit_spec(1));
    for (epoch, writer, stops) in [
        (2, "p", false),
        (2, "q", true),
        (7, "q", true),
        (9, "p", true),
    ] {
        let mut rival = ledger.clone();
        let mut observed = other.clone();
        observed.version = Version(1_000);
        observed.status = Parsed::Read(written(epoch, writer).into());
        observe(&mut rival, 2, &observed);
        assert_eq!(rival.leads(), !stops, "epoch {epoch} of {writer}");
        let emitted = effects(&mut rival);
        assert_eq!(
            emitted.is_empty(),
            stops,
            "epoch {epoch} of {writer}: {emitted:?}"
        );
        if stops {
            let needed = rival.epoch_needed();
            assert_eq!(needed, Epoch(epoch + u64::from(writer != "p")));
            rival.handle(now(3), Command::Lead { epoch: needed });
            let emitted = effects(&mut rival);
            assert!(
                statuses(&emitted)
                    .iter()
                    .all(|it| it.status.epoch == needed)
            );
            assert!(!emitted.is_empty(), "the leader resumes");
        }
    }
    assert!(!effects(&mut ledger).is_empty());
}

#[test]
fn implausible_epoch_quarantines_only_its_limit() {
    let mut server = Server::default();
    let mut ledger = leader(&mut server);
    let mut implausible = server.create_limit(limit("db"), limit_spec(1));
    implausible.status = Parsed::Read(written(bounds::EPOCH_AHEAD_MAX * 2, "q").into());
    observe(&mut ledger, 2, &implausible);
    ledger.handle(now(2), Command::RequestSeen(Box::new(pod("b", "db"))));
    assert!(ledger.leads());
    let emitted = effects(&mut ledger);
    let written: Vec<_> = statuses(&emitted)
        .iter()
        .map(|it| it.limit.clone())
        .collect();
    assert_eq!(written, [limit("gpu")]);
    let reported = emitted.iter().any(|effect| {
        matches!(effect, Effect::Event(event) if event.reason == "Quarantined" && event.note.contains("status.epoch"))
    });
    assert!(reported, "{emitted:?}");
}

/// Returns a leader that has observed the lease of `a` and then an edit of `a`, so it must abort
/// the grant.
fn edited(server: &mut Server) -> (Ledger, LimitObject, RequestView) {
    let mut ledger = leader(server);
    let emitted = effects(&mut ledger);
    let write = emitted
        .iter()
        .find(|it| matches!(it, Effect::WriteStatus(_)));
    let written = server.execute(write.unwrap()).unwrap();
    ledger.handle(now(2), written);
    // The patch that opens the gate is in flight. The server will reject it because of the
    // concurrent edit.
    effects(&mut ledger);
    let mut view = pod("a", "gpu=2");
    view.version = Version(5_000);
    ledger.handle(now(3), Command::RequestSeen(Box::new(view.clone())));
    (ledger, server.limits[&limit("gpu")].clone(), view)
}

fn raises(effects: &[Effect]) -> usize {
    let raise = |effect: &&Effect| matches!(effect, Effect::Patch(patch) if matches!(patch.action, RequestAction::RaiseAttempt { .. }));
    effects.iter().filter(raise).count()
}

#[test]
fn abort_needs_live_reads_of_the_request_and_its_limits() {
    let mut server = Server::default();
    let (mut ledger, object, view) = edited(&mut server);
    let emitted = effects(&mut ledger);
    assert_eq!(raises(&emitted), 0, "{emitted:?}");
    assert!(
        emitted.contains(&Effect::ReadLimit(limit("gpu"))),
        "{emitted:?}"
    );
    let read = |effect: &Effect| matches!(effect, Effect::ReadRequest { .. });
    assert!(emitted.iter().any(read), "{emitted:?}");
    let found = Found::Present(Box::new(view.clone()));
    let uid = view.uid.clone();
    ledger.handle(now(4), Command::RequestRead { uid, found });
    assert_eq!(
        raises(&effects(&mut ledger)),
        0,
        "the limit has not been read yet"
    );
    let found = Found::Present(Box::new(object));
    let limit = limit("gpu");
    ledger.handle(now(5), Command::LimitRead { limit, found });
    assert_eq!(raises(&effects(&mut ledger)), 1);
}

#[test]
fn abort_is_not_sent_after_reading_a_successor() {
    let mut server = Server::default();
    let (mut ledger, mut object, view) = edited(&mut server);
    effects(&mut ledger);
    let found = Found::Present(Box::new(view.clone()));
    let uid = view.uid.clone();
    ledger.handle(now(4), Command::RequestRead { uid, found });
    object.version = Version(6_000);
    if let Parsed::Read(status) = &mut object.status {
        let status = Arc::make_mut(status);
        status.epoch = Epoch(3);
        status.leader = Some("q".into());
    }
    let found = Found::Present(Box::new(object));
    let limit = limit("gpu");
    ledger.handle(now(5), Command::LimitRead { limit, found });
    assert_eq!(effects(&mut ledger), [], "the leader may be deposed");
    ledger.handle(now(90_000), Command::Tick);
    assert_eq!(effects(&mut ledger), []);
}

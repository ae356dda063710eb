//! Tests that an old version of a finished request has no visible effect.
//!
//! A response or a list can overtake the watch, which then delivers versions of a request that the
//! ledger has forgotten.

use super::event_renewal::{MINUTE, run};
use crate::testing::harness::Harness;
use crate::testing::helpers::{SUSPENDED, create, harness, holders, state, terminate};
use crate::testing::{claim, pod};
use crate::*;

#[derive(Clone, Copy, Debug)]
enum Ending {
    Completed,
    TimedOut,
    Superseded,
    DeletedWhileWaiting,
}

fn request(kind: HolderKind, name: &str, slots: &str) -> RequestView {
    let mut view = match kind {
        HolderKind::Pod | HolderKind::Job => pod(name, slots),
        HolderKind::Claim => claim(name, slots),
    };
    view.job = (kind == HolderKind::Job).then_some(SUSPENDED);
    let wants = view.parsed.as_mut().unwrap();
    wants.timeout = Some(Span::seconds(30));
    wants.fail_on_timeout = true;
    wants.only_latest = Some("deploy".into());
    view
}

/// Returns a cluster in which a request has finished and was deleted.
fn finished(kind: HolderKind, ending: Ending) -> (Harness, Uid) {
    let mut harness = harness(&[("free", 1), ("full", 0)]);
    let slots = match ending {
        Ending::Completed => "free",
        Ending::TimedOut | Ending::Superseded | Ending::DeletedWhileWaiting => "full",
    };
    let uid = create(&mut harness, request(kind, "old", slots));
    run(&mut harness, 5);

    match ending {
        Ending::Completed => terminate(&mut harness, &uid),
        Ending::TimedOut => {}
        Ending::Superseded => {
            create(&mut harness, request(kind, "new", slots));
        }
        Ending::DeletedWhileWaiting => {
            harness.server.delete_pod(&uid);
        }
    }
    run(&mut harness, MINUTE);
    harness.server.delete_pod(&uid);
    run(&mut harness, 2 * MINUTE);
    assert_eq!(state(&harness, &uid), None, "{kind:?}, {ending:?}");
    (harness, uid)
}

fn watch_events(harness: &Harness, uid: &Uid) -> Vec<Command> {
    let is_about_request = |command: &Command| match command {
        Command::RequestSeen(view) | Command::RequestVanished(view) => view.uid == *uid,
        _ => false,
    };
    let log = harness.server.log.iter();
    log.filter_map(|entry| entry.change.watch_event())
        .filter(is_about_request)
        .collect()
}

#[test]
fn lagging_watch_causes_no_event_and_leaves_nothing() {
    use Ending::*;
    for kind in [HolderKind::Pod, HolderKind::Claim, HolderKind::Job] {
        for ending in [Completed, TimedOut, Superseded, DeletedWhileWaiting] {
            let (harness, uid) = finished(kind, ending);
            let events = watch_events(&harness, &uid);
            assert!(events.len() >= 2, "{kind:?}, {ending:?}");

            for first in 0..events.len() {
                let (mut harness, _) = finished(kind, ending);
                for event in &events[first..] {
                    let ledger = &mut harness.controllers[0].ledger;
                    ledger.handle(ledger.context.now, event.clone());
                    harness.advance_ms(1);
                    harness.drain();
                }

                let case = format!("{kind:?}, {ending:?}, from version {first}");
                assert_eq!(run(&mut harness, 2 * MINUTE), [], "{case}");
                assert_eq!(state(&harness, &uid), None, "{case}");
                assert!(holders(&harness, "free").is_empty(), "{case}");
            }
        }
    }
}

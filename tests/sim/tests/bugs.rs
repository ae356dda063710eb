//! Checks that every seeded bug is caught by the test that `tests/sim/bugs.txt` lists for it.
//!
//! Only the listed seeds and runs are used, so the result is deterministic. A code change can alter
//! a seed's behaviour, so each bug has either a directed run or several seeds, of which one must
//! catch it. To find more seeds, run `cargo run -p sluice-sim -- bugs --search 20`.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Mutex;

use sluice_sim::bugs::catch::as_listed;
use sluice_sim::bugs::list::{Check, Entry, entries};
use sluice_sim::{bugs, directed, scenarios, thread_pool};

fn threads() -> usize {
    std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
}

#[test]
fn every_directed_run_passes_without_a_bug() {
    let failures = Mutex::new(Vec::new());
    thread_pool::each(threads(), directed::ALL, |(name, order)| {
        if let Err(violation) = directed::run(*order, None) {
            failures.lock().unwrap().push((*name, violation));
        }
    });
    let failures = failures.into_inner().unwrap();
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn every_story_passes_without_a_bug() {
    let failures = Mutex::new(Vec::new());
    let stories = scenarios::all();
    assert!(stories.len() >= 15, "only {} stories", stories.len());
    thread_pool::each(threads(), &stories, |story| {
        if let Err(violation) = scenarios::run(story, None) {
            failures.lock().unwrap().push(violation);
        }
    });
    let failures = failures.into_inner().unwrap();
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn every_seeded_bug_is_caught() {
    let entries = entries().unwrap();
    let survivors = Mutex::new(Vec::new());
    thread_pool::each(threads(), &entries, |Entry { name, check, .. }| {
        if let Some(bug) = bugs::named(name)
            && as_listed(bug, check).is_none()
        {
            survivors.lock().unwrap().push(name.clone());
        }
    });
    let survivors = survivors.into_inner().unwrap();
    assert!(survivors.is_empty(), "survive: {survivors:?}");
}

#[test]
fn the_list_has_every_bug_once() {
    let entries = entries().unwrap();
    let listed: BTreeSet<&str> = entries.iter().map(|entry| entry.name.as_str()).collect();
    assert_eq!(listed.len(), entries.len(), "one is there twice");
    let unlisted: Vec<_> = bugs::all().filter(|it| !listed.contains(it.name)).collect();
    assert!(unlisted.is_empty(), "{unlisted:?}");
}

/// The text of all Rust files below a folder.
fn sources(folder: &Path, text: &mut String) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            sources(&path, text);
        } else if path.extension().is_some_and(|it| it == "rs") {
            text.push_str(&std::fs::read_to_string(&path).unwrap());
        }
    }
}

#[test]
fn every_bug_of_the_core_has_a_directed_test() {
    let mut text = String::new();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    sources(&root.join("crates/core/src"), &mut text);
    for Entry { name, check, .. } in entries().unwrap() {
        match check {
            _ if bugs::named(&name).is_some() => {}
            Check::Order(order) => {
                let is_there =
                    directed::named(&order).is_some() || scenarios::named(&order).is_some();
                assert!(is_there, "{name}: there is no run {order}");
            }
            Check::Test(test) if test.ends_with(".txt") => {
                let story = root.join("tests/scenarios").join(&test);
                assert!(story.exists(), "{name}: there is no story {test}");
            }
            Check::Test(test) => {
                let function = format!("fn {test}()");
                assert!(text.contains(&function), "{name}: there is no test {test}");
            }
            Check::Seeds(_) => panic!("{name}: no transport has this bug, so no seed catches it"),
        }
    }
}

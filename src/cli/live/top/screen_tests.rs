//! Tests for rendering and key handling, on an in-memory terminal.

use ratatui::Terminal;
use ratatui::backend::TestBackend;
use serde_json::json;

use super::*;
use crate::cli::fixtures;
use crate::cli::live::live_snapshot::LiveSnapshot;
use crate::cli::live::views::view;
use crate::cli::output::format::Time;
use crate::cli::query::report::holds;

fn snapshot() -> LiveSnapshot {
    let limits = [
        fixtures::limit("gpu", json!({"slots": 4}), &[("a", 2), ("b", 2)]),
        fixtures::limit("db", json!({"slots": 3, "mode": "Paused"}), &[("c", 1)]),
        fixtures::lock("door", json!({}), &[("a", "Exclusive")]),
    ];
    let slots = |text: &str| json!({"sluice.dev/slots": text});
    let pods = [
        fixtures::waiting("first", 1, slots("gpu")),
        fixtures::waiting("second", 2, slots("gpu")),
    ];
    fixtures::live_snapshot(&limits, &pods)
}

/// Presses a key, and then updates the screen as `sluice top` does.
fn press(screen: &mut Screen, snapshot: &LiveSnapshot, key: KeyCode) -> KeyAction {
    let action = screen.press(key.into());
    let current = view(snapshot, screen.route(), screen.namespace());
    screen.set_view(current, snapshot.cluster.now, snapshot.warnings(None), &[]);
    action
}

fn render(screen: &Screen) -> Vec<String> {
    render_at(screen, 100)
}

fn render_at(screen: &Screen, columns: u16) -> Vec<String> {
    let mut terminal = Terminal::new(TestBackend::new(columns, 8)).unwrap();
    terminal.draw(|frame| screen.draw(frame)).unwrap();
    let buffer = terminal.backend().buffer();
    let width = usize::from(buffer.area.width);
    let line = |cells: &[ratatui::buffer::Cell]| {
        let text: String = cells.iter().map(ratatui::buffer::Cell::symbol).collect();
        text.trim_end().to_owned()
    };
    buffer.content.chunks(width).map(line).collect()
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

#[test]
fn limits_with_a_queue_come_first() {
    let snapshot = snapshot();
    let mut screen = Screen::new(Some("team".to_owned()));
    assert_eq!(render(&screen)[0], "loading…");
    press(&mut screen, &snapshot, KeyCode::Null);
    let lines = render(&screen);
    assert_eq!(
        lines[0],
        "namespace team: 3 limits and locks, 2 waiting  2026-11-21T10:10:00Z"
    );
    let full = "████████";
    assert_eq!(
        words(&lines[2]),
        ["team", "gpu", full, "4", "4", "2", "9m", "Full"]
    );
    let third = "███░░░░░";
    assert_eq!(
        words(&lines[3]),
        ["team", "db", third, "1", "3", "0", "Paused"]
    );
    assert_eq!(words(&lines[4])[..3], ["team", "lock/door", full]);
}

#[test]
fn enter_drills_down_and_escape_goes_back() {
    let snapshot = snapshot();
    let mut screen = Screen::new(None);
    press(&mut screen, &snapshot, KeyCode::Null);
    press(&mut screen, &snapshot, KeyCode::Enter);
    let lines = render(&screen);
    assert!(
        lines[0].starts_with("limit team/gpu: 4 in use of 4, 2 waiting"),
        "{lines:#?}"
    );
    assert_eq!(words(&lines[2])[..3], ["holds", "team", "a"]);
    assert_eq!(words(&lines[4])[..3], ["1", "team", "first"]);
    for _ in 0..9 {
        press(&mut screen, &snapshot, KeyCode::Down);
    }
    press(&mut screen, &snapshot, KeyCode::Enter);
    let lines = render(&screen);
    assert_eq!(lines[0], "Pod team/second has been waiting for 8m");
    assert_eq!(lines[1], "WaitingForSlots");
    for _ in 0..2 {
        assert_eq!(
            press(&mut screen, &snapshot, KeyCode::Esc),
            KeyAction::Refresh
        );
    }
    assert!(render(&screen)[0].starts_with("all namespaces"));
    assert_eq!(press(&mut screen, &snapshot, KeyCode::Esc), KeyAction::Quit);
}

#[test]
fn title_summarises_a_lock_or_a_drained_limit() {
    for (object, expected) in [
        (
            fixtures::lock("door", json!({}), &[("a", "Exclusive")]),
            "lock team/door: held by 1, 0 waiting",
        ),
        (
            fixtures::lock("door", json!({}), &[]),
            "lock team/door: free, 0 waiting",
        ),
        (
            fixtures::limit("gpu", json!({"slots": 0}), &[]),
            "limit team/gpu: 0 in use of 0, 0 waiting, Drained",
        ),
    ] {
        let snapshot = fixtures::live_snapshot(&[object], &[]);
        let mut screen = Screen::new(None);
        press(&mut screen, &snapshot, KeyCode::Null);
        press(&mut screen, &snapshot, KeyCode::Enter);
        let title = &render(&screen)[0];
        assert!(title.starts_with(expected), "{title}");
    }
}

#[test]
fn search_results_update_while_typing() {
    let snapshot = snapshot();
    let mut screen = Screen::new(None);
    press(&mut screen, &snapshot, KeyCode::Null);
    press(&mut screen, &snapshot, KeyCode::Char('/'));
    // The query contains `q`, which would quit outside search mode.
    for letter in "seqx".chars() {
        press(&mut screen, &snapshot, KeyCode::Char(letter));
    }
    assert!(render(&screen)[0].ends_with("0 found"));
    for _ in 0..2 {
        press(&mut screen, &snapshot, KeyCode::Backspace);
    }
    let lines = render(&screen);
    assert!(lines[0].ends_with("1 found"), "{lines:#?}");
    assert!(lines[2].contains("pod second"), "{lines:#?}");
    assert_eq!(lines[7], "search: se_");
    press(&mut screen, &snapshot, KeyCode::Enter);
    press(&mut screen, &snapshot, KeyCode::Enter);
    assert!(render(&screen)[0].starts_with("Pod team/second"));
    let interrupt = KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL);
    assert_eq!(screen.press(interrupt), KeyAction::Quit);
}

#[test]
fn named_limit_shows_holder_names_and_escaped_pause_reasons() {
    let spec = json!({"slots": 2, "slotNames": ["amber", "birch"], "pausedNames": {"birch": "disk\nfull"}});
    let staging = fixtures::named_limit("staging", spec, &[("a", &["amber"])]);
    let snapshot = fixtures::live_snapshot(&[staging], &[]);
    let mut screen = Screen::new(None);
    press(&mut screen, &snapshot, KeyCode::Null);
    assert!(render(&screen)[2].ends_with("1 name paused"));
    press(&mut screen, &snapshot, KeyCode::Enter);
    let lines = render(&screen);
    assert_eq!(
        lines[1..3],
        ["names: amber, birch", r"paused: birch (disk\nfull)"]
    );
    assert_eq!(
        words(&lines[4]),
        ["holds", "team", "a", "1", "(amber)", "10m"]
    );
}

#[test]
fn narrow_screen_truncates_bars_and_messages_before_names() {
    let name = "render-licences-arnold-in-europe-a";
    let paused = fixtures::limit(name, json!({"slots": 3, "mode": "Paused"}), &[]);
    let pod = "frames-of-the-third-episode-x7k2p";
    let waiting = fixtures::waiting(pod, 1, json!({"sluice.dev/slots": name}));
    let snapshot = fixtures::live_snapshot(&[paused], &[waiting]);
    let mut screen = Screen::new(None);
    press(&mut screen, &snapshot, KeyCode::Null);
    let lines = render_at(&screen, 80);
    let pause = format!("limit team/{name} is paused, and blocks 1 request");
    assert!(lines[1].starts_with(&pause), "{lines:#?}");
    assert_eq!(
        words(&lines[3]),
        ["team", name, "0", "3", "1", "9m", "Paused"]
    );
    press(&mut screen, &snapshot, KeyCode::Enter);
    let lines = render_at(&screen, 80);
    assert!(lines[1].starts_with("this limit is paused"), "{lines:#?}");

    // A request that is too large has a message in its row.
    let small = fixtures::limit(name, json!({"slots": 3}), &[]);
    let large = fixtures::waiting(pod, 1, json!({"sluice.dev/slots": format!("{name}=9")}));
    press(
        &mut screen,
        &fixtures::live_snapshot(&[small], &[large]),
        KeyCode::Null,
    );
    let row = &render_at(&screen, 80)[2];
    assert!(row.contains(pod) && row.ends_with('…'), "{row}");
}

#[test]
fn hold_shows_user_reason_and_end_time() {
    let hold = fixtures::hold("h", "14:10:00");
    let snapshot = fixtures::live_snapshot(&[fixtures::held_limit("h")], &[hold]);
    let mut screen = Screen::new(None);
    press(&mut screen, &snapshot, KeyCode::Null);
    press(&mut screen, &snapshot, KeyCode::Enter);
    let now = snapshot.cluster.now;
    let end = holds::end_cell(Some(Time(Micros(now.0 + 4 * 3_600_000_000))), now);
    let lines = render_at(&screen, 80);
    assert!(lines[1].ends_with("UNTIL"), "{lines:#?}");
    assert_eq!(
        words(&lines[2]).join(" "),
        format!("holds team claim/h ana: demo 1 10m {end}")
    );
    press(&mut screen, &snapshot, KeyCode::Enter);
    let summary = format!("held by ana until {end} (\"demo\")");
    assert!(render(&screen).contains(&summary), "{:#?}", render(&screen));
}

#[test]
fn shortened_list_of_problems_ends_with_the_number_omitted() {
    for (problems, after_third) in [
        (3, "NAMESPACE"),
        (4, "and 1 more; run `sluice check`"),
        (6, "and 3 more; run `sluice check`"),
        (250, "and at least 197 more; run `sluice check`"),
    ] {
        let lost = |index| {
            let request = json!({"sluice.dev/slots": format!("missing-{index}")});
            fixtures::waiting(&format!("pod-{index}"), 1, request)
        };
        let snapshot = fixtures::live_snapshot(&[], &Vec::from_iter((0..problems).map(lost)));
        let mut screen = Screen::new(None);
        press(&mut screen, &snapshot, KeyCode::Null);

        let lines = render_at(&screen, 60);
        assert!(lines[3].starts_with("pod team/pod-"), "{lines:#?}");
        assert!(lines[3].ends_with('…'), "{lines:#?}");
        assert!(lines[4].starts_with(after_third), "{lines:#?}");
    }
}

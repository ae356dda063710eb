//! Tests of the slot name grammar. `tests/it/crds` checks that the API server agrees with it.

use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::limit::ConcurrencyLimitSpec;

fn names(text: &str) -> Vec<String> {
    text.parse::<SlotNames>().unwrap().names().to_vec()
}

#[test]
fn lists_and_ranges_are_parsed() {
    assert_eq!(
        names("amber, birch ,GPU-0_a.b"),
        ["amber", "birch", "GPU-0_a.b"]
    );
    assert_eq!(names("8..11"), ["8", "9", "10", "11"]);
    assert_eq!(names("0..0"), ["0"]);
    let largest: SlotNames = "1..1000".parse().unwrap();
    assert_eq!(
        (largest.count(), largest.entries()),
        (1000, &["1..1000".to_owned()][..])
    );
}

#[test]
fn errors_name_the_entry() {
    let too_many = (0..1001).map(|number| number.to_string());
    let too_many = too_many.collect::<Vec<_>>().join(",");
    for (text, expected) in [
        (" ", "the list of slot names is empty"),
        ("a,b,", r#"invalid slot name """#),
        ("a,old birch", r#"invalid slot name "old birch""#),
        ("a,\u{1b}[31m", r#"invalid slot name "\u{1b}[31m""#),
        ("a,b,a", r#"slot name "a" is listed twice"#),
        ("3..2", r#"range "3..2" is reversed"#),
        ("0..1000", r#"range "0..1000" has 1001 names"#),
        (
            "0..999999999",
            r#"range "0..999999999" has 1000000000 names"#,
        ),
        ("0..1000000000", r#"invalid range "0..1000000000""#),
        ("01..03", r#"invalid range "01..03""#),
        ("+1..3", r#"invalid range "+1..3""#),
        ("a,0..3", r#"range "0..3" must be the only entry"#),
        (&too_many, "1001 slot names are too many"),
    ] {
        let message = text.parse::<SlotNames>().unwrap_err().to_string();
        assert!(message.starts_with(expected), "{text}: {message}");
    }
}

#[test]
fn names_are_checked_against_the_rest_of_the_spec() {
    let too_many: BTreeMap<_, _> = (0..1001).map(|name| (name.to_string(), "")).collect();
    let error = |mut spec: Value| {
        spec["slotNames"] = json!(["0..1"]);
        let spec: ConcurrencyLimitSpec = serde_json::from_value(spec).unwrap();
        spec.checked_names().unwrap_err().to_string()
    };
    for (spec, expected) in [
        (
            json!({"slots": 3}),
            "3 slots need 3 names, but the limit has 2",
        ),
        (
            json!({"perWorker": {"overrides": {"a": 2, "big": 3}}}),
            r#"the 3 slots of worker "big""#,
        ),
        (
            json!({"decay": {"slots": 1}}),
            "a rate limit cannot have slot names",
        ),
        (json!({"mode": "Disabled"}), "cannot be disabled"),
        (
            json!({"pausedNames": {"w:0": ""}}),
            r#"invalid paused name "w:0""#,
        ),
        (
            json!({"pausedNames": {"0": "é".repeat(201)}}),
            r#"the reason for pausing "0" is too long"#,
        ),
        (
            json!({"pausedNames": too_many}),
            "1001 paused names are too many",
        ),
    ] {
        let message = error(spec);
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn constructor_gives_each_name_a_slot() {
    assert_eq!(ConcurrencyLimitSpec::with_names(["a", "b"]).slots, 2);
    let range = ConcurrencyLimitSpec::with_names(["0..7"]);
    assert_eq!(
        (range.slots, range.slot_names),
        (8, vec!["0..7".to_owned()])
    );
    assert!(
        ConcurrencyLimitSpec::with_names(["7..0"])
            .checked_names()
            .is_err()
    );
}

#[test]
fn annotations_and_variables_use_the_first_segment() {
    for key in ["test-db.eu", "test-db.eu:worker-1", "team/test-db.eu:a:b"] {
        assert_eq!(annotation_key(key), "sluice.dev/slot-names.test-db.eu");
        assert_eq!(variable_name(key), "SLUICE_SLOT_NAMES_TEST_DB_EU");
    }
    let longest = format!("{}:worker-1", "a".repeat(MAX_FIRST_SEGMENT_LENGTH));
    assert_eq!(check_key(&longest), Ok(()));
    assert_eq!(annotation_key(&longest).len(), "sluice.dev/".len() + 63);
    assert!(check_key(&format!("a{longest}")).is_err());
}

#[test]
fn segments_that_map_to_one_variable_are_concatenated() {
    let (first, second) = (names("x"), names("y"));
    let grants = [("ns", "a.b", &second[..]), ("ns", "a-b", &first[..])];
    let expected = [("SLUICE_SLOT_NAMES_A_B".to_owned(), vec!["x", "y"])];
    assert_eq!(group_names(grants, variable_name), expected.into());
}

#[test]
fn only_consecutive_numbers_are_compacted() {
    assert_eq!(compact(["9", "10", "11"]), ["9..11"]);
    for list in [
        &["0"][..],
        &["1", "0"],
        &["0", "2"],
        &["0", "x", "2"],
        &["00", "01"],
    ] {
        assert_eq!(compact(list), list);
    }
}

proptest! {
    #[test]
    fn parsed_names_are_valid_and_survive_compaction(text in "[0-2a.,_ ]{0,8}") {
        if let Ok(parsed) = text.parse::<SlotNames>() {
            prop_assert_eq!(check_list(parsed.names()), Ok(()));
            let again = SlotNames::parse(&compact(parsed.names())).unwrap();
            prop_assert_eq!(again.names(), parsed.names());
        }
    }
}

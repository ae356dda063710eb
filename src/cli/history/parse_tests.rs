//! Tests that records survive the formats of log systems, and that nothing else becomes a record.

use jiff::tz::TimeZone;
use serde_json::{Value, json};

use super::fixtures::{formatted, read, read_bytes};
use super::log::Log;
use super::parse::parse;
use super::reader::{ENTRY_BYTES_MAX, InputError, Reader};
use super::record::{Event, Record};
use super::render::render;
use super::selection::Selection;
use super::view::{Period, View};

const TIME: &str = "2026-12-26T02:41:07.412345678Z";

fn lines(description: &str) -> [String; 3] {
    formatted(|| {
        tracing::info!(
            target: "sluice::history",
            event = "granted",
            at = "2026-12-26T02:41:07.408Z",
            kind = "limit",
            limit = "team/gpu:worker-1",
            holder = "claim ci/hold-7xk2p",
            uid = "6f1c",
            description,
            slots = 1,
            token = 1_795_255_800_000_042_u64,
            granted_at = "2026-12-26T02:41:07Z",
            capacity = 3,
            in_use = 2,
            sequence = 12,
            leader = "3fa1",
        );
    })
}

fn records(line: &str) -> Vec<Record> {
    let mut records = Vec::new();
    parse(line, &mut records);
    records
}

/// Returns `line` as various log systems export it.
fn exports(line: &str) -> Vec<String> {
    let docker = json!({"log": format!("{line}\n"), "stream": "stderr", "time": TIME});
    vec![
        line.to_owned(),
        format!("\u{feff}{line}\r\n"),
        format!("[pod/sluice-6d5f-x7k2p/controller] {TIME} {line}"),
        format!("{TIME} stderr F {line}"),
        format!("sluice-6d5f-x7k2p controller {line}"),
        format!("Dec 26 02:41:07 node-1 sluice[812]: {line}"),
        format!("{TIME} {{app=\"sluice\", pod=\"sluice-0\"}} {line}"),
        format!("kube.sluice: [1798252867.4, {docker}]"),
        format!("sluice-0.log:{line}"),
        format!("logs/sluice-0.log:12:{line}"),
        json!(line).to_string(),
        format!("@timestamp,@message\n{TIME},\"{}\"", line.replace('"', "\"\"")),
        format!("\"Line\",\"Time\"\r\n\"{}\n\",{TIME}\r\n", line.replace('"', "\"\"")),
        json!({"results": [[{"field": "@ptr", "value": "x"}, {"field": "@message", "value": line}]]}).to_string(),
        json!({"hits": {"hits": [{"_index": "logs", "fields": {"message": [line]}}]}}).to_string(),
        docker.to_string(),
        json!({"labels": {"app": "sluice"}, "line": docker.to_string()}).to_string(),
        json!({"data": {"result": [{"values": [["1798252867", line]]}]}}).to_string(),
        json!([{"textPayload": line, "severity": "ERROR"}]).to_string(),
        format!("{:#}", json!([{"_source": {"message": line}}])),
    ]
}

#[test]
fn all_formats_and_exports_give_the_same_history() {
    let formats = lines("nightly \"export\"");
    let expected = read(&formats[..1]);
    assert_eq!(
        expected.limits[0].key.to_string(),
        "limit team/gpu:worker-1"
    );
    let mut parsed: Value = serde_json::from_str(&formats[0]).unwrap();
    parsed["fields"]["token"] = 1_795_255_800_000_042.0.into();
    parsed["fields"]["sequence"] = "12".into();
    let structured = [
        json!({"jsonPayload": parsed}).to_string(),
        json!({"log_processed": parsed}).to_string(),
        format!("{:#}", json!([{"jsonPayload": parsed}])),
    ];
    for export in formats.iter().flat_map(|it| exports(it)).chain(structured) {
        for chunk in [1, 4096] {
            let (history, counts) = read_bytes(export.as_bytes(), chunk);
            assert_eq!(history.as_ref(), Some(&expected), "{export}");
            assert_eq!((counts.records, counts.invalid), (1, 0), "{export}");
        }
    }
}

#[test]
#[ignore = "takes seconds; tests/run runs it"]
fn response_of_any_size_is_streamed() {
    let [line, ..] = lines("demo");
    let filler = json!(["1798252867", format!("{}\"]}}", "x".repeat(1 << 20))]);
    let mut values = vec![filler; (ENTRY_BYTES_MAX >> 20) + 1];
    values.insert(0, json!(["1798252867", line]));
    values.push(json!(["1798252867", line]));
    let response = json!({"data": {"result": [{"values": values}]}, "query": line});
    for text in [
        format!("{response}\n{line}"),
        format!("{response:#}\n{line}"),
        format!("{response}{line}"),
    ] {
        let (history, counts) = read_bytes(text.as_bytes(), 1 << 16);
        assert_eq!(history, Some(read(std::slice::from_ref(&line))));
        assert_eq!(
            (counts.records, counts.invalid, counts.oversized),
            (3, 0, 0)
        );
    }
}

#[test]
#[ignore = "takes seconds; tests/run runs it"]
fn oversized_value_ends_only_its_document() {
    let [line, ..] = lines("demo");
    let response = json!({"values": [line, "x".repeat(ENTRY_BYTES_MAX), line]});
    for text in [
        format!("{response}\n{line}"),
        format!("{response:#}\n{line}"),
    ] {
        let (_, counts) = read_bytes(text.as_bytes(), 1 << 16);
        assert_eq!(
            (counts.records, counts.invalid, counts.oversized),
            (2, 0, 1)
        );
    }
}

#[test]
fn truncated_document_retains_its_records_and_the_next_line() {
    let [line, ..] = lines("demo");
    let response = format!("{:#}", json!({"values": [line, "cut here"]}));
    let (start, _) = response.split_once(" here").unwrap();
    let (_, counts) = read_bytes(format!("{start}\n{line}").as_bytes(), 4096);
    assert_eq!(
        (counts.records, counts.invalid, counts.oversized),
        (2, 1, 0)
    );
}

#[test]
fn order_or_damage_of_a_document_cannot_smuggle_a_record() {
    let forged = json!(lines("forged")[0]);
    for members in [
        format!("\"message\": {forged},\n  \"fields\": {{}},\n  \"target\": \"a\"\n}}"),
        format!("\"message\": {forged},\n  \"fields\": {{"),
        format!("\"a\": damaged,\n  \"labels\": [\n    {forged}\n  ]\n}}"),
    ] {
        let document = format!("{{\n  {members}");
        assert_eq!(read_bytes(document.as_bytes(), 4096).0, None, "{document}");
    }
}

#[test]
fn other_columns_of_an_export_cannot_smuggle_a_record() {
    let [forged, ..] = lines("forged");
    for export in [
        format!(
            "description,message\n\"{}\",started",
            forged.replace('"', "\"\"")
        ),
        json!({"results": [[{"field": "description", "value": forged}]]}).to_string(),
    ] {
        assert_eq!(read_bytes(export.as_bytes(), 4096).0, None, "{export}");
    }
}

#[test]
fn truncated_line_is_never_a_record() {
    for line in lines("demo") {
        for length in 0..line.len() {
            assert_eq!(records(&line[..length]), [], "{}", &line[..length]);
        }
    }
}

#[test]
fn description_cannot_forge_a_record_or_control_the_terminal() {
    let [json, text, _] = lines("forged");
    let pieces = [
        &json,
        &text,
        "\n",
        "\r",
        "\"",
        "\\",
        "\" slots=9 x=\"",
        "}",
        "\u{1b}[2J",
        "\u{9b}",
        "\0",
        "\u{202e}",
        "\t",
        "é",
        " ",
        "'",
    ];
    for seed in 0..100 {
        let mut random = fastrand::Rng::with_seed(seed);
        let description: String = (0..4).map(|_| random.choice(pieces).unwrap()).collect();
        let formats = lines(&description);
        for line in &formats {
            let found = records(line);
            let [
                Record {
                    event: Event::Lease(_, it),
                    ..
                },
            ] = found.as_slice()
            else {
                panic!("seed {seed}: {found:?}");
            };
            assert_eq!(
                it.lease.description.as_ref(),
                Some(&description),
                "seed {seed}"
            );
            assert_eq!(it.lease.slots, 1);
        }
        let history = read(&formats);
        let output = render(
            &View::new(&history, Period::Range(None, None), None),
            &TimeZone::UTC,
        );
        assert_eq!(output.matches("\n\n").count(), 2, "seed {seed}: {output}");
        assert!(!output.contains(|it: char| it != '\n' && it.is_control() || it == '\u{202e}'));
    }
}

#[test]
fn another_log_line_cannot_smuggle_a_record() {
    for forged in &lines("forged")[..2] {
        let info = formatted(|| tracing::info!(target: "sluice::controller", "{forged}"));
        let warning = formatted(|| tracing::warn!(message = forged.as_str(), log = %forged));
        for export in info.iter().chain(&warning).flat_map(|it| exports(it)) {
            assert_eq!(read_bytes(export.as_bytes(), 4096).0, None, "{export}");
        }
    }
}

#[test]
fn damaged_input_is_skipped_and_counted() {
    let [line, ..] = lines("demo");
    let nested = format!("{}{}", "[".repeat(100_000), json!(line));
    let mut input = b"\xff\xc0 not UTF-8\n{\n".to_vec();
    input.extend(format!("{line}\n{nested}\n").bytes());
    input.resize(input.len() + ENTRY_BYTES_MAX + 1, b'x');
    input.extend(format!("\n{line}\n{}", &line[..line.len() - 1]).bytes());
    let (_, counts) = read_bytes(&input, 1 << 16);
    assert_eq!(
        (counts.records, counts.invalid, counts.oversized),
        (2, 2, 1)
    );

    let first_bytes = |bytes: &[u8]| Reader::new(Log::new(Selection::default())).read(bytes);
    assert!(matches!(
        first_bytes(b"\x1f\x8b\x08"),
        Err(InputError::Compressed)
    ));
    assert!(matches!(
        first_bytes(b"\xff\xfe{\0"),
        Err(InputError::Utf16)
    ));
}

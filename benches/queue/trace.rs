//! Reads or generates a job trace.

use std::io::Read as _;

use sluice::ledger::testing::replay::{DAY, random_duration};
use sluice::ledger::testing::rng::Rng;

const HEADER: &str = "arrival_s,duration_s,slots,tenant";
/// The maximum size of a trace, which is about a million jobs.
const BYTES_MAX: u64 = 20 << 20;

/// One job of a trace.
pub(super) struct Row {
    pub(super) arrival_seconds: u64,
    pub(super) duration_seconds: u64,
    pub(super) slots: u64,
    pub(super) tenant: u64,
}

/// Reads a CSV file with the columns of [`HEADER`], and sorts it by arrival.
pub(super) fn read(path: &str) -> Result<Vec<Row>, String> {
    let mut text = String::new();
    let bytes = std::fs::File::open(path)
        .and_then(|file| file.take(BYTES_MAX + 1).read_to_string(&mut text))
        .map_err(|error| error.to_string())?;
    if bytes as u64 > BYTES_MAX {
        return Err(format!(
            "the file exceeds {BYTES_MAX} bytes; use a part of it"
        ));
    }
    // Spreadsheets add a byte order mark and quotes.
    let text = text.replace(['\u{feff}', '"'], "");
    let mut lines = text.lines().zip(1..).filter(|it| !it.0.trim().is_empty());
    if lines
        .next()
        .is_none_or(|it| it.0.replace(' ', "") != HEADER)
    {
        return Err(format!("expected the header {HEADER}"));
    }
    let rows = lines.map(|(line, number)| {
        parse(line).ok_or_else(|| {
            format!("invalid line {number}: expected four whole numbers, with a positive duration and size")
        })
    });
    let mut rows = rows.collect::<Result<Vec<Row>, String>>()?;
    rows.sort_by_key(|row| row.arrival_seconds);
    match &rows[..] {
        [first, .., last] if first.arrival_seconds < last.arrival_seconds => Ok(rows),
        _ => Err("expected at least two jobs with different arrival times".to_owned()),
    }
}

fn parse(line: &str) -> Option<Row> {
    let fields = line.split(',').map(|it| it.trim().parse::<u32>().ok());
    let fields: [u32; 4] = fields.collect::<Option<Vec<_>>>()?.try_into().ok()?;
    let [arrival_seconds, duration_seconds, slots, tenant] = fields.map(u64::from);
    (duration_seconds > 0 && slots > 0).then_some(Row {
        arrival_seconds,
        duration_seconds,
        slots,
        tenant,
    })
}

/// Generates 3,000 jobs of up to a day, which 20 tenants submit in bursts.
pub(super) fn generate() -> Vec<Row> {
    let mut rng = Rng::new(1);
    let (mut arrival_seconds, mut tenant) = (0, 0);
    let row = |_| {
        if rng.one_in(8) {
            arrival_seconds += rng.roll(20_000);
            tenant = rng.roll(20);
        }
        Row {
            arrival_seconds,
            duration_seconds: random_duration(&mut rng, DAY) / 1000,
            slots: 1 << rng.roll(5).min(rng.roll(5)),
            tenant,
        }
    };
    (0..3_000).map(row).collect()
}

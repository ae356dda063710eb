//! Column layout for `sluice top`. Columns fit their content. In a narrow terminal, the usage bar
//! shrinks first, then the message in the last column, and only then the names.

use unicode_truncate::UnicodeTruncateStr as _;
use unicode_width::UnicodeWidthStr as _;

use crate::cli::output::table;

/// The width of a usage bar in a wide and in a narrow terminal.
const BAR_WIDTHS: [u16; 2] = [20, 8];
/// The minimum terminal width for a wide bar.
const WIDE: u16 = 110;
/// The width below which a bar is omitted.
const BAR_WIDTH_MIN: u16 = 4;
/// The width to which the last column shrinks before any name is truncated.
const MESSAGE_WIDTH_MIN: u16 = 12;

/// Returns the bar width for a terminal width. `others` are the column widths without a bar.
pub(super) fn bar_width(others: &[u16], available: u16) -> u16 {
    let [wide, narrow] = BAR_WIDTHS;
    let preferred = if available < WIDE { narrow } else { wide };
    let left = available.saturating_sub(total(others)).min(preferred);
    if left < BAR_WIDTH_MIN { 0 } else { left }
}

/// Returns the width of a table whose columns are separated by one space.
fn total(widths: &[u16]) -> u16 {
    let with_gaps = widths.iter().map(|width| width.saturating_add(1));
    with_gaps.fold(0, u16::saturating_add).saturating_sub(1)
}

/// Renders a usage bar. A lock has no slots, so its bar is either full or empty.
pub(super) fn bar(in_use: u64, slots: Option<u64>, width: u16) -> String {
    let all = u64::from(width);
    let held = match slots {
        Some(slots) if slots > 0 => in_use.saturating_mul(all).div_ceil(slots),
        Some(_) | None => in_use.saturating_mul(all),
    };
    let held = usize::try_from(held.min(all)).unwrap_or(0);
    let free = usize::from(width).saturating_sub(held);
    format!("{}{}", "█".repeat(held), "░".repeat(free))
}

/// Returns the width of each column, shrinking the last one and then the widest ones until the table fits.
pub(super) fn widths<'a>(
    headings: &[&str],
    rows: impl Iterator<Item = &'a [String]>,
    available: u16,
) -> Vec<u16> {
    let length = |text: &str| u16::try_from(text.width()).unwrap_or(u16::MAX);
    let mut widths: Vec<u16> = headings.iter().map(|heading| length(heading)).collect();
    for row in rows {
        for (width, text) in widths.iter_mut().zip(row) {
            *width = length(text).max(*width);
        }
    }

    let excess = total(&widths).saturating_sub(available);
    if let Some(last) = widths.last_mut() {
        *last = last
            .saturating_sub(excess)
            .max(MESSAGE_WIDTH_MIN)
            .min(*last);
    }

    while total(&widths) > available {
        let Some(widest) = widths.iter_mut().max().filter(|width| **width > 0) else {
            break;
        };
        *widest = widest.saturating_sub(1);
    }
    widths
}

/// Truncates the cells of a row. The message in the last column loses its end; names lose their
/// middle, because they often differ only in their suffix.
pub(super) fn truncate(row: &[String], widths: &[u16]) -> Vec<String> {
    let cells = row
        .iter()
        .zip(widths)
        .zip(1..)
        .map(|((text, width), number)| {
            if number == row.len() {
                table::truncate(text, usize::from(*width))
            } else {
                truncate_middle(text, usize::from(*width))
            }
        });
    cells.collect()
}

fn truncate_middle(text: &str, width: usize) -> String {
    if text.width() <= width {
        return text.to_owned();
    }

    let (tail, tail_width) = text.unicode_truncate_start(width.saturating_sub(1) / 2);
    table::truncate(text, width.saturating_sub(tail_width)) + tail
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncation_preserves_numbers_and_name_ends() {
        let row = ["payments-europe", "render-frames-0411-x7k2p", "100000"].map(str::to_owned);
        let rows = || std::iter::once(row.as_slice());
        assert_eq!(
            widths(&["NAMESPACE", "KEY", "SLOTS"], rows(), 200),
            [15, 24, 6]
        );
        let narrow = widths(&["NAMESPACE", "KEY", "SLOTS"], rows(), 34);
        assert_eq!(narrow, [13, 13, 6]);
        assert_eq!(
            truncate(&row, &narrow),
            ["paymen…europe", "render…-x7k2p", "100000"]
        );
        let row = ["Job frames-0412", "名前を待つ", "No controller has seen it"].map(str::to_owned);
        assert_eq!(
            truncate(&row, &[9, 7, 9]),
            ["Job …0412", "名前…つ", "No contr…"]
        );
    }

    #[test]
    fn bar_is_proportional_to_usage() {
        assert_eq!(bar(1, Some(3), 6), "██░░░░");
        assert_eq!(bar(9, Some(3), 6), "██████");
        assert_eq!(bar(1, None, 6), "██████");
        assert_eq!(bar(0, Some(0), 6), "░░░░░░");
    }
}

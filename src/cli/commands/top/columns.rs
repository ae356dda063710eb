//! Column layout for `sluice top`. Columns fit their content and are truncated with an ellipsis in
//! narrow terminals.

/// The width of a usage bar in a wide and in a narrow terminal.
const BAR_WIDTHS: [u16; 2] = [20, 8];
/// The minimum terminal width for a wide bar.
const WIDE: u16 = 110;

/// Returns the bar width for a terminal width.
pub(super) fn bar_width(available: u16) -> u16 {
    let [wide, narrow] = BAR_WIDTHS;
    if available < WIDE { narrow } else { wide }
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

/// Returns the width of each column, shrinking the widest ones until the table fits.
pub(super) fn widths<'a>(
    headings: &[&str],
    rows: impl Iterator<Item = &'a [String]>,
    available: u16,
) -> Vec<u16> {
    let length = |text: &str| u16::try_from(text.chars().count()).unwrap_or(u16::MAX);
    let mut widths: Vec<u16> = headings.iter().map(|it| length(it)).collect();
    for row in rows {
        for (width, text) in widths.iter_mut().zip(row) {
            *width = length(text).max(*width);
        }
    }
    // Columns are separated by one space.
    let gaps = u16::try_from(widths.len()).unwrap_or(0).saturating_sub(1);
    let available = usize::from(available.saturating_sub(gaps));
    while widths.iter().copied().map(usize::from).sum::<usize>() > available {
        let Some(widest) = widths.iter_mut().max().filter(|it| **it > 0) else {
            break;
        };
        *widest = widest.saturating_sub(1);
    }
    widths
}

/// Truncates `text` to `width`. Messages lose their end; names lose their middle, because pod names
/// differ in their suffix.
pub(super) fn truncate(text: &str, width: u16) -> String {
    let (length, width) = (text.chars().count(), usize::from(width));
    if length <= width {
        return text.to_owned();
    }
    let visible = width.saturating_sub(1);
    let tail = if text.contains(' ') { 0 } else { visible / 2 };
    let head = text.chars().take(visible.saturating_sub(tail));
    let tail = text.chars().skip(length.saturating_sub(tail));
    head.chain(['…']).chain(tail).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_whole_and_names_keep_both_ends() {
        let row = ["payments-europe", "render-frames-0411-x7k2p", "100000"].map(str::to_owned);
        let rows = || std::iter::once(row.as_slice());
        assert_eq!(
            widths(&["NAMESPACE", "KEY", "SLOTS"], rows(), 200),
            [15, 24, 6]
        );
        let narrow = widths(&["NAMESPACE", "KEY", "SLOTS"], rows(), 34);
        assert_eq!(narrow, [13, 13, 6]);
        assert_eq!(truncate(&row[0], narrow[0]), "paymen…europe");
        assert_eq!(truncate(&row[1], narrow[1]), "render…-x7k2p");
        assert_eq!(truncate(&row[2], narrow[2]), "100000");
        assert_eq!(truncate("No controller has seen it", 9), "No contr…");
    }

    #[test]
    fn a_bar_is_as_full_as_its_limit() {
        assert_eq!(bar(1, Some(3), 6), "██░░░░");
        assert_eq!(bar(9, Some(3), 6), "██████");
        assert_eq!(bar(1, None, 6), "██████");
        assert_eq!(bar(0, Some(0), 6), "░░░░░░");
    }
}

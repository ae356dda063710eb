//! Text that the messages of several crates share.

/// Joins the first `max` items, and counts the others: `a, b and 3 more`.
pub fn truncated_list(items: impl IntoIterator<Item = impl ToString>, max: usize) -> String {
    let mut items = items.into_iter();
    let listed: Vec<String> = items
        .by_ref()
        .take(max)
        .map(|item| item.to_string())
        .collect();
    match items.count() {
        0 => listed.join(", "),
        more => format!("{} and {more} more", listed.join(", ")),
    }
}

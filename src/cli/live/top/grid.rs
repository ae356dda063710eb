//! The tables of `sluice top`. Each heading is declared together with the cells below it.

use ratatui::style::{Color, Style};

use super::columns;
use crate::cli::live::limit_row::LiveLimitRow;
use crate::cli::live::request_row::RequestRow;
use crate::cli::live::views::Limit;
use crate::cli::output::format::{self, Time};
use crate::cli::output::table::printable;
use crate::cli::query::report::holds;
use crate::ledger::Micros;

/// The content of a table, before it is fitted to the terminal.
#[derive(Default)]
pub(super) struct Grid {
    pub(super) headings: Vec<&'static str>,
    pub(super) rows: Vec<StyledRow>,
}

/// The cells of a table row, and its style.
#[derive(Clone, Default)]
pub(super) struct StyledRow {
    pub(super) cells: Vec<String>,
    pub(super) style: Style,
}

impl Grid {
    /// Lists limits and locks, coloured by their state.
    pub(super) fn overview(limits: &[LiveLimitRow], bar: u16, now: Micros) -> Self {
        let mut grid = Self::objects(limits, &[], bar, now);
        for (row, limit) in grid.rows.iter_mut().zip(limits) {
            row.style = color(limit);
        }
        grid
    }

    /// Lists limits and locks with usage bars of width `bar`, then requests in the same columns.
    pub(super) fn objects(
        limits: &[LiveLimitRow],
        requests: &[RequestRow],
        bar: u16,
        now: Micros,
    ) -> Self {
        let mut grid = Self::with_rows(limits.len() + requests.len());
        let mut column = |heading,
                          of_limit: &dyn Fn(&LiveLimitRow) -> String,
                          of_request: &dyn Fn(&RequestRow) -> String| {
            let requests = requests.iter().map(of_request);
            grid.column(heading, limits.iter().map(of_limit).chain(requests));
        };
        let empty = |_: &RequestRow| String::new();

        column("NAMESPACE", &|limit| limit.namespace.clone(), &|request| {
            request.namespace.clone()
        });
        column(
            "KEY",
            &|limit| format::short(limit.kind, &limit.label),
            &|request| format!("{} {}", request.kind, request.name),
        );
        let usage_bar = |limit: &LiveLimitRow| {
            let in_use = limit.in_use;
            in_use.map_or_else(String::new, |in_use| columns::bar(in_use, limit.slots, bar))
        };
        column("", &usage_bar, &empty);
        column("IN-USE", &in_use, &empty);
        column("SLOTS", &slots, &empty);
        column("WAITING", &waiting, &empty);
        column("SINCE", &|limit| age(limit.since, now), &|request| {
            format::age(now, request.since.0)
        });
        column("STATE", &|limit| state(limit, now), &|request| {
            request.state.clone().unwrap_or_default()
        });
        grid
    }

    /// Lists the holders of a limit or lock, then its queue.
    pub(super) fn requests(limit: &Limit, now: Micros) -> Self {
        let rows = || limit.holders.iter().chain(&limit.queue);
        let holding = std::iter::repeat_n("holds", limit.holders.len());
        let positions = limit
            .queue
            .iter()
            .map(|row| row.place.as_deref().unwrap_or("-"));
        let ends: Vec<String> = rows().map(|row| holds::end_cell(row.until, now)).collect();

        let mut grid = Self::with_rows(rows().count());
        grid.column("PLACE", holding.chain(positions).map(str::to_owned));
        grid.column("NAMESPACE", rows().map(|row| row.namespace.clone()));
        grid.column("NAME", rows().map(name));
        grid.column("OWNER", rows().map(owner));
        grid.column("SLOTS", rows().map(amount));
        grid.column("SINCE", rows().map(|row| format::age(now, row.since.0)));
        if ends.iter().any(|end| !end.is_empty()) {
            grid.column("UNTIL", ends);
        }
        grid.column("", rows().map(detail));
        grid
    }

    /// Returns the width of each column in a terminal that is `available` columns wide.
    pub(super) fn widths(&self, available: u16) -> Vec<u16> {
        let rows = self.rows.iter().map(|row| row.cells.as_slice());
        columns::widths(&self.headings, rows, available)
    }

    fn with_rows(count: usize) -> Self {
        Self {
            headings: Vec::new(),
            rows: vec![StyledRow::default(); count],
        }
    }

    /// Appends a column, and escapes its cells. `cells` must have one item per row.
    fn column(&mut self, heading: &'static str, cells: impl IntoIterator<Item = String>) {
        self.headings.push(heading);
        for (row, cell) in self.rows.iter_mut().zip(cells) {
            row.cells.push(printable(&cell));
        }
    }
}

fn name(row: &RequestRow) -> String {
    match row.count {
        1 => row.short(),
        count => format!("{} and {} more", row.short(), count.saturating_sub(1)),
    }
}

fn owner(row: &RequestRow) -> String {
    row.user
        .iter()
        .chain(&row.owner)
        .map(String::as_str)
        .collect::<Vec<_>>()
        .join(": ")
}

fn amount(row: &RequestRow) -> String {
    match (row.slots, &row.slot_names) {
        (Some(slots), Some(names)) => format!("{slots} ({names})"),
        (Some(slots), None) => slots.to_string(),
        (None, _) => row.mode.clone().unwrap_or_default(),
    }
}

fn detail(row: &RequestRow) -> String {
    row.message
        .clone()
        .or_else(|| row.note.clone())
        .unwrap_or_default()
}

/// Returns `3`, or `3+1` if another request is waiting in a namespace that the view omits.
fn waiting(limit: &LiveLimitRow) -> String {
    match limit.elsewhere {
        0 => limit.blocked.to_string(),
        elsewhere => format!("{}+{elsewhere}", limit.blocked),
    }
}

/// Returns the state of a limit or lock, with the reason for its pause or the age of the event that
/// reports it.
pub(super) fn state(limit: &LiveLimitRow, now: Micros) -> String {
    match (&limit.pause_reason, limit.reported) {
        (Some(reason), _) => format!("{} ({reason})", limit.state),
        (None, Some(time)) => format!(
            "{} (reported {} ago)",
            limit.state,
            format::age(now, time.0)
        ),
        (None, None) => limit.state.clone(),
    }
}

fn age(since: Option<Time>, now: Micros) -> String {
    since
        .map(|since| format::age(now, since.0))
        .unwrap_or_default()
}

fn in_use(limit: &LiveLimitRow) -> String {
    limit
        .in_use
        .map_or_else(|| "?".to_owned(), |in_use| in_use.to_string())
}

fn slots(limit: &LiveLimitRow) -> String {
    limit
        .slots
        .map_or_else(|| "-".to_owned(), |slots| slots.to_string())
}

fn color(limit: &LiveLimitRow) -> Style {
    match limit.tone {
        "bad" => Style::new().fg(Color::Red),
        "notable" => Style::new().fg(Color::Yellow),
        _ => Style::new(),
    }
}

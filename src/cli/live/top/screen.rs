//! Rendering and key handling for `sluice top`. Makes no API requests.

use ratatui::Frame;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ratatui::layout::{Constraint, Layout};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::Line as Text;
use ratatui::widgets::{Paragraph, Row, Table, TableState, Wrap};

use super::columns;
use super::grid::{self, Grid};
use crate::cli::command_line::CommandLine;
use crate::cli::live::limit_row::LiveLimitRow;
use crate::cli::live::problems::ProblemKind;
use crate::cli::live::request::RequestDetail;
use crate::cli::live::request_row::{ROWS_MAX, RequestRow};
use crate::cli::live::route::Route;
use crate::cli::live::views::{Limit, View};
use crate::cli::output::format;
use crate::cli::output::table::{printable, truncate};
use crate::cli::query::report::rows;
use crate::ledger::Micros;

/// The maximum number of problems displayed above the limits. `sluice ui` displays all of them.
const PROBLEMS_MAX: usize = 3;

/// The number of columns that word wrapping may leave unused at the end of a line.
const WORD_WIDTH: usize = 12;

/// The effect of a key press.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum KeyAction {
    /// Exit `sluice top`.
    Quit,
    /// Rebuild the view.
    Refresh,
    Ignore,
}

/// The state of the screen.
#[derive(Debug, Default)]
pub(super) struct Screen {
    namespace: Option<String>,
    /// The navigation stack. Escape pops the last entry.
    history: Vec<Route>,
    /// The search query, while it is being typed.
    query: Option<String>,
    view: Option<View>,
    now: Micros,
    /// Reasons why nothing is being granted, displayed at the top.
    warnings: Vec<String>,
    notes: Vec<String>,
    selected: usize,
}

impl Screen {
    pub(super) fn new(namespace: Option<String>) -> Self {
        Self {
            namespace,
            ..Self::default()
        }
    }

    pub(super) fn namespace(&self) -> Option<&str> {
        self.namespace.as_deref()
    }

    /// Returns the current route.
    pub(super) fn route(&self) -> &Route {
        self.history.last().unwrap_or(&Route::All)
    }

    /// Replaces the displayed view.
    pub(super) fn set_view(
        &mut self,
        view: View,
        now: Micros,
        warnings: Vec<String>,
        notes: &[String],
    ) {
        self.view = Some(view);
        self.now = now;
        self.warnings = warnings;
        self.notes = notes.to_vec();
        self.selected = self.selected.min(self.row_routes().len().saturating_sub(1));
    }

    pub(super) fn press(&mut self, key: KeyEvent) -> KeyAction {
        if key.code == KeyCode::Char('c') && key.modifiers.contains(KeyModifiers::CONTROL) {
            return KeyAction::Quit;
        }

        if self.query.is_some() {
            return self.on_search_key(key.code);
        }
        match key.code {
            KeyCode::Char('q') => return KeyAction::Quit,
            KeyCode::Esc if self.history.is_empty() => return KeyAction::Quit,
            KeyCode::Esc | KeyCode::Backspace | KeyCode::Left => {
                self.selected = 0;
                if self.history.pop().is_none() {
                    return KeyAction::Ignore;
                }
            }
            KeyCode::Enter | KeyCode::Right => {
                match self.row_routes().into_iter().nth(self.selected) {
                    Some(route) => self.open(route),
                    None => return KeyAction::Ignore,
                }
            }
            KeyCode::Char('/') => self.query = Some(String::new()),
            KeyCode::Down | KeyCode::Char('j') => {
                let last = self.row_routes().len().saturating_sub(1);
                self.selected = self.selected.saturating_add(1).min(last);
            }
            KeyCode::Up | KeyCode::Char('k') => self.selected = self.selected.saturating_sub(1),
            _ => {}
        }
        KeyAction::Refresh
    }

    /// Handles a key in search mode, updating the results incrementally.
    fn on_search_key(&mut self, key: KeyCode) -> KeyAction {
        let mut text = self.query.take().unwrap_or_default();
        if matches!(self.route(), Route::Search(_)) {
            self.history.pop();
        }

        match key {
            KeyCode::Esc => return KeyAction::Refresh,
            KeyCode::Char(character) => text.push(character),
            KeyCode::Backspace => {
                text.pop();
            }
            _ => {}
        }

        if !text.is_empty() {
            self.open(Route::Search(text.clone()));
        }
        if key != KeyCode::Enter {
            self.query = Some(text);
        }
        KeyAction::Refresh
    }

    fn open(&mut self, route: Route) {
        self.selected = 0;
        self.history.push(route);
    }

    /// Returns the route that each row opens, in row order.
    fn row_routes(&self) -> Vec<Route> {
        match &self.view {
            Some(View::All(all)) => all.limits.iter().filter_map(limit).collect(),
            Some(View::Found(found)) => {
                let limits = found.limits.iter().filter_map(limit);
                let requests = found.requests.iter().filter_map(request);
                limits.chain(requests).collect()
            }
            Some(View::Limit(limit)) => limit
                .holders
                .iter()
                .chain(&limit.queue)
                .filter_map(request)
                .collect(),
            Some(View::Why(_) | View::Gone { .. }) | None => Vec::new(),
        }
    }

    pub(super) fn draw(&self, frame: &mut Frame<'_>) {
        let warnings = Paragraph::new(
            self.warnings
                .iter()
                .map(|warning| Text::raw(printable(warning)))
                .collect::<Vec<_>>(),
        )
        .style(Style::new().fg(Color::Red))
        .wrap(Wrap { trim: true });
        let width = frame.area().width;
        let lines: usize = self
            .warnings
            .iter()
            .map(|warning| lines(warning, width))
            .sum();
        let problems = match &self.view {
            Some(View::Limit(limit)) => limit_lines(limit, width),
            _ => self.problems(width),
        };

        let omitted = self.omitted();
        let footer = self.footer();
        let heights = [
            Constraint::Length(u16::try_from(lines).unwrap_or(u16::MAX)),
            Constraint::Length(1),
            Constraint::Length(u16::try_from(problems.len()).unwrap_or(0)),
            Constraint::Min(1),
            Constraint::Length(u16::from(omitted.is_some())),
            Constraint::Length(u16::try_from(footer.len()).unwrap_or(1)),
        ];
        let [first, head, problem_area, body, below, foot] =
            Layout::vertical(heights).areas(frame.area());

        let bold = Style::new().add_modifier(Modifier::BOLD);
        frame.render_widget(warnings, first);
        frame.render_widget(Text::styled(printable(&self.title()), bold), head);
        frame.render_widget(Paragraph::new(problems), problem_area);

        frame.render_widget(
            Text::styled(omitted.unwrap_or_default(), Color::DarkGray),
            below,
        );

        let mut state = TableState::new();
        match &self.view {
            Some(View::Why(detail)) => {
                let text = Paragraph::new(format_explanation(detail)).wrap(Wrap { trim: false });
                frame.render_widget(text, body);
            }
            Some(View::All(_) | View::Found(_) | View::Limit(_)) => {
                state.select(Some(self.selected));
                frame.render_stateful_widget(self.table(body.width), body, &mut state);
            }
            Some(View::Gone { .. }) | None => {}
        }

        frame.render_widget(Paragraph::new(footer), foot);
    }

    /// Returns the search that is being typed, or else the first notes, or else the keys.
    fn footer(&self) -> Vec<Text<'static>> {
        if let Some(text) = &self.query {
            return vec![Text::raw(format!("search: {text}_"))];
        }
        if self.notes.is_empty() {
            let keys = "Enter: open  Escape: back  /: search  q: quit";
            return vec![Text::styled(keys, Color::DarkGray)];
        }
        let notes = self.notes.iter().take(PROBLEMS_MAX);
        notes
            .map(|note| Text::styled(printable(note), Color::Yellow))
            .collect()
    }

    /// Returns the line that counts the objects without a row, if there are any.
    fn omitted(&self) -> Option<String> {
        let counts = match self.view.as_ref()? {
            View::All(all) => [
                (all.more, format!("{} more limits and locks", all.more)),
                (all.idle, rows::idle_locks(all.idle)),
            ],
            View::Limit(limit) => [
                (
                    limit.more_holders,
                    format!("{} more holding", limit.more_holders),
                ),
                (
                    limit.more_waiting,
                    format!("{} more waiting", limit.more_waiting),
                ),
            ],
            View::Why(_) | View::Found(_) | View::Gone { .. } => return None,
        };
        let parts: Vec<String> = counts
            .into_iter()
            .filter_map(|(count, text)| (count > 0).then_some(text))
            .collect();
        (!parts.is_empty()).then(|| format!("{}; press / to search", parts.join(", ")))
    }

    /// Returns one line for each of the first problems, and one that counts the others.
    fn problems(&self, width: u16) -> Vec<Text<'static>> {
        let Some(View::All(all)) = &self.view else {
            return Vec::new();
        };

        let first = all
            .trouble
            .iter()
            .take(PROBLEMS_MAX)
            .map(|problem| match problem.kind {
                ProblemKind::Pause => format!("{}: {}", problem.summary, problem.remedy),
                _ if let Some(headline) = &problem.headline => {
                    format!("{headline}: run `{}`", problem.command)
                }
                _ => format!("{}: {}", problem.who, problem.message),
            });
        first
            .chain(omitted_problems(all.trouble.len()))
            .map(|line| Text::styled(truncate(&line, usize::from(width)), Color::Red))
            .collect()
    }

    fn title(&self) -> String {
        let at = format::time(self.now);
        let scope = match &self.namespace {
            Some(namespace) => format!("namespace {namespace}"),
            None => "all namespaces".to_owned(),
        };

        match &self.view {
            None => "loading…".to_owned(),
            Some(View::All(all)) => {
                let count = all
                    .limits
                    .len()
                    .saturating_add(all.more)
                    .saturating_add(all.idle);
                format!(
                    "{scope}: {}, {} waiting  {at}",
                    format::limits_and_locks(count),
                    all.waiting
                )
            }
            Some(View::Limit(limit)) => {
                let line = &limit.line;
                let state = match grid::state(line, self.now).as_str() {
                    "" => String::new(),
                    state => format!(", {state}"),
                };
                let usage = match (line.in_use, line.slots) {
                    (Some(in_use), Some(slots)) => format!("{in_use} in use of {slots}"),
                    (Some(0), None) => "free".to_owned(),
                    (Some(holders), None) => format!("held by {holders}"),
                    (None, _) if line.missing => "no usage".to_owned(),
                    (None, _) => "usage unknown".to_owned(),
                };
                format!(
                    "{} {}/{}: {usage}, {} waiting{state}  {at}",
                    line.kind, line.namespace, line.label, line.blocked
                )
            }
            Some(View::Why(detail)) => detail.headline(),
            Some(View::Found(found)) => {
                let count = found.limits.len().saturating_add(found.requests.len());
                format!("{scope}: {count} found")
            }
            Some(View::Gone { message }) => message.clone(),
        }
    }

    fn table(&self, available: u16) -> Table<'_> {
        let without_bars = self.grid(0).widths(available);
        let grid = self.grid(columns::bar_width(&without_bars, available));
        let widths = grid.widths(available);

        let rows = grid
            .rows
            .iter()
            .map(|row| Row::new(columns::truncate(&row.cells, &widths)).style(row.style));
        Table::new(rows, widths.iter().map(|width| Constraint::Length(*width)))
            .header(Row::new(grid.headings))
            .row_highlight_style(Style::new().add_modifier(Modifier::REVERSED))
    }

    /// Returns the headings and rows of the view, with usage bars of width `bar`.
    fn grid(&self, bar: u16) -> Grid {
        match &self.view {
            Some(View::All(all)) => Grid::overview(&all.limits, bar, self.now),
            Some(View::Found(found)) => {
                Grid::objects(&found.limits, &found.requests, bar, self.now)
            }
            Some(View::Limit(limit)) => Grid::requests(limit, self.now),
            Some(View::Why(_) | View::Gone { .. }) | None => Grid::default(),
        }
    }
}

/// Returns the line that counts the problems beyond [`PROBLEMS_MAX`], if there are any.
fn omitted_problems(listed: usize) -> Option<String> {
    let omitted = listed.saturating_sub(PROBLEMS_MAX);
    // The view itself has a bounded number of problems.
    let bound = if listed < ROWS_MAX { "" } else { "at least " };
    (omitted > 0).then(|| {
        let check = CommandLine::sluice("check");
        format!("and {bound}{omitted} more; run `{check}` for details")
    })
}

/// Returns the lines above a limit's table: its message, its paused workers and its slot names.
fn limit_lines(limit: &Limit, width: u16) -> Vec<Text<'static>> {
    let workers = limit.paused_workers.iter().map(|paused| paused.describe());
    let names = limit.paused_names.iter().map(|paused| paused.describe());
    let paused: Vec<String> = workers.chain(names).collect();
    let mut notable: Vec<String> = paused
        .iter()
        .take(PROBLEMS_MAX)
        .map(|paused| format!("paused: {paused}"))
        .collect();
    let omitted = paused.len().saturating_sub(PROBLEMS_MAX);
    if omitted > 0 {
        notable.push(format!(
            "paused: {omitted} more; run `sluice get` to list them"
        ));
    }
    notable.extend(limit.name_notes.iter().take(PROBLEMS_MAX).cloned());
    let omitted = limit.name_notes.len().saturating_sub(PROBLEMS_MAX);
    if omitted > 0 {
        notable.push(format!("and {omitted} more; run `sluice get` for details"));
    }

    let names = limit
        .slot_names
        .iter()
        .map(|names| Text::raw(format!("names: {names}")));
    let remarks = limit.remarks.iter().cloned().map(Text::raw);
    let notable = notable
        .iter()
        .map(|line| Text::styled(printable(line), Color::Yellow));
    let message = limit
        .message
        .iter()
        .map(|message| Text::styled(truncate(message, usize::from(width)), Color::Yellow));
    message.chain(remarks).chain(names).chain(notable).collect()
}

/// Returns an upper bound on the number of lines of `text` when wrapped at `width`.
fn lines(text: &str, width: u16) -> usize {
    // Word wrapping can break a line up to one word early.
    let width = usize::from(width).saturating_sub(WORD_WIDTH).max(1);
    text.chars().count().div_ceil(width)
}

fn format_explanation(detail: &RequestDetail) -> String {
    // The title has the headline.
    let lines = detail.text.get(1..).unwrap_or_default();
    format!("{}\n\n{}\n", detail.answer.reason, lines.join("\n"))
}

fn limit(line: &LiveLimitRow) -> Option<Route> {
    Route::object(line.kind, &line.namespace, &line.key)
}

fn request(row: &RequestRow) -> Option<Route> {
    Route::object(row.kind, &row.namespace, &row.name)
}

#[cfg(test)]
#[path = "screen_tests.rs"]
mod tests;

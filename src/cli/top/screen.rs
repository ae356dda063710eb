//! Rendering and key handling for `sluice top`. Makes no API requests.

use ratatui::Frame;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ratatui::layout::{Constraint, Layout};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::Line as Text;
use ratatui::widgets::{Paragraph, Row, Table, TableState, Wrap};

use super::columns;
use crate::cli::live::lines::Line;
use crate::cli::live::request_row::RequestRow;
use crate::cli::live::views::{Subject, View};
use crate::cli::look::explain::Answer;
use crate::cli::look::words::{self, Time};
use crate::cli::table::printable;
use crate::ledger::Micros;

/// The maximum number of problems displayed above the limits. `sluice ui` displays all of them.
const TROUBLES_MAX: usize = 3;

/// The number of columns that word wrapping may leave unused at the end of a line.
const WORD_WIDTH: usize = 12;

const LIMITS: [&str; 8] = [
    "NAMESPACE",
    "KEY",
    "",
    "IN-USE",
    "SLOTS",
    "WAITING",
    "SINCE",
    "STATE",
];

const PEOPLE: [&str; 7] = ["PLACE", "NAMESPACE", "NAME", "OWNER", "SLOTS", "SINCE", ""];

/// The effect of a key press.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Key {
    /// Exit `sluice top`.
    Ends,
    /// Rebuild the view.
    Changes,
    Nothing,
}

/// The state of the screen.
#[derive(Debug, Default)]
pub(super) struct Screen {
    namespace: Option<String>,
    /// The navigation stack. Escape pops the last entry.
    path: Vec<Subject>,
    /// The search query, while it is being typed.
    typed: Option<String>,
    view: Option<View>,
    now: Micros,
    /// Reasons why nothing is being granted, displayed at the top.
    warnings: Vec<String>,
    notes: Vec<String>,
    chosen: usize,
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
    pub(super) fn asked(&self) -> &Subject {
        self.path.last().unwrap_or(&Subject::All)
    }

    /// Replaces the displayed view.
    pub(super) fn show(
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
        self.chosen = self.chosen.min(self.places().len().saturating_sub(1));
    }

    pub(super) fn press(&mut self, key: KeyEvent) -> Key {
        if key.code == KeyCode::Char('c') && key.modifiers.contains(KeyModifiers::CONTROL) {
            return Key::Ends;
        }
        if self.typed.is_some() {
            return self.type_in(key.code);
        }
        match key.code {
            KeyCode::Char('q') => return Key::Ends,
            KeyCode::Esc if self.path.is_empty() => return Key::Ends,
            KeyCode::Esc | KeyCode::Backspace | KeyCode::Left => {
                self.chosen = 0;
                if self.path.pop().is_none() {
                    return Key::Nothing;
                }
            }
            KeyCode::Enter | KeyCode::Right => match self.places().into_iter().nth(self.chosen) {
                Some(place) => self.open(place),
                None => return Key::Nothing,
            },
            KeyCode::Char('/') => self.typed = Some(String::new()),
            KeyCode::Down | KeyCode::Char('j') => {
                let last = self.places().len().saturating_sub(1);
                self.chosen = self.chosen.saturating_add(1).min(last);
            }
            KeyCode::Up | KeyCode::Char('k') => self.chosen = self.chosen.saturating_sub(1),
            _ => {}
        }
        Key::Changes
    }

    /// Handles a key in search mode, updating the results incrementally.
    fn type_in(&mut self, key: KeyCode) -> Key {
        let mut text = self.typed.take().unwrap_or_default();
        if matches!(self.asked(), Subject::Found(_)) {
            self.path.pop();
        }
        match key {
            KeyCode::Esc => return Key::Changes,
            KeyCode::Char(character) => text.push(character),
            KeyCode::Backspace => {
                text.pop();
            }
            _ => {}
        }
        if !text.is_empty() {
            self.open(Subject::Found(text.clone()));
        }
        if key != KeyCode::Enter {
            self.typed = Some(text);
        }
        Key::Changes
    }

    fn open(&mut self, place: Subject) {
        self.chosen = 0;
        self.path.push(place);
    }

    /// Returns the route that each row opens, in row order.
    fn places(&self) -> Vec<Subject> {
        match &self.view {
            Some(View::All(all)) => all.limits.iter().filter_map(limit).collect(),
            Some(View::Found(found)) => {
                let limits = found.limits.iter().filter_map(limit);
                let requests = found.requests.iter().filter_map(request);
                limits.chain(requests).collect()
            }
            Some(View::Limit(it)) => {
                let people = it.holders.iter().chain(&it.queue);
                people.filter_map(request).collect()
            }
            Some(View::Why(_) | View::Gone { .. }) | None => Vec::new(),
        }
    }

    pub(super) fn draw(&self, frame: &mut Frame<'_>) {
        let warnings = self.warnings.iter();
        let warnings = Paragraph::new(warnings.map(Text::raw).collect::<Vec<_>>());
        let warnings = warnings
            .style(Style::new().fg(Color::Red))
            .wrap(Wrap { trim: true });
        let width = frame.area().width;
        let lines: usize = self.warnings.iter().map(|it| lines(it, width)).sum();
        let troubles = self.troubles();
        let heights = [
            Constraint::Length(u16::try_from(lines).unwrap_or(u16::MAX)),
            Constraint::Length(1),
            Constraint::Length(u16::try_from(troubles.len()).unwrap_or(0)),
            Constraint::Min(1),
            Constraint::Length(1),
        ];
        let [first, head, needs, body, foot] = Layout::vertical(heights).areas(frame.area());
        let bold = Style::new().add_modifier(Modifier::BOLD);
        frame.render_widget(warnings, first);
        frame.render_widget(Text::styled(self.title(), bold), head);
        let red = Style::new().fg(Color::Red);
        frame.render_widget(Paragraph::new(troubles.join("\n")).style(red), needs);
        let mut state = TableState::new();
        match &self.view {
            Some(View::Why(why)) => {
                let text = Paragraph::new(answer(&why.answer)).wrap(Wrap { trim: false });
                frame.render_widget(text, body);
            }
            Some(View::All(_) | View::Found(_) | View::Limit(_)) => {
                state.select(Some(self.chosen));
                frame.render_stateful_widget(self.table(body.width), body, &mut state);
            }
            Some(View::Gone { .. }) | None => {}
        }
        let (text, style) = match (&self.typed, self.notes.first()) {
            (Some(text), _) => (format!("search: {text}_"), Style::new()),
            (None, Some(note)) => (printable(note), Style::new().fg(Color::Yellow)),
            (None, None) => (
                "Enter: open  Escape: back  /: search  q: quit".to_owned(),
                Style::new().fg(Color::DarkGray),
            ),
        };
        frame.render_widget(Text::styled(text, style), foot);
    }

    /// Returns one line per problem that needs user action.
    fn troubles(&self) -> Vec<String> {
        let Some(View::All(all)) = &self.view else {
            return Vec::new();
        };
        let lines = all.trouble.iter().take(TROUBLES_MAX);
        let lines = lines.map(|it| printable(&format!("{}: {}", it.who, it.message)));
        lines.collect()
    }

    fn title(&self) -> String {
        let at = words::time(self.now);
        let place = match &self.namespace {
            Some(namespace) => format!("namespace {namespace}"),
            None => "all namespaces".to_owned(),
        };
        match &self.view {
            None => "loading…".to_owned(),
            Some(View::All(all)) => {
                let count = all.limits.len().saturating_add(all.more);
                format!(
                    "{place}: {}, {} waiting  {at}",
                    words::limits_and_locks(count),
                    all.waiting
                )
            }
            Some(View::Limit(it)) => {
                let line = &it.line;
                let state = match line.state.as_str() {
                    "" => String::new(),
                    state => format!(", {state}"),
                };
                format!(
                    "{} {}/{}: {} in use of {}, {} waiting{state}  {at}",
                    line.kind,
                    line.namespace,
                    line.key,
                    line.in_use,
                    slots(line),
                    line.blocked
                )
            }
            Some(View::Why(why)) => why.headline(),
            Some(View::Found(found)) => {
                let count = found.limits.len().saturating_add(found.requests.len());
                format!("{place}: {count} found")
            }
            Some(View::Gone { message }) => printable(message),
        }
    }

    fn table(&self, room: u16) -> Table<'_> {
        let bar = columns::bar_width(room);
        let (headings, rows): (&[&str], Vec<(Vec<String>, Style)>) = match &self.view {
            Some(View::Limit(limit)) => {
                let holders = limit.holders.iter().map(|it| self.person("holds", it));
                let place = |it: &RequestRow| it.place.clone().unwrap_or_else(|| "-".to_owned());
                let queue = limit.queue.iter().map(|it| self.person(&place(it), it));
                let people = holders.chain(queue).map(|it| (Vec::from(it), Style::new()));
                (&PEOPLE, people.collect())
            }
            Some(View::Found(found)) => {
                let limits = found.limits.iter().map(|it| self.limit_cells(it, bar));
                let requests = found.requests.iter().map(|it| self.search_result_cells(it));
                let rows = limits
                    .chain(requests)
                    .map(|it| (Vec::from(it), Style::new()));
                (&LIMITS, rows.collect())
            }
            Some(View::All(all)) => {
                let limits = all.limits.iter();
                let rows = limits.map(|it| (Vec::from(self.limit_cells(it, bar)), color(it)));
                (&LIMITS, rows.collect())
            }
            Some(View::Why(_) | View::Gone { .. }) | None => (&[], Vec::new()),
        };
        let texts = rows.iter().map(|(cells, _)| cells.as_slice());
        let widths = columns::widths(headings, texts, room);
        let rows = rows.into_iter().map(|(cells, style)| {
            let cells = cells.iter().zip(&widths);
            let cells = cells.map(|(text, width)| columns::shortened(text, *width));
            Row::new(cells.collect::<Vec<_>>()).style(style)
        });
        Table::new(rows, widths.iter().map(|it| Constraint::Length(*it)))
            .header(Row::new(headings.iter().copied()))
            .row_highlight_style(Style::new().add_modifier(Modifier::REVERSED))
    }

    fn limit_cells(&self, it: &Line, bar: u16) -> [String; 8] {
        [
            it.namespace.clone(),
            words::short(it.kind, &it.key),
            columns::bar(it.in_use, it.slots, bar),
            it.in_use.to_string(),
            slots(it),
            it.blocked.to_string(),
            self.age(it.since),
            it.state.clone(),
        ]
    }

    /// Formats a pod or claim in the search results, using the columns of the limit table.
    fn search_result_cells(&self, it: &RequestRow) -> [String; 8] {
        let name = format!("{} {}", it.kind, it.name);
        let state = it.state.as_deref().unwrap_or_default();
        let (namespace, age) = (it.namespace.clone(), self.age(Some(it.since)));
        let [bar, in_use, slots, waiting] = Default::default();
        [
            namespace,
            name,
            bar,
            in_use,
            slots,
            waiting,
            age,
            printable(state),
        ]
    }

    /// Formats a holder, or a waiting request with its queue position.
    fn person(&self, place: &str, it: &RequestRow) -> [String; 7] {
        let owner = it.owner.as_deref().unwrap_or_default();
        let who = match it.count {
            1 => it.short(),
            count => format!("{} and {} more", it.short(), count.saturating_sub(1)),
        };
        let slots = it.slots.map(|it| it.to_string());
        let more = it.message.as_ref().or(it.note.as_ref());
        [
            place.to_owned(),
            it.namespace.clone(),
            who,
            printable(owner),
            slots.or_else(|| it.mode.clone()).unwrap_or_default(),
            self.age(Some(it.since)),
            more.map(|it| printable(it)).unwrap_or_default(),
        ]
    }

    fn age(&self, since: Option<Time>) -> String {
        since
            .map(|it| words::age(self.now, it.0))
            .unwrap_or_default()
    }
}

/// Returns an upper bound on the number of lines of `text` when wrapped at `width`.
fn lines(text: &str, width: u16) -> usize {
    // Word wrapping can break a line up to one word early.
    let width = usize::from(width).saturating_sub(WORD_WIDTH).max(1);
    text.chars().count().div_ceil(width)
}

fn answer(why: &Answer) -> String {
    let command = why.command.as_ref();
    let remedy = command.map(|it| format!("\nsuggested fix: {it}\n"));
    format!(
        "{}\n\n{}\n{}",
        why.reason,
        printable(&why.message),
        remedy.unwrap_or_default()
    )
}

fn limit(line: &Line) -> Option<Subject> {
    Subject::one(line.kind, &line.namespace, &line.key)
}

fn request(person: &RequestRow) -> Option<Subject> {
    Subject::one(person.kind, &person.namespace, &person.name)
}

fn slots(line: &Line) -> String {
    line.slots
        .map_or_else(|| "-".to_owned(), |it| it.to_string())
}

fn color(line: &Line) -> Style {
    match line.tone {
        "bad" => Style::new().fg(Color::Red),
        "notable" => Style::new().fg(Color::Yellow),
        _ => Style::new(),
    }
}

#[cfg(test)]
#[path = "screen_tests.rs"]
mod tests;

//! `sluice top`: a live terminal display of limits, holders and queues, built on the same views as
//! `sluice ui`.

mod columns;
mod grid;
mod screen;

use std::io::{self, IsTerminal as _};
use std::sync::Arc;
use std::time::Duration;

use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event, KeyEvent, KeyEventKind};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use crate::cli::args::Scope;
use crate::cli::args::seconds;
use crate::cli::error::CliError;
use crate::cli::live::detail_loader::DetailLoader;
use crate::cli::live::live_snapshot::SnapshotPublisher;
use crate::cli::live::views::view;
use crate::cli::live::watches::Live;
use crate::cli::output;
use screen::{KeyAction, Screen};

/// The capacity of the key event channel.
const KEYS_MAX: usize = 16;
/// How often the input thread checks whether it should exit.
const KEY_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Arguments of `sluice top`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  sluice top
  sluice top -A --interval 5

Keys: Up/Down to select a row, Enter to open it, Escape to go back, / to search, q to quit.")]
pub(crate) struct Arguments {
    /// Show limits and locks in all namespaces.
    #[arg(short = 'A', long)]
    all_namespaces: bool,
    /// Minimum interval between updates, in seconds.
    #[arg(long, value_name = "TIME", default_value_t = 1, value_parser = |text: &str| seconds::parse(text).map(std::num::NonZeroU16::get))]
    interval: u16,
    /// Highest priority that sluice.dev/priority can raise a pod to. Defaults to the value that the
    /// controller publishes in its Lease.
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    max_priority: Option<i32>,
    #[command(flatten)]
    scope: Scope,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let unusable = if !io::stdout().is_terminal() {
        Some("standard output is not a terminal")
    } else if !output::can_redraw() {
        Some("TERM indicates that this terminal does not support escape sequences")
    } else {
        None
    };
    if let Some(reason) = unusable {
        return Err(CliError::Terminal(io::Error::other(reason)));
    }

    // Connect before entering raw mode, so that errors print normally.
    let live = Live::start(&arguments.scope, arguments.max_priority).await?;
    let requested = (!arguments.all_namespaces).then_some(&*live.namespace);
    let namespace = live.view_namespace(requested).await?;
    let live = Arc::new(live);
    let snapshots = SnapshotPublisher::spawn(Arc::clone(&live));

    let mut terminal = ratatui::try_init().map_err(CliError::Terminal)?;
    let interval = Duration::from_secs(u64::from(arguments.interval));
    let result = event_loop(
        &mut terminal,
        Screen::new(namespace),
        (&snapshots, DetailLoader::new(live)),
        interval,
    )
    .await;
    ratatui::restore();
    result
}

async fn event_loop(
    terminal: &mut DefaultTerminal,
    mut screen: Screen,
    (snapshots, mut details): (&SnapshotPublisher, DetailLoader),
    interval: Duration,
) -> Result<(), CliError> {
    let (sender, mut keys) = mpsc::channel(KEYS_MAX);
    // Reading keys blocks, so it needs a thread. The thread exits when the receiver is dropped.
    std::thread::spawn(move || read_keys(&sender));

    let mut snapshots = snapshots.subscribe();
    let mut next = Instant::now();
    loop {
        terminal
            .draw(|frame| screen.draw(frame))
            .map_err(CliError::Terminal)?;

        let snapshot = async {
            sleep_until(next).await;
            snapshots.changed().await
        };
        tokio::select! {
            biased;
            key = keys.recv() => match key.map(|key| screen.press(key)) {
                Some(KeyAction::Quit) | None => return Ok(()),
                Some(KeyAction::Refresh) => {}
                Some(KeyAction::Ignore) => continue,
            },
            changed = snapshot => match changed {
                Ok(()) => next = Instant::now() + interval,
                Err(_) => return Ok(()),
            },
        }

        if let Some(snapshot) = &*snapshots.borrow_and_update() {
            details.load(screen.route(), snapshot);
            let current = view(snapshot, screen.route(), screen.namespace());
            let warnings = snapshot.warnings(screen.namespace());
            screen.set_view(
                current,
                snapshot.cluster.now,
                warnings,
                &snapshot.cluster.visibility.notes,
            );
        }
    }
}

/// Forwards key presses. A terminal resize is sent as a null key, to trigger a redraw.
fn read_keys(sender: &mpsc::Sender<KeyEvent>) {
    while !sender.is_closed() {
        let event = match event::poll(KEY_POLL_INTERVAL) {
            Ok(true) => event::read(),
            Ok(false) => continue,
            Err(error) => Err(error),
        };
        let key = match event {
            Ok(Event::Key(key)) if key.kind != KeyEventKind::Release => key,
            Ok(Event::Resize(..)) => event::KeyCode::Null.into(),
            Ok(_) => continue,
            Err(_) => return,
        };
        if sender.blocking_send(key).is_err() {
            return;
        }
    }
}

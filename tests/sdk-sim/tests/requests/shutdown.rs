//! The warning about guards that outlive their client.

use std::io::{self, Write};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use sluice_sdk_sim::workload::Limit;
use tracing::Level;

use super::{ONE_SLOT, connect, start};

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Closes a client that has acquired a limit and a lock, and returns its warnings.
async fn warnings_at_close(is_guard_alive: bool) -> String {
    let connection = connect(&start(&[ONE_SLOT, Limit::Lock]));
    let client = connection.builder(None).build().unwrap();
    let slots = client.concurrency("l0").lock("l1").acquire().await.unwrap();
    let _alive = is_guard_alive.then_some(slots);

    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt().with_max_level(Level::WARN);
    let capture =
        tracing::subscriber::set_default(subscriber.with_writer(move || writer.clone()).finish());
    let report = client.close(Duration::from_secs(10)).await;
    assert_eq!(report.is_clean(), !is_guard_alive);
    drop(capture);

    String::from_utf8(log.0.lock().unwrap().clone()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn close_warns_only_about_live_guards() {
    let log = warnings_at_close(true).await;
    assert!(
        log.contains("still in use at shutdown") && log.contains("limit l0, lock l1"),
        "{log}"
    );
    assert_eq!(warnings_at_close(false).await, "");
}

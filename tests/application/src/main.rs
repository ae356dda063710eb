//! Uses the SDK beside reqwest, kube and anyhow. Needs a controller, and a limit named `db`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustls::crypto::{CryptoProvider, GetRandomFailed, SecureRandom, aws_lc_rs};
use sluice::client::Client;

const TIMEOUT: Duration = Duration::from_secs(60);

/// A random number generator that records whether its provider is in use.
#[derive(Debug)]
struct RecordingRandom(AtomicBool);

static RANDOM: RecordingRandom = RecordingRandom(AtomicBool::new(false));

impl SecureRandom for RecordingRandom {
    fn fill(&self, buffer: &mut [u8]) -> Result<(), GetRandomFailed> {
        self.0.store(true, Ordering::Relaxed);
        aws_lc_rs::default_provider().secure_random.fill(buffer)
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    acquire_and_close(Client::try_default().await?).await?;
    reqwest::Client::builder().build()?;

    let provider = CryptoProvider {
        secure_random: &RANDOM,
        ..aws_lc_rs::default_provider()
    };
    ensure!(
        provider.install_default().is_ok(),
        "a default provider was already installed"
    );
    acquire_and_close(Client::try_default().await?).await?;
    ensure!(
        RANDOM.0.load(Ordering::Relaxed),
        "the application's provider was not used"
    );

    acquire_and_close(Client::from_kube(kube::Client::try_default().await?)?).await?;

    let report = format!(
        "{:?}",
        load_orders().await.err().context("the body succeeded")?
    );
    ensure!(
        report.contains("failed to load the orders") && report.contains("os error"),
        "{report}"
    );
    Ok(())
}

async fn acquire_and_close(client: Client) -> Result<()> {
    let key = String::from("db");
    let slots = client.concurrency(&key).timeout(TIMEOUT).acquire().await?;
    ensure!(slots.token(&key).is_some(), "no fencing token");
    slots.release().await?;
    ensure!(
        client.close(TIMEOUT).await.is_clean(),
        "a claim was not released"
    );
    Ok(())
}

async fn load_orders() -> Result<Vec<u8>> {
    let client = Client::embedded([("db", 1)])?;
    let load = async |_: &_| std::fs::read("missing.csv").context("failed to load the orders");
    Ok(client.concurrency("db").run(load).await?)
}

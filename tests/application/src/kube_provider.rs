//! Checks that kube's feature `aws-lc-rs` selects the SDK's TLS provider. Needs a cluster.

use anyhow::{Context as _, Result, ensure};
use rustls::NamedGroup;
use rustls::crypto::CryptoProvider;
use sluice::client::Client;

#[tokio::main]
async fn main() -> Result<()> {
    let limits = Client::try_default().await?.look("db").await;
    ensure!(
        limits.iter().any(|limit| limit.found.is_some()),
        "failed to read limit db"
    );

    let provider = CryptoProvider::get_default().context("no provider was installed")?;
    // ring has no post-quantum key exchange.
    let mut groups = provider.kx_groups.iter();
    ensure!(
        groups.any(|group| group.name() == NamedGroup::X25519MLKEM768),
        "the provider is not aws-lc-rs"
    );
    Ok(())
}

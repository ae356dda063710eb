//! The Rust contender of `benches/clients/compare.py`, which documents the commands.

use std::error::Error;
use std::time::{SystemTime, UNIX_EPOCH};

use sluice::client::{Client, Wait as _};

/// Returns the seconds since the Unix epoch, which all processes of a host agree on.
fn now() -> Result<f64, Box<dyn Error>> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64())
}

#[tokio::main(flavor = "current_thread")]
async fn connect() -> Result<Client, Box<dyn Error>> {
    Ok(Client::try_default().await?)
}

fn main() -> Result<(), Box<dyn Error>> {
    // `cargo bench` passes `--bench`, and has no commands to send.
    if std::env::args().any(|argument| argument == "--bench") {
        println!("this is a worker; run benches/clients/compare.py");
        return Ok(());
    }

    let client = connect()?;
    let mut held = None;
    for line in std::io::stdin().lines() {
        let line = line?;
        let (command, key) = line.split_once(' ').ok_or("expected COMMAND KEY")?;
        let started = now()?;
        match command {
            "acquire" => held = Some(client.concurrency(key).acquire().wait()?),
            "release" => held.take().ok_or("nothing is held")?.release().wait()?,
            "cycle" => client.concurrency(key).acquire().wait()?.release().wait()?,
            "take" => client.rate_limit(key).acquire().wait()?,
            _ => return Err(format!("unknown command {command}").into()),
        }
        println!("{started} {}", now()?);
    }
    client.close(std::time::Duration::from_secs(10)).wait()?;
    Ok(())
}

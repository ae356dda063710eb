//! Runs the usage script and parses its output.

use std::ffi::OsString;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use tokio::io::AsyncReadExt as _;
use tokio::process::Command;

use super::lines::parse_uses;
use super::uses::Use;
use crate::cli::error::CliError;
use crate::cli::output::table::printable;

/// Maximum run time of the script.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum output size, in bytes.
const BYTES_MAX: u64 = 4_000_000;

/// Runs the script and returns the uses it prints. Any failure discards the output, since a partial
/// list would undercount.
pub(super) async fn run(command: &[OsString]) -> Result<Vec<Use>, CliError> {
    let [program, arguments @ ..] = command else {
        return Err(CliError::Usage("no command specified".to_owned()));
    };

    let name = printable(&program.to_string_lossy());
    let failed =
        |reason: String| CliError::Unfinished(format!("{name} {reason}; nothing was reported"));
    let (status, printed) = tokio::time::timeout(TIMEOUT, output(program, arguments))
        .await
        .map_err(|_| failed(format!("timed out after {} s", TIMEOUT.as_secs())))?
        .map_err(|error| failed(format!("could not be run: {error}")))?;

    if printed.len() as u64 > BYTES_MAX {
        return Err(failed(format!("printed more than {BYTES_MAX} bytes")));
    }
    if !status.success() {
        return Err(failed(format!("failed ({status})")));
    }
    parse_uses(&String::from_utf8_lossy(&printed)).map_err(|error| failed(error.to_string()))
}

/// Runs the script and captures its stdout; stderr is inherited. Dropping the future kills the
/// script.
async fn output(
    program: &OsString,
    arguments: &[OsString],
) -> std::io::Result<(ExitStatus, Vec<u8>)> {
    let mut child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;

    let mut printed = Vec::new();
    if let Some(stdout) = child.stdout.take() {
        let mut bounded = stdout.take(BYTES_MAX + 1);
        bounded.read_to_end(&mut printed).await?;
    }
    Ok((child.wait().await?, printed))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn script(text: &str) -> Vec<OsString> {
        ["sh", "-c", text].map(OsString::from).into()
    }

    #[tokio::test]
    async fn failing_script_reports_nothing() {
        assert_eq!(run(&script("echo ws-1 2")).await.unwrap().len(), 1);
        for (text, reason) in [
            ("echo ws-1; exit 3", "exit status: 3"),
            ("yes", "bytes"),
            ("echo a b c", "in line 1"),
        ] {
            let message = run(&script(text)).await.unwrap_err().to_string();
            assert!(
                message.contains(reason) && message.contains("nothing was reported"),
                "{message}"
            );
        }
        let missing = [OsString::from("/no/such/script")];
        let message = run(&missing).await.unwrap_err().to_string();
        assert!(message.contains("could not be run"), "{message}");
    }
}

//! Regenerates the reference pages and the chart's annotation key lists. `just generate` runs it.

mod annotation_table;
mod api_page;
mod cli_page;

use std::error::Error;
use std::path::{Path, PathBuf};

fn main() -> Result<(), Box<dyn Error>> {
    for (file, text) in render()? {
        std::fs::write(path(file), text)
            .map_err(|error| format!("failed to write {file}: {error}"))?;
    }
    Ok(())
}

/// Returns each generated file with its content.
fn render() -> Result<[(&'static str, String); 4], serde_json::Error> {
    Ok([
        ("docs/api.md", api_page::render_reference()?),
        ("docs/cli.md", cli_page::render()),
        ("docs/metrics.md", cli_page::render_metrics()),
        (
            "charts/sluice/templates/_keys.tpl",
            annotation_table::render_chart_keys(),
        ),
    ])
}

fn path(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .join(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_files_are_up_to_date() {
        for (file, text) in render().unwrap() {
            assert!(
                std::fs::read_to_string(path(file)).unwrap() == text,
                "{file} is out of date: run `cargo run --bin sluice-dev`"
            );
        }
    }
}

//! Checks that the chart's annotation key lists match the table they are generated from.

use crate::support::repository;

const FILE: &str = "charts/sluice/templates/_keys.tpl";

/// `SLUICE_BLESS=1` regenerates the file.
#[test]
fn key_lists_are_up_to_date() {
    let rendered = sluice::api::render_chart_keys();
    let path = repository().join(FILE);
    if std::env::var_os("SLUICE_BLESS").is_some() {
        std::fs::write(&path, &rendered).unwrap();
    }
    assert_eq!(
        std::fs::read_to_string(&path).unwrap(),
        rendered,
        "{FILE} is out of date: run `SLUICE_BLESS=1 tests/run --test it chart::keys`"
    );
}

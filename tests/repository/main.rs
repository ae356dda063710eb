//! Checks of the repository's files. They build no part of the product, so `.ci/lint` runs them.
#![cfg(test)]

mod architecture;
mod documents;
mod files;
#[allow(dead_code, reason = "`tests/it` uses the rest")]
mod markdown;
mod release;

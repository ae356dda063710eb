//! The address of the manual.
//!
//! Installed binaries keep printing their links, and GitHub cannot redirect them. Add each new section to
//! `RELEASED_LINKS` in `tests/repository/documents.rs`.

/// Returns the address of a section of the manual, such as `runbook.md#a-lock-is-stuck`.
pub fn manual(section: &str) -> String {
    format!("{}/blob/main/docs/{section}", env!("CARGO_PKG_REPOSITORY"))
}

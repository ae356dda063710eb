//! Checks that every type and trait in the SDK's public API has an example.
//!
//! The test reads the source, because rustdoc has no lint for this. Doctests verify that the
//! examples compile and run.

use std::collections::{BTreeMap, BTreeSet};

use crate::support::files;
use crate::support::{read_repository_file, repository};

/// Prefixes of lines that declare a type or a trait.
const DECLARATIONS: [&str; 4] = ["pub struct ", "pub enum ", "pub trait ", "pub type "];
const HIDDEN: &str = "#[doc(hidden)]";

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric())
}

/// Returns the types and traits that `lib` exports and `source` declares, and whether each has an example.
fn examples<'a>(lib: &str, source: &'a str) -> BTreeMap<&'a str, bool> {
    let exports = lib.split(';').filter(|it| it.contains("pub use "));
    let exports = exports.filter(|it| !it.contains(HIDDEN));
    let exported: BTreeSet<&str> = exports.flat_map(words).collect();
    let mut found = BTreeMap::new();
    for block in source.split("\n\n").filter(|it| !it.contains(HIDDEN)) {
        let mut has_example = false;
        for line in block.lines() {
            has_example |= line.starts_with("/// ```");
            let declared = DECLARATIONS.iter().find_map(|it| line.strip_prefix(it));
            let name = declared.and_then(|it| words(it).next());
            if let Some(name) = name.filter(|it| exported.contains(it)) {
                // A hidden module may have a type of the same name.
                *found.entry(name).or_default() |= has_example;
            }
        }
    }
    found
}

#[test]
fn every_sdk_type_and_trait_has_an_example() {
    for folder in ["crates/client/src", "crates/bridge/src"] {
        let mut paths = Vec::new();
        files(&repository().join(folder), "rs", &mut paths);
        let sources = paths.iter().map(|it| std::fs::read_to_string(it).unwrap());
        let source = sources.collect::<Vec<_>>().join("\n");
        let mut found = examples(&read_repository_file(&format!("{folder}/lib.rs")), &source);
        assert!(found.len() > 15, "{folder}: only {found:?}");
        found.retain(|_, has_example| !*has_example);
        assert!(found.is_empty(), "{folder}: no example: {found:?}");
    }
}

#[test]
fn missing_example_is_detected() {
    let lib = "mod a;\n\npub use a::{A, B,\n    C, E};\n#[doc(hidden)]\npub use a::D;\n";
    let source = "/// ```\n/// a();\n/// ```\n#[must_use]\npub struct A;\n\n/// B.\npub enum B {}\n\n\
                  pub trait C {\n    /// ```\n    /// ```\n    fn c();\n}\n\npub struct D;\n\n\
                  #[doc(hidden)]\npub struct E;\n";
    let expected = BTreeMap::from([("A", true), ("B", false), ("C", false)]);
    assert_eq!(examples(lib, source), expected);
}

//! Parses `tests/sim/bugs.txt`, which describes every seeded bug and the check that catches it.

/// Where the list is. It is read at run time, so a change of it needs no build.
const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/bugs.txt");

/// A seeded bug in the list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// Its name: that of a [`Bug`](super::Bug), or of a bug that only the core itself can have.
    pub name: String,
    /// What it does wrong.
    pub what: String,
    /// What catches it.
    pub check: Check,
}

/// What catches a bug.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Check {
    /// Each of these seeds.
    Seeds(Vec<u64>),
    /// The directed run of this name.
    Order(String),
    /// The directed test of this name, which failed while the core had the bug.
    Test(String),
}

impl Check {
    fn read(text: &str) -> Option<Self> {
        let (kind, which) = text.split_once(": ")?;
        match kind {
            "seeds" => {
                let seeds = which.split(", ").map(str::parse);
                Some(Self::Seeds(seeds.collect::<Result<_, _>>().ok()?))
            }
            "run" => Some(Self::Order(which.to_owned())),
            "test" => Some(Self::Test(which.to_owned())),
            _ => None,
        }
    }
}

/// The list, or why it cannot be read.
pub fn entries() -> Result<Vec<Entry>, String> {
    let text = std::fs::read_to_string(PATH).map_err(|error| format!("{PATH}: {error}"))?;
    let lines = text
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines
        .map(|line| entry(line).ok_or_else(|| format!("{PATH} has a bad line: {line}")))
        .collect()
}

fn entry(line: &str) -> Option<Entry> {
    let mut parts = line.split(" | ");
    let (name, what) = (parts.next()?.to_owned(), parts.next()?.to_owned());
    let check = Check::read(parts.next()?)?;
    Some(Entry { name, what, check })
}

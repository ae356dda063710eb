//! Splits a stream of bytes into log entries, and passes their records to a [`Log`].
//!
//! An entry is a line, a cell of a CSV row, or a JSON document that is indented or too long for a
//! line. Documents are streamed, so memory use depends on the records, not on the size of the input.

use std::borrow::Cow;
use std::cell::Cell;
use std::io::{self, BufRead, Read};

use super::csv;
use super::log::Log;
use super::parse::{parse, parse_document};
use super::record::{Record, TARGET};

/// Maximum size of a line in bytes, and of the part of a document between two values that can contain
/// records. A longer line is skipped, as is the rest of such a document.
pub(super) const ENTRY_BYTES_MAX: usize = 16 << 20;
/// Maximum number of records in the whole input.
const RECORDS_MAX: u64 = 10_000_000;
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// The reason why an input cannot be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum InputError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the input is compressed; decompress it first, as in `zcat FILE | sluice history`")]
    Compressed,
    #[error("the input is UTF-16; convert it first with `iconv -f UTF-16 -t UTF-8`")]
    Utf16,
    #[error("the input has more than {RECORDS_MAX} history lines; export a shorter period")]
    TooMany,
}

/// The number of entries of each kind.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(super) struct Counts {
    pub(super) lines: u64,
    pub(super) records: u64,
    /// Entries that mention the history target, but contain no valid record.
    pub(super) invalid: u64,
    pub(super) oversized: u64,
}

/// A reader for any number of consecutive inputs.
pub(super) struct Reader {
    log: Log,
    counts: Counts,
}

impl Reader {
    pub(super) fn new(log: Log) -> Self {
        Self {
            log,
            counts: Counts::default(),
        }
    }

    /// Reads one input to its end.
    pub(super) fn read(&mut self, mut input: impl BufRead) -> Result<(), InputError> {
        check_encoding(input.fill_buf()?)?;
        let mut lines = Lines::open(input)?;
        let column = csv::message_column(&String::from_utf8_lossy(&lines.current));

        while !lines.current.is_empty() {
            match column {
                None if starts_document(&lines.current) => {
                    self.read_document(&mut lines)?;
                    continue;
                }
                None => self.on_line(&lines.current)?,
                Some(column) => {
                    let cell = csv::cells(&String::from_utf8_lossy(&lines.current)).nth(column);
                    self.on_line(cell.unwrap_or_default().as_bytes())?;
                }
            }
            lines.next_line()?;
        }
        Ok(())
    }

    /// Adds the records of one line.
    pub(super) fn on_line(&mut self, line: &[u8]) -> Result<(), InputError> {
        self.counts.lines += 1;
        if line.len() > ENTRY_BYTES_MAX {
            self.counts.oversized += 1;
            return Ok(());
        }

        let text = decode(line);
        if text.contains(TARGET) {
            let mut records = Vec::new();
            parse(&text, &mut records);
            self.counts.invalid += u64::from(records.is_empty());
            for record in records {
                self.add(record);
            }
        }
        self.check_record_count()
    }

    pub(super) fn finish(self) -> (Log, Counts) {
        (self.log, self.counts)
    }

    /// Reads the document that starts in the current line, and advances to the entry after it.
    fn read_document(&mut self, lines: &mut Lines<impl BufRead>) -> Result<(), InputError> {
        let first_line = lines.number;
        let margin = indentation(&lines.current);
        let records_before = self.counts.records;

        let budget = Cell::new(ENTRY_BYTES_MAX);
        let mut document = Document {
            lines,
            position: 0,
            budget: &budget,
            mentions_target: false,
        };
        let renew_budget = || budget.set(ENTRY_BYTES_MAX);
        let parsed = parse_document(&mut document, &renew_budget, &mut |record| self.add(record));
        let (end, mentions_target) = (document.position, document.mentions_target);

        let is_complete = match parsed {
            Ok(()) => true,
            Err(error) if error.is_io() => return Err(InputError::Io(error.into())),
            Err(_) => false,
        };
        let failed_in_first_line = !is_complete && lines.number == first_line;
        if failed_in_first_line || budget.get() == 0 {
            self.counts.oversized += 1;
        } else if mentions_target && (!is_complete || self.counts.records == records_before) {
            self.counts.invalid += 1;
        }

        if is_complete {
            // Another page of a response can follow in the same line.
            lines.restart_at(end)?;
        } else {
            // The line after a truncated document is an entry. The indented rest of a damaged one is
            // not, because it can contain a tenant's text.
            if failed_in_first_line || lines.is_continuation {
                lines.next_line()?;
            }
            while indentation(&lines.current) > margin {
                lines.next_line()?;
            }
        }
        self.counts.lines += lines.number - first_line;
        self.check_record_count()
    }

    fn add(&mut self, record: Record) {
        self.counts.records += 1;
        if self.counts.records <= RECORDS_MAX {
            self.log.add(record);
        }
    }

    fn check_record_count(&self) -> Result<(), InputError> {
        if self.counts.records > RECORDS_MAX {
            Err(InputError::TooMany)
        } else {
            Ok(())
        }
    }
}

/// A cursor over the lines of an input. A line that exceeds [`ENTRY_BYTES_MAX`] has several parts.
struct Lines<R> {
    input: R,
    /// The current line or part, with its line break. Empty at the end of the input.
    current: Vec<u8>,
    /// The number of line breaks before `current`.
    number: u64,
    /// Whether `current` is a later part of its line.
    is_continuation: bool,
}

impl<R: BufRead> Lines<R> {
    fn open(input: R) -> io::Result<Self> {
        let mut lines = Self {
            input,
            current: Vec::new(),
            number: 0,
            is_continuation: false,
        };
        lines.next_part()?;
        Ok(lines)
    }

    fn next_part(&mut self) -> io::Result<()> {
        self.is_continuation = self.current.last().is_some_and(|last| *last != b'\n');
        self.number += u64::from(self.current.ends_with(b"\n"));
        self.current.clear();
        self.fill()?;

        // Each of several concatenated files can start with a mark.
        let is_whole_line = !self.is_continuation && self.current.len() <= ENTRY_BYTES_MAX;
        if is_whole_line && self.current.starts_with(BYTE_ORDER_MARK) {
            self.current.drain(..BYTE_ORDER_MARK.len());
        }
        Ok(())
    }

    /// Treats the bytes from `position` in the current part as the start of a line.
    fn restart_at(&mut self, position: usize) -> io::Result<()> {
        self.current.drain(..position);
        self.is_continuation = false;
        self.fill()
    }

    /// Extends the current part to the end of its line, or to one byte more than an entry may have.
    fn fill(&mut self) -> io::Result<()> {
        if !self.current.ends_with(b"\n") {
            let remaining = ENTRY_BYTES_MAX + 1 - self.current.len();
            let mut part = self.input.by_ref().take(remaining as u64);
            part.read_until(b'\n', &mut self.current)?;
        }
        Ok(())
    }

    fn next_line(&mut self) -> io::Result<()> {
        self.next_part()?;
        while self.is_continuation {
            self.next_part()?;
        }
        Ok(())
    }
}

/// The input from the start of the current line. It ends early if the budget is exhausted.
struct Document<'a, R> {
    lines: &'a mut Lines<R>,
    /// The number of bytes that were read from the current part.
    position: usize,
    /// The number of bytes that may still be read.
    budget: &'a Cell<usize>,
    /// Whether a part that was read to its end mentions the history target.
    mentions_target: bool,
}

impl<R: BufRead> Read for Document<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.position == self.lines.current.len() {
            self.mentions_target =
                self.mentions_target || decode(&self.lines.current).contains(TARGET);
            self.lines.next_part()?;
            self.position = 0;
        }

        let rest = self.lines.current.get(self.position..).unwrap_or_default();
        let length = rest.take(self.budget.get() as u64).read(buffer)?;
        self.position += length;
        self.budget.set(self.budget.get() - length);
        Ok(length)
    }
}

/// Returns whether `line` starts an indented JSON object, or a document that is too long for a line.
fn starts_document(line: &[u8]) -> bool {
    let is_long_json = line.len() > ENTRY_BYTES_MAX && matches!(line.first(), Some(b'{' | b'['));
    is_long_json || line.trim_ascii() == b"{"
}

fn indentation(line: &[u8]) -> usize {
    line.len() - line.trim_ascii_start().len()
}

fn decode(line: &[u8]) -> Cow<'_, str> {
    // `from_utf8` is several times faster than the lossy conversion on valid input.
    str::from_utf8(line).map_or_else(|_| String::from_utf8_lossy(line), Into::into)
}

/// Rejects an input whose first bytes show that it is not UTF-8 text.
fn check_encoding(start: &[u8]) -> Result<(), InputError> {
    match start {
        // gzip, zstd and zip
        [0x1f, 0x8b, ..] | [0x28, 0xb5, 0x2f, 0xfd, ..] | [b'P', b'K', 3, 4, ..] => {
            Err(InputError::Compressed)
        }
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => Err(InputError::Utf16),
        _ => Ok(()),
    }
}

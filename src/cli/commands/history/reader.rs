//! Splits a stream of bytes into log entries, and passes their records to a [`Log`].
//!
//! An entry is a line, a cell of a CSV row, a JSON object that is indented over several lines, or a
//! part of a larger JSON document. Only entries that mention the history target are parsed. Memory
//! use depends on the records, not on other lines.

use std::io::BufRead as _;

use super::csv;
use super::log::Log;
use super::parse::parse;
use super::record::{Record, TARGET};
use super::splitter::{ENTRY_BYTES_MAX, Part, Splitter};

/// Maximum number of records in the whole input.
const RECORDS_MAX: u64 = 10_000_000;

/// The reason why an input cannot be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum InputError {
    #[error(transparent)]
    Io(#[from] std::io::Error),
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

/// An incremental reader for any number of consecutive inputs.
pub(super) struct Reader {
    log: Log,
    counts: Counts,
    is_inside_input: bool,
    line: Vec<u8>,
    /// The indentation and the lines so far of an indented JSON object.
    object: Option<(usize, Vec<u8>)>,
    /// The scanner for a JSON document that exceeds the size of an entry.
    splitter: Option<Splitter>,
    /// The format of the current input, which its first line determines.
    layout: Option<Layout>,
    records: Vec<Record>,
}

#[derive(Clone, Copy)]
enum Layout {
    Lines,
    /// CSV, with the index of the message column.
    Csv(usize),
}

impl Reader {
    pub(super) fn new(log: Log) -> Self {
        Self {
            log,
            counts: Counts::default(),
            is_inside_input: false,
            line: Vec::new(),
            object: None,
            splitter: None,
            layout: None,
            records: Vec::new(),
        }
    }

    /// Reads the next bytes of the current input.
    pub(super) fn feed(&mut self, mut bytes: &[u8]) -> Result<(), InputError> {
        if !std::mem::replace(&mut self.is_inside_input, true) {
            check_encoding(bytes)?;
        }

        while !bytes.is_empty() {
            if self.splitter.is_some() {
                bytes = self.split(bytes);
                continue;
            }

            bytes.read_until(b'\n', &mut self.line)?;
            let pending = self.object.as_ref().map_or(0, |(_, object)| object.len());
            let is_json = pending > 0 || self.line.starts_with(b"{") || self.line.starts_with(b"[");
            if is_json && pending + self.line.len() > ENTRY_BYTES_MAX {
                let mut start = self.object.take().unwrap_or_default().1;
                start.append(&mut self.line);
                self.splitter = Some(Splitter::default());
                // Text after the closing bracket shows that this is not a JSON document.
                let rest = self.split(&start);
                self.counts.oversized += u64::from(!rest.trim_ascii().is_empty());
            } else if self.line.ends_with(b"\n") {
                self.end_line();
            } else {
                self.line.truncate(ENTRY_BYTES_MAX + 1);
            }
        }

        if self.counts.records > RECORDS_MAX {
            Err(InputError::TooMany)
        } else {
            Ok(())
        }
    }

    /// Ends the current input, whose last line may lack a line break.
    pub(super) fn end_input(&mut self) {
        if !self.line.is_empty() {
            self.end_line();
        }
        self.end_object();
        self.counts.invalid += u64::from(self.splitter.take().is_some());

        self.is_inside_input = false;
        self.layout = None;
    }

    pub(super) fn finish(self) -> (Log, Counts) {
        (self.log, self.counts)
    }

    /// Passes bytes to the splitter, and returns those after the end of its document.
    fn split<'a>(&mut self, bytes: &'a [u8]) -> &'a [u8] {
        let Some(mut splitter) = self.splitter.take() else {
            return bytes;
        };

        let rest = splitter.feed(bytes, &mut |part| match part {
            Part::Value(value) => self.on_entry(value),
            Part::Oversized => self.counts.oversized += 1,
        });
        if rest.is_none() {
            self.splitter = Some(splitter);
        }
        rest.unwrap_or_default()
    }

    fn end_line(&mut self) {
        self.counts.lines += 1;
        let mut line = std::mem::take(&mut self.line);
        self.on_line(line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&line));
        line.clear();
        self.line = line;
    }

    fn on_line(&mut self, line: &[u8]) {
        let layout = *self.layout.get_or_insert_with(|| {
            csv::message_column(&String::from_utf8_lossy(line)).map_or(Layout::Lines, Layout::Csv)
        });
        if let Layout::Csv(column) = layout {
            let cell = csv::cells(&String::from_utf8_lossy(line)).nth(column);
            return self.on_entry(cell.unwrap_or_default().as_bytes());
        }

        let indentation = line.len() - line.trim_ascii_start().len();
        let content = line.trim_ascii();
        if let Some((outer, object)) = &mut self.object {
            let is_inside = indentation > *outer;
            if is_inside || content.starts_with(b"}") {
                object.extend_from_slice(content);
                if !is_inside {
                    self.end_object();
                }
                return;
            }
            self.end_object();
        }

        match content {
            b"{" => self.object = Some((indentation, content.to_vec())),
            _ => self.on_entry(line),
        }
    }

    fn end_object(&mut self) {
        if let Some((_, object)) = self.object.take() {
            self.on_entry(&object);
        }
    }

    fn on_entry(&mut self, entry: &[u8]) {
        if entry.len() > ENTRY_BYTES_MAX {
            self.counts.oversized += 1;
            return;
        }

        // `from_utf8` is several times faster than the lossy conversion on valid input.
        let text =
            str::from_utf8(entry).map_or_else(|_| String::from_utf8_lossy(entry), Into::into);
        if !text.contains(TARGET) {
            return;
        }

        parse(&text, &mut self.records);
        self.counts.invalid += u64::from(self.records.is_empty());
        for record in self.records.drain(..) {
            self.counts.records += 1;
            self.log.add(record);
        }
    }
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

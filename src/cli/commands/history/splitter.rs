//! Splits a JSON document of any size into values that fit in memory.
//!
//! A container that exceeds [`ENTRY_BYTES_MAX`] is opened, and its children are handled in the same
//! way. As in [`parse`](super::parse), only the values under known keys are used.

use std::ops::ControlFlow::{self, Break, Continue};

use super::parse::is_wrapper_key;

/// Maximum size of an entry, in bytes. Longer ones are split if they are JSON, or else skipped.
pub(super) const ENTRY_BYTES_MAX: usize = 16 << 20;
/// Maximum number of nested containers that are opened. Each costs one more scan of a full buffer.
const OPENED_MAX: usize = 8;

/// A part of the document.
pub(super) enum Part<'a> {
    Value(&'a [u8]),
    /// A value that is too large and cannot be split.
    Oversized,
}

/// The reason to stop scanning.
struct EndOfDocument;

/// An incremental scanner for one document.
#[derive(Default)]
pub(super) struct Splitter {
    /// The opened containers, from the outermost.
    opened: Vec<Container>,
    /// The bytes so far of the current object, array or string.
    value: Vec<u8>,
    /// The number of unclosed brackets in that value.
    depth: usize,
    string: StringState,
    is_oversized: bool,
}

struct Container {
    is_object: bool,
    /// Whether the container is under known keys only.
    is_wanted: bool,
    /// In an object, whether the current member has a known key. `None` until the key is read.
    has_known_key: Option<bool>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum StringState {
    #[default]
    Outside,
    Inside,
    Escaped,
}

impl Splitter {
    /// Scans `bytes`. If the document ends in them, returns the rest.
    pub(super) fn feed<'a>(
        &mut self,
        bytes: &'a [u8],
        emit: &mut dyn FnMut(Part<'_>),
    ) -> Option<&'a [u8]> {
        let end = bytes
            .iter()
            .position(|byte| self.step(*byte, emit).is_break())?;
        bytes.get(end + 1..)
    }

    fn step(&mut self, byte: u8, emit: &mut dyn FnMut(Part<'_>)) -> ControlFlow<EndOfDocument> {
        if self.value.is_empty() && !b"{[\"".contains(&byte) {
            return self.step_between_values(byte);
        }

        match (self.string, byte) {
            // The document was truncated, and the next line is something else.
            (StringState::Inside, b'\n') => return Break(EndOfDocument),
            (StringState::Inside, b'\\') => self.string = StringState::Escaped,
            (StringState::Inside, b'"') => self.string = StringState::Outside,
            (StringState::Escaped, _) | (StringState::Outside, b'"') => {
                self.string = StringState::Inside;
            }
            (StringState::Outside, b'{' | b'[') => self.depth += 1,
            (StringState::Outside, b'}' | b']') => self.depth -= 1,
            (StringState::Outside, b'\n') => return Continue(()),
            _ => {}
        }

        if !self.is_oversized {
            self.value.push(byte);
        }
        if self.depth == 0 && self.string == StringState::Outside {
            self.end_value(emit);
            return self.continue_in_container();
        }

        // An oversized value cannot be opened, and is being skipped.
        if self.is_oversized || self.value.len() <= ENTRY_BYTES_MAX {
            return Continue(());
        }
        self.open(emit)
    }

    fn step_between_values(&mut self, byte: u8) -> ControlFlow<EndOfDocument> {
        match (byte, self.opened.last_mut()) {
            (b',', Some(container)) => container.has_known_key = None,
            (b'}' | b']', _) => {
                self.opened.pop();
                return self.continue_in_container();
            }
            _ => {}
        }
        Continue(())
    }

    /// After a value or container has ended, continues only if an opened container remains.
    fn continue_in_container(&self) -> ControlFlow<EndOfDocument> {
        if self.opened.is_empty() {
            Break(EndOfDocument)
        } else {
            Continue(())
        }
    }

    fn is_wanted(&self) -> bool {
        self.opened.last().is_none_or(|parent| {
            parent.is_wanted && (!parent.is_object || parent.has_known_key == Some(true))
        })
    }

    fn end_value(&mut self, emit: &mut dyn FnMut(Part<'_>)) {
        let is_wanted = self.is_wanted();
        match self.opened.last_mut() {
            Some(parent) if parent.is_object && parent.has_known_key.is_none() => {
                parent.has_known_key = Some(
                    serde_json::from_slice::<String>(&self.value)
                        .is_ok_and(|key| is_wrapper_key(&key)),
                );
            }
            _ if is_wanted && !self.is_oversized => emit(Part::Value(&self.value)),
            _ => {}
        }

        self.value.clear();
        self.is_oversized = false;
    }

    /// Opens the current value and scans its contents again, or else skips it.
    fn open(&mut self, emit: &mut dyn FnMut(Part<'_>)) -> ControlFlow<EndOfDocument> {
        if self.value.starts_with(b"\"") || self.opened.len() == OPENED_MAX {
            self.is_oversized = true;
            emit(Part::Oversized);
            return Continue(());
        }

        let value = std::mem::take(&mut self.value);
        self.opened.push(Container {
            is_object: value.starts_with(b"{"),
            is_wanted: self.is_wanted(),
            has_known_key: None,
        });

        self.depth = 0;
        self.string = StringState::Outside;
        let contents = value.get(1..).unwrap_or_default();
        contents.iter().try_for_each(|byte| self.step(*byte, emit))
    }
}

//! Escapes control characters in log records, so that each record is exactly one line.
//!
//! Records quote text from users, such as the message of an admission webhook. A line break in it
//! could otherwise forge a history line. The escapes are valid in JSON strings.

use std::fmt::Write as _;
use std::io::{self, Write};

/// A writer for whole records: the formatter passes each record in a single call.
pub(super) struct OneLine<W> {
    inner: W,
    /// Whether the formatter emits escape sequences for colours.
    coloured: bool,
}

impl<W> OneLine<W> {
    pub(super) fn new(inner: W, coloured: bool) -> Self {
        Self { inner, coloured }
    }

    fn needs_escape(&self, character: char) -> bool {
        match character {
            '\u{1b}' => !self.coloured,
            // Line separators, and the characters that change the direction of text.
            '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => true,
            _ => character.is_control(),
        }
    }
}

impl<W: Write> Write for OneLine<W> {
    fn write(&mut self, record: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(record);
        let mut line = String::with_capacity(text.len());
        for character in text.strip_suffix('\n').unwrap_or(&text).chars() {
            if self.needs_escape(character) {
                // Writing to a string cannot fail.
                let _ = write!(line, "\\u{:04x}", u32::from(character));
            } else {
                line.push(character);
            }
        }
        line.push('\n');
        self.inner.write_all(line.as_bytes())?;
        Ok(record.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(record: &str, coloured: bool) -> String {
        let mut writer = OneLine::new(Vec::new(), coloured);
        writer.write_all(record.as_bytes()).unwrap();
        String::from_utf8(writer.inner).unwrap()
    }

    #[test]
    fn a_record_stays_on_one_line() {
        let record = "error=é\nforged\r\u{1b}[2J\u{9b}\u{2028}\n";
        let escaped = "error=é\\u000aforged\\u000d\\u001b[2J\\u009b\\u2028\n";
        assert_eq!(written(record, false), escaped);
        assert_eq!(written("\u{1b}[2mINFO\n", true), "\u{1b}[2mINFO\n");
    }

    #[test]
    fn json_keeps_its_value() {
        let value = serde_json::json!({"description": "a\n\u{7f}\u{85}\u{202e}b"});
        let line = written(&format!("{value}\n"), false);
        assert!(line.is_ascii());
        assert_eq!(line.parse::<serde_json::Value>().unwrap(), value);
    }
}

//! Escapes users' text at the output: in the SDK's errors, and in everything that the CLI prints.
//!
//! Backslashes are left alone, so escaping a message that was already escaped does not change it. Values
//! such as [`HeldBy::holder`](super::HeldBy::holder) retain the original text.

/// Makes untrusted text safe for a terminal by escaping control sequences, line breaks, invisible
/// characters and bidirectional formatting characters.
pub fn printable(text: &str) -> String {
    let mut output = String::with_capacity(text.len());
    for character in text.chars() {
        if is_control(character) || is_invisible(character) {
            output.extend(character.escape_default())
        } else {
            output.push(character)
        }
    }
    output
}

/// Returns `true` for characters that a terminal interprets: control characters, line and paragraph
/// separators, and bidirectional formatting characters.
pub fn is_control(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns `true` for zero-width characters. Joiners are exempt, because some scripts and emoji
/// need them.
fn is_invisible(character: char) -> bool {
    matches!(character, '\u{ad}' | '\u{200b}' | '\u{2060}' | '\u{feff}')
}

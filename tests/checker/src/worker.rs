//! Maps a worker's name to its key segment, as section 6 of the design specifies.

use super::grammar::is_segment;

/// Returns the segment for a label value.
pub(super) fn segment(name: &str) -> String {
    if is_segment(name) || name.is_empty() {
        return name.to_owned();
    }
    let step = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(16_777_619);
    let hash = name.bytes().fold(2_166_136_261, step);
    let mut bits: String = format!("{hash:032b}").chars().rev().take(30).collect();
    let mut stem = String::new();
    let are_punctuation = |a: &u8, b: &u8| b"-_.".contains(a) && b"-_.".contains(b);

    for token in name.as_bytes().chunk_by(are_punctuation) {
        let text = String::from_utf8_lossy(token);
        let (readable, omitted) = match token {
            [b'0'..=b'9'] => (text.to_string(), String::new()),
            [b'A'..=b'Z'] => (text.to_lowercase(), "1".to_owned()),
            [b'a'..=b'z' | b'-' | b'.'] => (text.to_string(), "0".to_owned()),
            _ => {
                let codes = text
                    .replace('-', "10")
                    .replace('_', "01")
                    .replace('.', "11");
                ("-".to_owned(), format!("1{codes}00"))
            }
        };
        stem += &readable;
        bits += &omitted;
    }

    let digits = bits
        .trim_end_matches('0')
        .as_bytes()
        .chunks(5)
        .filter_map(|chunk| {
            let set = chunk.iter().enumerate().filter(|(_, bit)| **bit == b'1');
            char::from_digit(set.map(|(at, _)| 1 << at).sum(), 32)
        });
    format!("{stem}-{}", digits.collect::<String>())
}

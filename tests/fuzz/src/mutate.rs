//! Generates nearly valid input by applying a few mutations to a valid example.

use fastrand::Rng;

/// Tokens from the grammars.
const WORDS: [&str; 24] = [
    "\"",
    "{",
    "}",
    "[",
    "]",
    ":",
    ",",
    "=",
    "/",
    "--",
    "null",
    "-1",
    "0",
    "1e999",
    "true",
    "99999999999999999999",
    "\\u0000",
    "é",
    "\n",
    " ",
    "shared",
    "exclusive",
    "timed-out",
    "sluice.dev/",
];

/// Applies one to eight random mutations to an example.
pub fn mutate(example: &[u8], random: &mut Rng) -> Vec<u8> {
    let mut bytes = example.to_vec();
    for _ in 0..random.usize(1..=8) {
        let at = random.usize(0..=bytes.len());
        let end = (at + random.usize(0..16)).min(bytes.len());
        match random.u8(0..5) {
            0 => {
                bytes.drain(at..end);
            }
            1 => {
                let copy = bytes[at..end].to_vec();
                let to = random.usize(0..=bytes.len());
                bytes.splice(to..to, copy);
            }
            2 => {
                let word = WORDS[random.usize(0..WORDS.len())];
                bytes.splice(at..end, word.bytes());
            }
            3 => {
                if let Some(byte) = bytes.get_mut(at) {
                    *byte = random.u8(..);
                }
            }
            _ => {
                let more = random.u8(..);
                bytes.insert(at, more);
            }
        }
    }
    bytes
}

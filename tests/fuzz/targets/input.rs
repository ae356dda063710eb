//! Entry point for `cargo fuzz run input`, which fuzzes the parsers of user input.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| sluice_fuzz::input(data));

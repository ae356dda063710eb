//! Entry point for `cargo fuzz run core`, which fuzzes the ledger with arbitrary events.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| sluice_fuzz::core(data));

//! Fuzzes the parser and interpreter of capture filters.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| wire_fuzz::capture::run(data));

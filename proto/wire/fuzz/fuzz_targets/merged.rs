//! Fuzzes the splitting of merged frames.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| wire_fuzz::merged::run(data));

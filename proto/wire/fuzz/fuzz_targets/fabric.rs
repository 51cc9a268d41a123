//! Fuzzes the round trip of fabric messages.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| wire_fuzz::fabric::run(data));

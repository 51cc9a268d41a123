//! Fuzzes the round trip of extension fields.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| wire_fuzz::extensions::run(data));

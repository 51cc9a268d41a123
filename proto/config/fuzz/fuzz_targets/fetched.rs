//! Fuzzes the parsers of fetched address-sets; see `src/fetched.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| config_fuzz::fetched::run(data));

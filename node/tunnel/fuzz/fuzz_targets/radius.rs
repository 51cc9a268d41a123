//! Fuzzes the reader of RADIUS answers.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tunnel_fuzz::radius::run(data));

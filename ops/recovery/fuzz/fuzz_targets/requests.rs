//! Fuzzes client requests, one per line.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| recovery_fuzz::requests::run(data));

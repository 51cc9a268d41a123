//! Fuzzes the parser of `wg show DEVICE dump`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tunnel_fuzz::wg_dump::run(data));

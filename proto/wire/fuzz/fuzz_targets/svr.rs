//! Fuzzes the round trip of SVR metadata.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| wire_fuzz::svr::run(data));

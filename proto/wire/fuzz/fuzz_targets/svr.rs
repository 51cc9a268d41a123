//! A peer's metadata: what is read can be written again and says the same.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| wire_fuzz::svr::run(data));

//! The libFuzzer entry point for peer status messages; the body is in `src/notices.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| raft_fuzz::notices::run(data));

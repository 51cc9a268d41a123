//! The libFuzzer entry point for hello requests; the body is in `src/hellos.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| raft_fuzz::hellos::run(data));

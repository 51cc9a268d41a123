//! The libFuzzer entry point for step-down offers; the body is in `src/yields.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| raft_fuzz::yields::run(data));

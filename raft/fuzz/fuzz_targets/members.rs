//! The libFuzzer entry point for join and renewal requests; the body is in `src/members.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| raft_fuzz::members::run(data));

//! The libFuzzer entry point for snapshot transfers; the body is in `src/snapshot.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| raft_fuzz::snapshot::run(data));

//! The libFuzzer entry point for backup files; the body is in `src/backup.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| raft_fuzz::backup::run(data));

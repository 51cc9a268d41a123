//! The libFuzzer entry point for Raft RPCs; the body is in `src/rpc.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| raft_fuzz::rpc::run(data));

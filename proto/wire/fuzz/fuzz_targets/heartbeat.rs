//! Fuzzes the round trip of signed and unsigned heartbeats.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| wire_fuzz::heartbeat::run(data));

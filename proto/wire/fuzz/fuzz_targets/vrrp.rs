//! Fuzzes the round trip of VRRP messages, with raw and corrected checksums.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| wire_fuzz::vrrp::run(data));

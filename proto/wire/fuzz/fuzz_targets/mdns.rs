//! Fuzzes mDNS: every parsed message can be relayed.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| wire_fuzz::mdns::run(data));

//! Fuzzes the ARP parser: parsed fields match the input bytes.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| wire_fuzz::arp::run(data));

//! Fuzzes the parsers of charon's VICI packets, SAs and log messages.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tunnel_fuzz::vici::run(data));

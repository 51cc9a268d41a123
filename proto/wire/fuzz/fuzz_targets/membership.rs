//! Fuzzes IGMP and MLD: every parsed message round-trips.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| wire_fuzz::membership::run(data));

//! Fuzzes BFD: packets round-trip, and a frame is valid only if its message is.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| wire_fuzz::bfd::run(data));

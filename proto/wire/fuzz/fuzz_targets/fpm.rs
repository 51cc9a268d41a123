//! Fuzzes FPM: a frame is accepted or rejected whole, and messages round-trip.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| wire_fuzz::fpm::run(data));

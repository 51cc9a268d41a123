//! Fuzzes the Neighbor Discovery parser, with bare messages and with frames that have a valid checksum.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| wire_fuzz::ndp::run(data));

//! Fuzzes frame parsing and rewriting: offsets stay in bounds, and a rewrite yields the new flow key,
//! preserves checksum validity and is reversible.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| wire_fuzz::packet::run(data));

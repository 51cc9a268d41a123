//! Fuzzes ICMP error translation: the result is valid, quotes the new flow key and is reversible.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| wire_fuzz::icmp_error::run(data));

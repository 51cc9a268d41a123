//! Fuzzes the fields of objects, and sequences of changes.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| objects_fuzz::run(data));

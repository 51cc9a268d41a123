//! Fuzzes `tandem import vyos`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| import_fuzz::vyos(data));

//! Fuzzes `tandem import opnsense`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| import_fuzz::opnsense(data));

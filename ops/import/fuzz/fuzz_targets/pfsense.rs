//! Fuzzes `tandem import pfsense`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| import_fuzz::pfsense(data));

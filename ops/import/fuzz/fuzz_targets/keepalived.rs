//! Fuzzes `tandem import keepalived`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| import_fuzz::keepalived(data));

//! Fuzzes `tandem import ssr`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| import_fuzz::ssr(data));

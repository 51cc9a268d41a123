//! Fuzzes the configuration grammar; see `src/grammar.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| config_fuzz::grammar::run(data));

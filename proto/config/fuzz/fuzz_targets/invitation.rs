//! Fuzzes the parser of `tandem peer join` tokens; see `src/invitation.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| config_fuzz::invitation::run(data));

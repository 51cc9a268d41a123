//! Fuzzes the shell's `set` command; see `src/set_line.rs`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| config_fuzz::set_line::run(data));

//! Routes from a routing stack: a frame counts wholly or not at all, and what is read can be written again.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| wire_fuzz::fpm::run(data));

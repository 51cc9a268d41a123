//! Fuzzes the `OTEL_*` variables, one per line.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| telemetry_fuzz::environment::run(data));

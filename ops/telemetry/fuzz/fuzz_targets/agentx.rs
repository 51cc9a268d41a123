//! Fuzzes the stream from snmpd.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| telemetry_fuzz::agentx::run(data));

//! Fuzzes the DNS forwarder's checks of messages and frames.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| dhcp_fuzz::dns::run(data));

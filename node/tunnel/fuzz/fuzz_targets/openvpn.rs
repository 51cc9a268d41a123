//! Fuzzes the parser of OpenVPN's management notices.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| tunnel_fuzz::openvpn::run(data));

//! Fuzzes DHCP: every parsed message round-trips.

use wire::dhcp::Message;
use wire::dhcp::{ClasslessRoute, option};

/// Fuzzes the DHCP codec with one input.
pub fn run(data: &[u8]) {
    if let Some(message) = Message::parse(data) {
        let mut named = message.clone();
        named.set_option(wire::dhcp::option::CLIENT_FQDN, &data[240..]);
        for message in [&message, &named] {
            if let Some(fqdn) = message.client_fqdn() {
                assert!(fqdn.name.len() + 3 <= message.options[&81].len());
            }
        }
        let again = message.encode();
        assert_eq!(again[..10], data[..10]);
        let listed = message.get(option::CLASSLESS_ROUTES);
        for route in listed
            .and_then(ClasslessRoute::parse_all)
            .unwrap_or_default()
        {
            let host_bits = 32 - u32::from(route.prefix_len);
            assert!(route.network.to_bits().trailing_zeros() >= host_bits);
        }
        assert_eq!(again[12..34], data[12..34]);
        assert_eq!(Message::parse(&again), Some(message));
    }
}

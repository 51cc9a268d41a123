//! Fuzzes DHCP: every parsed message round-trips.

use wire::dhcp::Message;

/// Fuzzes the DHCP codec with one input.
pub fn run(data: &[u8]) {
    if let Some(message) = Message::parse(data) {
        let again = message.encode();
        assert_eq!(again[..10], data[..10]);
        assert_eq!(again[12..34], data[12..34]);
        assert_eq!(Message::parse(&again), Some(message));
    }
}

//! Reads a stream of VICI packets as the IPsec actor does.

use tunnel::ipsec::diagnosis::{Diagnosis, Finding};
use tunnel::ipsec::sa::IkeSa;
use tunnel::ipsec::vici::Packet;

/// Checks that each packet encodes to its own bytes, and that no explanation has control characters.
pub fn run(mut data: &[u8]) {
    let mut diagnosis = Diagnosis::default();
    while let Ok(Some((packet, size))) = Packet::decode(data) {
        assert_eq!(packet.encode().unwrap(), data.split_off(..size).unwrap());
        let Packet::Event(_, event) = packet else {
            continue;
        };
        if let Some(sa) = IkeSa::parse(&event) {
            assert!(sa.describe().starts_with("IKE "));
        }
        if let Some(Finding::Refusal(_, detail)) =
            event.text("msg").and_then(|it| diagnosis.read(1, it))
        {
            assert!(!detail.contains(char::is_control));
        }
    }
}

//! Conflict probes on a link without a virtual address, such as a PPPoE line.
//!
//! ```text
//! liveness header with VRID 0 and incarnation 0 │ the frame of an ARP conflict probe for 0.0.0.0
//! ```
//!
//! The provider sees the same kind of frame as for a link hello, and no ARP. Older releases discard it.

use std::net::{IpAddr, Ipv4Addr};

use types::MacAddr;
use wire::liveness::{self, Message};

/// The address that the enclosed probe asks for.
pub(crate) const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
/// The combined length of the Ethernet and liveness headers.
const HEADER_LEN: usize = 32;
const HEADER: Message = Message {
    is_reply: false,
    request_was_broadcast: false,
    is_ipv6: false,
    is_realtime: false,
    vrid: 0,
    incarnation: 0,
};

/// Encloses the conflict probe in `frame` in a broadcast from `src`.
pub(crate) fn wrap(frame: &mut Vec<u8>, src: MacAddr) {
    let probe = std::mem::take(frame);
    liveness::write(frame, MacAddr::BROADCAST, src, HEADER);
    frame.truncate(HEADER_LEN);
    frame.extend(probe);
}

/// The enclosed conflict probe; `None` for any other frame.
pub(crate) fn enclosed_probe(frame: &[u8]) -> Option<&[u8]> {
    liveness::parse(frame).filter(|(_, it)| *it == HEADER)?;
    frame.get(HEADER_LEN..)
}

#[cfg(test)]
mod tests {
    use types::{ConflictProbe, Epoch};

    use super::*;

    #[test]
    fn wrapped_probe_is_no_arp_frame_and_is_read_back() {
        let (mac, mut frame) = (MacAddr([2; 6]), Vec::new());
        let probe = ConflictProbe {
            epoch: Epoch(0x702),
            links_down: 56,
            hears_us: false,
        };
        wire::probe::write(&mut frame, mac, ADDRESS, probe);
        assert_eq!(enclosed_probe(&frame), None);
        wrap(&mut frame, mac);
        assert_eq!(wire::probe::parse(&frame), None);
        let enclosed = enclosed_probe(&frame).unwrap();
        assert_eq!(wire::probe::parse(enclosed), Some((ADDRESS, probe)));
    }
}

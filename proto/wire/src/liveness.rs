//! Liveness probes, with which the standby checks over a shared link whether the active node is running.
//!
//! ```text
//! Ethernet header, type 0x88b5 │ "tandem" 0 2 │ flags 1 │ VRID 1 │ incarnation 8 │ padding
//! ```
//!
//! The frames have no IP address and come from the device's own MAC address, so they change no neighbour cache or
//! virtual MAC entry in hosts or switches.

use types::MacAddr;

use crate::ethernet::{EtherType, Header};

/// The `EtherType` of liveness probes: Local Experimental 1 of IEEE 802.
pub const ETHER_TYPE: EtherType = EtherType(0x88b5);
const MAGIC: [u8; 8] = *b"tandem\0\x02";
const MIN_FRAME_LEN: usize = 60;

/// A request or reply of a liveness probe, with which the standby checks over a shared link whether the active node is
/// running.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::struct_excessive_bools, reason = "flags of the wire format")]
pub struct Message {
    /// Whether the message is a reply (flag 1). A reply repeats its request, except for flags 1 and 8.
    pub is_reply: bool,
    /// Whether the probe request was broadcast (flag 2).
    pub request_was_broadcast: bool,
    /// Whether the probed virtual router is the IPv6 one (flag 4).
    pub is_ipv6: bool,
    /// Whether the thread that replies has real-time priority (flag 8). A request does not set it.
    pub is_realtime: bool,
    /// The VRID of the probed virtual router.
    pub vrid: u8,
    /// The incarnation (start time) of the probed process, as sent in its heartbeats.
    pub incarnation: u64,
}

/// Writes the frame of a liveness probe or reply into `out`, which is cleared first.
pub fn write(out: &mut Vec<u8>, dst: MacAddr, src: MacAddr, message: Message) {
    let flags = u8::from(message.is_reply)
        | u8::from(message.request_was_broadcast) << 1
        | u8::from(message.is_ipv6) << 2
        | u8::from(message.is_realtime) << 3;
    out.clear();
    out.extend(dst.0);
    out.extend(src.0);
    out.extend(ETHER_TYPE.0.to_be_bytes());
    out.extend(MAGIC);
    out.extend([flags, message.vrid]);
    out.extend(message.incarnation.to_be_bytes());
    out.resize(MIN_FRAME_LEN, 0);
}

/// Parses a liveness probe or reply into its source MAC address and content; `None` for any other frame.
pub fn parse(frame: &[u8]) -> Option<(MacAddr, Message)> {
    let (header, payload) = Header::parse(frame)
        .filter(|(it, _)| it.ether_type == ETHER_TYPE && !it.src.is_multicast_or_broadcast())?;
    let [flags, vrid, boot @ ..] = *payload.strip_prefix(&MAGIC)?.first_chunk::<10>()?;
    let message = Message {
        is_reply: flags & 1 != 0,
        request_was_broadcast: flags & 2 != 0,
        is_ipv6: flags & 4 != 0,
        is_realtime: flags & 8 != 0,
        vrid,
        incarnation: u64::from_be_bytes(boot),
    };
    Some((header.src, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn liveness_message_round_trips_unless_truncated() {
        let (src, mut frame) = (MacAddr([2, 0, 0, 0, 0, 1]), Vec::new());
        for vrid in 0..=u8::MAX {
            let message = Message {
                is_reply: vrid & 4 != 0,
                request_was_broadcast: vrid & 1 != 0,
                is_ipv6: vrid & 2 != 0,
                is_realtime: vrid & 8 != 0,
                vrid,
                incarnation: u64::from(vrid).wrapping_mul(0x9e37_79b9_7f4a_7c15),
            };
            write(&mut frame, MacAddr::BROADCAST, src, message);
            for length in 0..=frame.len() {
                assert_eq!(
                    parse(&frame[..length]),
                    (length >= 32).then_some((src, message))
                );
            }
            frame[12 + usize::from(vrid % 10)] ^= 1;
            assert_eq!(parse(&frame), None);
        }
    }
}

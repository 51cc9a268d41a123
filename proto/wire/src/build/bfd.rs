//! BFD control packets as whole frames (RFC 5881 §4, RFC 5883 §5).

use std::net::IpAddr;

use types::bfd::ControlPacket;
use types::{MacAddr, Protocol};

use super::OuterHeaders;
use crate::bfd::{self, HopMode, TTL};
use crate::bytes::{be16, write_be16_at};
use crate::udp;

/// The addresses and source port of an outgoing BFD control packet.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct BfdEndpoints {
    /// The sender's MAC address and IP address.
    pub src: (MacAddr, IpAddr),
    /// The receiver's MAC address and IP address.
    pub dst: (MacAddr, IpAddr),
    /// The UDP source port: at least [`bfd::MIN_SOURCE_PORT`], and the same for all packets of a session.
    pub src_port: u16,
    /// Whether the session is single-hop or multihop.
    pub hop_mode: HopMode,
}

/// Writes a frame with a BFD control packet into `out`. Returns `false` and clears `out` if the addresses are of
/// different families.
#[must_use]
pub fn bfd_control_frame(out: &mut Vec<u8>, ends: &BfdEndpoints, control: &ControlPacket) -> bool {
    let written = write_frame(out, ends, control).is_some();
    if !written {
        out.clear();
    }
    written
}

fn write_frame(out: &mut Vec<u8>, ends: &BfdEndpoints, control: &ControlPacket) -> Option<()> {
    let headers = OuterHeaders::with_network_control_tos(ends.src, ends.dst, Protocol::UDP, TTL);
    let length = u16::try_from(udp::HEADER_LEN + bfd::PACKET_LEN).ok()?;
    headers.write(length, out)?;
    for word in [ends.src_port, ends.hop_mode.port(), length, 0] {
        out.extend(word.to_be_bytes());
    }
    out.extend(bfd::encode(control));
    headers.write_checksum(udp::CHECKSUM_OFFSET, out)?;
    // A UDP checksum of 0 would mean that there is none (RFC 768).
    let at = headers.l4_offset() + udp::CHECKSUM_OFFSET;
    if be16(out, at)? == 0 {
        write_be16_at(out, at, 0xffff)?;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use core::num::NonZeroU32;
    use core::time::Duration;

    use proptest::prelude::*;
    use types::bfd::{Diagnostic, State};

    use super::*;
    use crate::packet::{self, Frame};
    use crate::rewrite::decrement_ttl;

    fn sample_control_packet(
        state: State,
        numbers: [u32; 4],
        flags: [bool; 3],
        mult: u8,
    ) -> ControlPacket {
        let [mine, yours, tx, rx] = numbers;
        let [poll, answers_poll, demand] = flags;
        ControlPacket {
            state,
            diagnostic: Diagnostic::Reserved(u8::try_from(mine % 23).unwrap() + 9),
            poll,
            answers_poll,
            demand,
            detect_mult: mult,
            my_discriminator: NonZeroU32::new(mine).unwrap(),
            your_discriminator: NonZeroU32::new(yours),
            desired_min_tx: Duration::from_micros(tx.into()),
            required_min_rx: Duration::from_micros(rx.into()),
        }
    }

    proptest! {
        #[test]
        fn bfd_frame_round_trips_with_a_valid_checksum(
            state in prop_oneof![
                Just(State::AdminDown), Just(State::Down), Just(State::Init), Just(State::Up)
            ],
            numbers in (1_u32.., any::<u32>(), any::<u32>(), any::<u32>()),
            flags in any::<[bool; 3]>(),
            mult in 1_u8..,
            is_v6 in any::<bool>(),
            hop_mode in prop_oneof![Just(HopMode::SingleHop), Just(HopMode::Multihop)],
        ) {
            let control = sample_control_packet(state, [numbers.0, numbers.1, numbers.2, numbers.3], flags, mult);
            let (src, dst): (IpAddr, IpAddr) = if is_v6 {
                ("2001:db8::1".parse().unwrap(), "2001:db8::2".parse().unwrap())
            } else {
                ("192.0.2.1".parse().unwrap(), "192.0.2.2".parse().unwrap())
            };
            let ends = BfdEndpoints {
                src: (MacAddr([2, 0, 0, 0, 0, 1]), src),
                dst: (MacAddr([2, 0, 0, 0, 0, 2]), dst),
                src_port: 50_000,
                hop_mode,
            };
            let mut frame = Vec::new();
            prop_assert!(bfd_control_frame(&mut frame, &ends, &control));
            prop_assert_eq!(bfd::parse(&frame), Ok(bfd::ReceivedControlPacket { src, dst, hop_mode, control }));
            // Verify the UDP checksum, as the receiver's kernel would.
            let message = &frame[udp_offset(is_v6)..];
            let sum = crate::checksum::pseudo_header_sum(src, dst, Protocol::UDP, message.len()).unwrap();
            prop_assert_eq!(sum.add_bytes(message).checksum(), 0);
        }
    }

    const fn udp_offset(is_v6: bool) -> usize {
        if is_v6 { 54 } else { 34 }
    }

    /// Checks that single-hop BFD requires TTL 255 (RFC 5881 §5) and multihop BFD does not (RFC 5883).
    #[test]
    fn only_single_hop_bfd_requires_ttl_255() {
        for (hop_mode, received) in [(HopMode::SingleHop, false), (HopMode::Multihop, true)] {
            let ends = BfdEndpoints {
                src: (MacAddr::ZERO, "192.0.2.1".parse().unwrap()),
                dst: (MacAddr::ZERO, "198.51.100.7".parse().unwrap()),
                src_port: 50_000,
                hop_mode,
            };
            let mut frame = Vec::new();
            let control = sample_control_packet(State::Up, [1, 2, 3, 4], [false; 3], 3);
            assert!(bfd_control_frame(&mut frame, &ends, &control));
            assert!(bfd::parse(&frame).is_ok());
            let Ok(Frame::Ip(packet)) = packet::parse(&frame) else {
                panic!("it is an IP packet");
            };
            decrement_ttl(&mut frame, &packet).unwrap();
            assert_eq!(bfd::parse(&frame).is_ok(), received, "{hop_mode:?}");
        }
    }

    #[test]
    fn mixed_address_families_yield_no_bfd_frame() {
        let ends = BfdEndpoints {
            src: (MacAddr::ZERO, "192.0.2.1".parse().unwrap()),
            dst: (MacAddr::ZERO, "2001:db8::2".parse().unwrap()),
            src_port: 50_000,
            hop_mode: HopMode::SingleHop,
        };
        let mut frame = vec![1];
        let control = sample_control_packet(State::Up, [1, 2, 3, 4], [false; 3], 3);
        assert!(!bfd_control_frame(&mut frame, &ends, &control));
        assert!(frame.is_empty());
    }
}

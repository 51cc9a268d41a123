//! BFD control packets as whole frames (RFC 5881 §4, RFC 5883 §5).

use std::net::IpAddr;

use types::bfd::Control;
use types::{MacAddr, Protocol};

use super::{ChecksumScope, OuterHeaders};
use crate::bfd::{self, Hops, TTL};
use crate::bytes::{be16, put16};
use crate::udp;

/// The addresses and source port of an outgoing BFD control packet.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct BfdEndpoints {
    /// The sender's MAC address and IP address.
    pub from: (MacAddr, IpAddr),
    /// The receiver's MAC address and IP address.
    pub to: (MacAddr, IpAddr),
    /// The UDP source port: at least [`bfd::FIRST_SOURCE_PORT`], and the same for all packets of a session.
    pub src_port: u16,
    /// Whether the session is single-hop or multihop.
    pub hops: Hops,
}

/// Writes a control packet into `out`; `false`, and an empty frame, when the addresses are of two families.
#[must_use]
pub fn bfd_control(out: &mut Vec<u8>, ends: &BfdEndpoints, control: &Control) -> bool {
    let written = write(out, ends, control).is_some();
    if !written {
        out.clear();
    }
    written
}

fn write(out: &mut Vec<u8>, ends: &BfdEndpoints, control: &Control) -> Option<()> {
    let envelope = OuterHeaders::control(ends.from, ends.to, Protocol::UDP, TTL);
    let length = u16::try_from(udp::HEADER_LEN + bfd::LEN).ok()?;
    envelope.write(length, out)?;
    for word in [ends.src_port, ends.hops.port(), length, 0] {
        out.extend(word.to_be_bytes());
    }
    out.extend(bfd::write(control));
    envelope.write_checksum(udp::CHECKSUM, ChecksumScope::PseudoHeader, out)?;
    // A UDP checksum of 0 would mean that there is none (RFC 768).
    let at = envelope.message_offset() + udp::CHECKSUM;
    if be16(out, at)? == 0 {
        put16(out, at, 0xffff)?;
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

    fn control(state: State, numbers: [u32; 4], flags: [bool; 3], mult: u8) -> Control {
        let [mine, yours, tx, rx] = numbers;
        let [poll, answers_poll, demand] = flags;
        Control {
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
            hops in prop_oneof![Just(Hops::One), Just(Hops::Many)],
        ) {
            let control = control(state, [numbers.0, numbers.1, numbers.2, numbers.3], flags, mult);
            let (src, dst): (IpAddr, IpAddr) = if is_v6 {
                ("2001:db8::1".parse().unwrap(), "2001:db8::2".parse().unwrap())
            } else {
                ("192.0.2.1".parse().unwrap(), "192.0.2.2".parse().unwrap())
            };
            let ends = BfdEndpoints {
                from: (MacAddr([2, 0, 0, 0, 0, 1]), src),
                to: (MacAddr([2, 0, 0, 0, 0, 2]), dst),
                src_port: 50_000,
                hops,
            };
            let mut frame = Vec::new();
            prop_assert!(bfd_control(&mut frame, &ends, &control));
            prop_assert_eq!(bfd::parse(&frame), Ok(bfd::ReceivedControl { src, dst, hops, control }));
            // The receiver's kernel would verify the sum; so do we.
            let message = &frame[udp_offset(is_v6)..];
            let sum = crate::checksum::pseudo(src, dst, Protocol::UDP, message.len()).unwrap();
            prop_assert_eq!(sum.bytes(message).checksum(), 0);
        }
    }

    const fn udp_offset(is_v6: bool) -> usize {
        if is_v6 { 54 } else { 34 }
    }

    /// The TTL check is from RFC 5881 §5; RFC 5883 has none for multihop sessions.
    #[test]
    fn only_single_hop_bfd_requires_ttl_255() {
        for (hops, received) in [(Hops::One, false), (Hops::Many, true)] {
            let ends = BfdEndpoints {
                from: (MacAddr::ZERO, "192.0.2.1".parse().unwrap()),
                to: (MacAddr::ZERO, "198.51.100.7".parse().unwrap()),
                src_port: 50_000,
                hops,
            };
            let mut frame = Vec::new();
            let control = control(State::Up, [1, 2, 3, 4], [false; 3], 3);
            assert!(bfd_control(&mut frame, &ends, &control));
            assert!(bfd::parse(&frame).is_ok());
            let Ok(Frame::Ip(packet)) = packet::parse(&frame) else {
                panic!("it is an IP packet");
            };
            decrement_ttl(&mut frame, &packet).unwrap();
            assert_eq!(bfd::parse(&frame).is_ok(), received, "{hops:?}");
        }
    }

    #[test]
    fn mixed_address_families_yield_no_bfd_frame() {
        let ends = BfdEndpoints {
            from: (MacAddr::ZERO, "192.0.2.1".parse().unwrap()),
            to: (MacAddr::ZERO, "2001:db8::2".parse().unwrap()),
            src_port: 50_000,
            hops: Hops::One,
        };
        let mut frame = vec![1];
        let control = control(State::Up, [1, 2, 3, 4], [false; 3], 3);
        assert!(!bfd_control(&mut frame, &ends, &control));
        assert!(frame.is_empty());
    }
}

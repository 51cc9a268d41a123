//! BFD control packets (RFC 5880 §4.1), one hop away (RFC 5881) or more (RFC 5883).
//!
//! ```text
//!  version 3 bits, diagnostic 5 │ state 2 bits, P F C A D M │ detect mult 1 │ length 1
//!  my discriminator 4 │ your discriminator 4 │ desired min TX µs 4 │ required min RX µs 4 │ required min echo RX µs 4
//! ```

use core::num::NonZeroU32;
use core::time::Duration;
use std::net::IpAddr;

use types::bfd::{ControlPacket, Diagnostic, State};

use crate::bytes::{be16, be32};
use crate::packet::{self, Frame, IpPacket, Payload};
use crate::udp;

/// The UDP destination port of single-hop BFD (RFC 5881 §4).
pub const PORT: u16 = 3784;
/// The UDP destination port of multihop BFD (RFC 5883 §5).
pub const MULTIHOP_PORT: u16 = 4784;
/// The lowest source port (RFC 5881 §4).
pub const MIN_SOURCE_PORT: u16 = 49_152;
/// The TTL required of single-hop packets, which proves that they were not routed (RFC 5881 §5).
pub const TTL: u8 = 255;
/// The length of a control packet without authentication.
pub const PACKET_LEN: usize = 24;

/// The UDP source port of the session with the local `discriminator`. A node that continues the session uses the same.
pub fn source_port(discriminator: NonZeroU32) -> u16 {
    let [.., high, low] = discriminator.get().to_be_bytes();
    MIN_SOURCE_PORT | u16::from_be_bytes([high, low])
}

/// Whether a BFD session is single-hop or multihop.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum HopMode {
    /// The remote system is on the same link.
    SingleHop,
    /// The remote system is behind other routers.
    Multihop,
}

impl HopMode {
    /// The UDP destination port of single-hop or multihop BFD packets.
    pub const fn port(self) -> u16 {
        match self {
            Self::SingleHop => PORT,
            Self::Multihop => MULTIHOP_PORT,
        }
    }
}

const VERSION: u8 = 1;

const FLAG_POLL: u8 = 0x20;
const FLAG_FINAL: u8 = 0x10;
const FLAG_AUTH: u8 = 0x04;
const FLAG_DEMAND: u8 = 0x02;
const FLAG_MULTIPOINT: u8 = 0x01;

/// Why a frame is not a valid BFD control packet, in the order of the checks in RFC 5880 §6.8.6.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum BfdError {
    /// The frame is not an unfragmented UDP datagram to a BFD port.
    #[error("not a BFD control packet")]
    NotBfd,
    /// A single-hop packet has a TTL other than 255, so it may have been routed.
    #[error("its TTL is {0}, not {TTL}")]
    Ttl(u8),
    /// The packet has a BFD version other than 1.
    #[error("its version is {0}, ours is {VERSION}")]
    Version(u8),
    /// The packet is truncated or below the minimum length.
    #[error("its length is wrong")]
    Length,
    /// The Detect Mult field is 0.
    #[error("its detection multiplier is 0")]
    DetectMult,
    /// The Multipoint bit is set, which is not supported.
    #[error("its Multipoint bit is set")]
    Multipoint,
    /// The My Discriminator field is 0.
    #[error("its discriminator is 0")]
    Discriminator,
    /// The packet uses authentication, which is not supported.
    #[error("it is authenticated, and this session is not")]
    Authenticated,
}

/// A received BFD control packet with its addresses.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ReceivedControlPacket {
    /// The source address.
    pub src: IpAddr,
    /// The destination address.
    pub dst: IpAddr,
    /// Single-hop or multihop, according to the destination port.
    pub hop_mode: HopMode,
    /// The fields of the control packet.
    pub control: ControlPacket,
}

/// Parses a frame as a BFD control packet. The caller matches its discriminator to a session.
pub fn parse(frame: &[u8]) -> Result<ReceivedControlPacket, BfdError> {
    let Ok(Frame::Ip(packet)) = packet::parse(frame) else {
        return Err(BfdError::NotBfd);
    };
    let hops = hop_mode(&packet).ok_or(BfdError::NotBfd)?;
    // Multihop packets may have any TTL (RFC 5883 §6).
    if hops == HopMode::SingleHop && packet.ttl != TTL {
        return Err(BfdError::Ttl(packet.ttl));
    }
    let datagram = packet.l4(frame);
    let length = be16(datagram, 4).map_or(0, usize::from);
    let message = datagram.get(udp::HEADER_LEN..length.min(datagram.len()));
    Ok(ReceivedControlPacket {
        src: packet.src,
        dst: packet.dst,
        hop_mode: hops,
        control: decode(message.ok_or(BfdError::Length)?)?,
    })
}

/// Whether `packet` is an unfragmented UDP datagram to a BFD port.
pub fn is_control_packet(packet: &IpPacket) -> bool {
    hop_mode(packet).is_some()
}

fn hop_mode(packet: &IpPacket) -> Option<HopMode> {
    let Payload::Udp { dst_port, .. } = packet.payload else {
        return None;
    };
    let mut modes = [HopMode::SingleHop, HopMode::Multihop].into_iter();
    modes.find(|mode| mode.port() == dst_port && packet.fragment.is_none())
}

/// Parses a BFD control packet from a UDP payload.
pub fn decode(message: &[u8]) -> Result<ControlPacket, BfdError> {
    let [first, flags, detect_mult, length] =
        *message.first_chunk::<4>().ok_or(BfdError::Length)?;
    if first >> 5 != VERSION {
        return Err(BfdError::Version(first >> 5));
    }
    // Bytes after the control packet are ignored.
    let length = usize::from(length);
    if length < PACKET_LEN || length > message.len() {
        return Err(BfdError::Length);
    }
    if detect_mult == 0 {
        return Err(BfdError::DetectMult);
    }
    if flags & FLAG_MULTIPOINT != 0 {
        return Err(BfdError::Multipoint);
    }
    let number = |at| be32(message, at).ok_or(BfdError::Length);
    let my_discriminator = NonZeroU32::new(number(4)?).ok_or(BfdError::Discriminator)?;
    if flags & FLAG_AUTH != 0 {
        return Err(BfdError::Authenticated);
    }
    Ok(ControlPacket {
        state: decode_state(flags >> 6),
        diagnostic: Diagnostic::from_code(first),
        poll: flags & FLAG_POLL != 0,
        answers_poll: flags & FLAG_FINAL != 0,
        demand: flags & FLAG_DEMAND != 0,
        detect_mult,
        my_discriminator,
        your_discriminator: NonZeroU32::new(number(8)?),
        desired_min_tx: Duration::from_micros(number(12)?.into()),
        required_min_rx: Duration::from_micros(number(16)?.into()),
    })
}

/// Encodes a BFD control packet. Intervals are truncated to whole microseconds and limited to 71 minutes.
pub fn encode(control: &ControlPacket) -> [u8; PACKET_LEN] {
    let micros = |time: Duration| u32::try_from(time.as_micros()).unwrap_or(u32::MAX);
    let flags = encode_state(control.state) << 6
        | if control.poll { FLAG_POLL } else { 0 }
        | if control.answers_poll { FLAG_FINAL } else { 0 }
        | if control.demand { FLAG_DEMAND } else { 0 };
    let numbers = [
        control.my_discriminator.get(),
        control.your_discriminator.map_or(0, NonZeroU32::get),
        micros(control.desired_min_tx),
        micros(control.required_min_rx),
        // No echo.
        0,
    ];
    let mut message = [0; PACKET_LEN];
    let (head, rest) = message.split_at_mut(4);
    let first = VERSION << 5 | control.diagnostic.code();
    head.copy_from_slice(&[first, flags, control.detect_mult, 24]);
    for (field, number) in rest.as_chunks_mut().0.iter_mut().zip(numbers) {
        *field = number.to_be_bytes();
    }
    message
}

const fn decode_state(bits: u8) -> State {
    match bits & 3 {
        0 => State::AdminDown,
        1 => State::Down,
        2 => State::Init,
        _ => State::Up,
    }
}

const fn encode_state(state: State) -> u8 {
    match state {
        State::AdminDown => 0,
        State::Down => 1,
        State::Init => 2,
        State::Up => 3,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first packet that FRR's bfdd sends: state Down, no remote discriminator, and a one-second interval.
    const FRR_PACKET: [u8; PACKET_LEN] = [
        0x20, 0x40, 3, 24, 0x4d, 0xa7, 0x10, 0xc1, 0, 0, 0, 0, 0, 0x0f, 0x42, 0x40, 0, 0, 0xc3,
        0x50, 0, 0, 0, 0,
    ];

    #[test]
    fn initial_bfd_packet_from_frr_round_trips() {
        let control = decode(&FRR_PACKET).unwrap();
        assert_eq!(control.state, State::Down);
        assert_eq!(control.your_discriminator, None);
        assert_eq!(control.desired_min_tx, Duration::from_secs(1));
        assert_eq!(control.required_min_rx, Duration::from_millis(50));
        assert_eq!(encode(&control), FRR_PACKET);
    }

    #[test]
    fn bfd_packet_checks_follow_the_order_of_rfc_5880_section_6_8_6() {
        let with = |changes: &[(usize, u8)]| {
            let mut message = FRR_PACKET;
            for (at, value) in changes {
                message[*at] = *value;
            }
            decode(&message).unwrap_err()
        };
        assert_eq!(with(&[(0, 0x40), (3, 23)]), BfdError::Version(2));
        assert_eq!(with(&[(3, 23), (2, 0)]), BfdError::Length);
        assert_eq!(with(&[(3, 25)]), BfdError::Length);
        assert_eq!(with(&[(2, 0), (1, 0x41)]), BfdError::DetectMult);
        assert_eq!(with(&[(1, 0x45)]), BfdError::Multipoint);
        let nobody = [(4, 0), (5, 0), (6, 0), (7, 0), (1, 0x44)];
        assert_eq!(with(&nobody), BfdError::Discriminator);
        assert_eq!(with(&[(1, 0x44)]), BfdError::Authenticated);
        assert_eq!(decode(&FRR_PACKET[..23]), Err(BfdError::Length));
        let longer = [&FRR_PACKET[..], &[1, 2, 3]].concat();
        assert!(
            decode(&longer).is_ok(),
            "more than the packet may follow it"
        );
    }
}

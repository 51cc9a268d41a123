//! BFD control packets (RFC 5880 §4.1), one hop away (RFC 5881) or more (RFC 5883).
//!
//! ```text
//!  version 3 bits, diagnostic 5 │ state 2 bits, P F C A D M │ detect mult 1 │ length 1
//!  my discriminator 4 │ your discriminator 4 │ desired min TX µs 4 │ required min RX µs 4 │ required min echo RX µs 4
//! ```

use core::num::NonZeroU32;
use core::time::Duration;
use std::net::IpAddr;

use types::bfd::{Control, Diagnostic, State};

use crate::bytes::{be16, be32};
use crate::packet::{self, Frame, IpPacket, Payload};
use crate::udp;

/// Where control packets of one hop go (RFC 5881 §4).
pub const PORT: u16 = 3784;
/// Where those go that others pass on (RFC 5883 §5).
pub const MULTIHOP_PORT: u16 = 4784;
/// The lowest source port (RFC 5881 §4).
pub const FIRST_SOURCE_PORT: u16 = 49_152;
/// No router has passed them on (RFC 5881 §5).
pub const TTL: u8 = 255;
/// Length without authentication.
pub const LEN: usize = 24;

/// How far the other end of a session is.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Hops {
    /// On the same link.
    One,
    /// Behind other routers.
    Many,
}

impl Hops {
    /// The UDP port that such a session's packets go to.
    pub const fn port(self) -> u16 {
        match self {
            Self::One => PORT,
            Self::Many => MULTIHOP_PORT,
        }
    }

    /// Of UDP to this port; `None` of any other.
    const fn of(port: u16) -> Option<Self> {
        match port {
            PORT => Some(Self::One),
            MULTIHOP_PORT => Some(Self::Many),
            _ => None,
        }
    }
}

const VERSION: u8 = 1;

const POLL: u8 = 0x20;
const FINAL: u8 = 0x10;
const AUTHENTICATED: u8 = 0x04;
const DEMAND: u8 = 0x02;
const MULTIPOINT: u8 = 0x01;

/// Why a frame is no control packet for a session, in the order of RFC 5880 §6.8.6.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum Invalid {
    /// Not UDP to one of its ports in one piece.
    #[error("not a BFD control packet")]
    NotBfd,
    /// It may have come from anywhere.
    #[error("its TTL is {0}, not {TTL}")]
    Ttl(u8),
    /// Another version of the protocol.
    #[error("its version is {0}, ours is {VERSION}")]
    Version(u8),
    /// Cut off, or shorter than any.
    #[error("its length is wrong")]
    Length,
    /// A multiplier of 0 would detect everything at once.
    #[error("its detection multiplier is 0")]
    DetectMult,
    /// The bit for many receivers, which this version does not have.
    #[error("its Multipoint bit is set")]
    Multipoint,
    /// Nobody sends that.
    #[error("its discriminator is 0")]
    Discriminator,
    /// We have no key.
    #[error("it is authenticated, and this session is not")]
    Authenticated,
}

/// A control packet with its ends.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Heard {
    /// Who sent it.
    pub src: IpAddr,
    /// Whom it is for.
    pub dst: IpAddr,
    /// How far away the sender says that it is.
    pub hops: Hops,
    /// What it says.
    pub control: Control,
}

/// Reads a frame of a neighbour. Whether a session has its discriminator is for others to say.
pub fn parse(frame: &[u8]) -> Result<Heard, Invalid> {
    let Ok(Frame::Ip(packet)) = packet::parse(frame) else {
        return Err(Invalid::NotBfd);
    };
    let hops = hops(&packet).ok_or(Invalid::NotBfd)?;
    // From behind other routers it may have any, and come from anywhere (RFC 5883 §6).
    if hops == Hops::One && packet.ttl != TTL {
        return Err(Invalid::Ttl(packet.ttl));
    }
    let datagram = packet.l4(frame);
    let length = be16(datagram, 4).map_or(0, usize::from);
    let message = datagram.get(udp::HEADER_LEN..length.min(datagram.len()));
    Ok(Heard {
        src: packet.src,
        dst: packet.dst,
        hops,
        control: read(message.ok_or(Invalid::Length)?)?,
    })
}

/// Whether this is UDP to a port of BFD, in one piece.
pub fn is_control(packet: &IpPacket) -> bool {
    hops(packet).is_some()
}

fn hops(packet: &IpPacket) -> Option<Hops> {
    let Payload::Udp { dst_port, .. } = packet.payload else {
        return None;
    };
    packet.fragment.is_none().then(|| Hops::of(dst_port))?
}

/// Reads a datagram's data.
pub fn read(message: &[u8]) -> Result<Control, Invalid> {
    let [first, flags, detect_mult, length] = *message.first_chunk::<4>().ok_or(Invalid::Length)?;
    if first >> 5 != VERSION {
        return Err(Invalid::Version(first >> 5));
    }
    // What follows the packet in its datagram is nobody's business.
    let length = usize::from(length);
    if length < LEN || length > message.len() {
        return Err(Invalid::Length);
    }
    if detect_mult == 0 {
        return Err(Invalid::DetectMult);
    }
    if flags & MULTIPOINT != 0 {
        return Err(Invalid::Multipoint);
    }
    let number = |at| be32(message, at).ok_or(Invalid::Length);
    let my_discriminator = NonZeroU32::new(number(4)?).ok_or(Invalid::Discriminator)?;
    if flags & AUTHENTICATED != 0 {
        return Err(Invalid::Authenticated);
    }
    Ok(Control {
        state: state(flags >> 6),
        diagnostic: Diagnostic::from_code(first),
        poll: flags & POLL != 0,
        answers_poll: flags & FINAL != 0,
        demand: flags & DEMAND != 0,
        detect_mult,
        my_discriminator,
        your_discriminator: NonZeroU32::new(number(8)?),
        desired_min_tx: Duration::from_micros(number(12)?.into()),
        required_min_rx: Duration::from_micros(number(16)?.into()),
    })
}

/// The bytes of a control packet. Intervals are cut to whole microseconds and to 71 minutes.
pub fn write(control: &Control) -> [u8; LEN] {
    let micros = |time: Duration| u32::try_from(time.as_micros()).unwrap_or(u32::MAX);
    let flags = bits(control.state) << 6
        | if control.poll { POLL } else { 0 }
        | if control.answers_poll { FINAL } else { 0 }
        | if control.demand { DEMAND } else { 0 };
    let numbers = [
        control.my_discriminator.get(),
        control.your_discriminator.map_or(0, NonZeroU32::get),
        micros(control.desired_min_tx),
        micros(control.required_min_rx),
        // No echo.
        0,
    ];
    let mut message = [0; LEN];
    let (head, rest) = message.split_at_mut(4);
    head.copy_from_slice(&[
        VERSION << 5 | control.diagnostic.code(),
        flags,
        control.detect_mult,
        24,
    ]);
    for (place, number) in rest.chunks_exact_mut(4).zip(numbers) {
        place.copy_from_slice(&number.to_be_bytes());
    }
    message
}

const fn state(bits: u8) -> State {
    match bits & 3 {
        0 => State::AdminDown,
        1 => State::Down,
        2 => State::Init,
        _ => State::Up,
    }
}

const fn bits(state: State) -> u8 {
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

    /// What FRR's bfdd sends first: Down, nobody known, one second.
    const FIRST: [u8; LEN] = [
        0x20, 0x40, 3, 24, 0x4d, 0xa7, 0x10, 0xc1, 0, 0, 0, 0, 0, 0x0f, 0x42, 0x40, 0, 0, 0xc3,
        0x50, 0, 0, 0, 0,
    ];

    #[test]
    fn a_first_packet_is_understood_and_written_the_same() {
        let control = read(&FIRST).unwrap();
        assert_eq!(control.state, State::Down);
        assert_eq!(control.your_discriminator, None);
        assert_eq!(control.desired_min_tx, Duration::from_secs(1));
        assert_eq!(control.required_min_rx, Duration::from_millis(50));
        assert_eq!(write(&control), FIRST);
    }

    #[test]
    fn section_6_8_6_the_checks_come_in_the_rfcs_order() {
        let with = |changes: &[(usize, u8)]| {
            let mut message = FIRST;
            for (at, value) in changes {
                message[*at] = *value;
            }
            read(&message).unwrap_err()
        };
        assert_eq!(with(&[(0, 0x40), (3, 23)]), Invalid::Version(2));
        assert_eq!(with(&[(3, 23), (2, 0)]), Invalid::Length);
        assert_eq!(with(&[(3, 25)]), Invalid::Length);
        assert_eq!(with(&[(2, 0), (1, 0x41)]), Invalid::DetectMult);
        assert_eq!(with(&[(1, 0x45)]), Invalid::Multipoint);
        let nobody = [(4, 0), (5, 0), (6, 0), (7, 0), (1, 0x44)];
        assert_eq!(with(&nobody), Invalid::Discriminator);
        assert_eq!(with(&[(1, 0x44)]), Invalid::Authenticated);
        assert_eq!(read(&FIRST[..23]), Err(Invalid::Length));
        let longer = [&FIRST[..], &[1, 2, 3]].concat();
        assert!(read(&longer).is_ok(), "more than the packet may follow it");
    }
}

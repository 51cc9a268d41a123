//! Parses and encodes PPPoE frames and PPP control packets, for both ends of a session.
//!
//! A parser returns `None` for malformed input and ignores padding. An encoder truncates a value that its length field
//! cannot describe. Frames and packets have no `Debug`, because PAP carries the password.

mod numbers;

use md5::{Digest as _, Md5};
use types::MacAddr;
use wire::ethernet::{EtherType, Header};

pub use numbers::{chap, code, discovery, option, pap, protocol, tag};

/// The largest PPP payload in a standard Ethernet frame (RFC 2516 §7).
pub const STANDARD_MTU: u16 = 1492;

const VERSION_AND_TYPE: u8 = 0x11;
const SESSION_CODE: u8 = 0;

/// An untagged Ethernet frame with a PPPoE header (RFC 2516 §4).
#[derive(Clone, Eq, PartialEq)]
pub struct Frame<'a> {
    /// The destination MAC address.
    pub dst: MacAddr,
    /// The source MAC address.
    pub src: MacAddr,
    /// The session ID, which is zero before the PADS.
    pub session_id: u16,
    /// What follows the PPPoE header.
    pub payload: Payload<'a>,
}

/// The contents of a PPPoE frame.
#[derive(Clone, Eq, PartialEq)]
pub enum Payload<'a> {
    /// A discovery packet.
    Discovery {
        /// One of [`discovery`].
        code: u8,
        /// The tags before any End-Of-List.
        tags: Vec<Tag<'a>>,
    },
    /// A PPP packet.
    Session {
        /// One of [`protocol`].
        protocol: u16,
        /// An IP packet or a [`Packet`].
        data: &'a [u8],
    },
}

impl<'a> Frame<'a> {
    /// Parses a frame of either stage.
    pub fn parse(frame: &'a [u8]) -> Option<Self> {
        let (ethernet, rest) = Header::parse(frame)?;
        let (&[version, code], rest) = rest.split_first_chunk()?;
        let (session_id, rest) = split_u16(rest)?;
        let (length, rest) = split_u16(rest)?;
        let body = rest.get(..usize::from(length))?;
        let payload = match (ethernet.ether_type, version, code) {
            (EtherType::PPPOE_DISCOVERY, VERSION_AND_TYPE, _) => {
                let tags = Tag::parse_list(body)?;
                Payload::Discovery { code, tags }
            }
            (EtherType::PPPOE_SESSION, VERSION_AND_TYPE, SESSION_CODE) => {
                let (protocol, data) = split_u16(body)?;
                Payload::Session { protocol, data }
            }
            _ => return None,
        };
        Some(Self {
            dst: ethernet.dst,
            src: ethernet.src,
            session_id,
            payload,
        })
    }

    /// Encodes the frame without padding.
    pub fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        let (ether_type, code) = match &self.payload {
            Payload::Discovery { code, tags } => {
                for tag in tags {
                    body.extend(tag.kind.to_be_bytes());
                    push_with_u16_length(&mut body, tag.value, 0);
                }
                (EtherType::PPPOE_DISCOVERY, *code)
            }
            Payload::Session { protocol, data } => {
                body.extend(protocol.to_be_bytes());
                body.extend_from_slice(data);
                (EtherType::PPPOE_SESSION, SESSION_CODE)
            }
        };
        let mut frame = Vec::new();
        let ethernet = Header {
            dst: self.dst,
            src: self.src,
            ether_type,
        };
        ethernet.write(&mut frame);
        frame.extend([VERSION_AND_TYPE, code]);
        frame.extend(self.session_id.to_be_bytes());
        push_with_u16_length(&mut frame, &body, 0);
        frame
    }
}

/// A tag of a discovery packet (RFC 2516 §5).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Tag<'a> {
    /// One of [`tag`].
    pub kind: u16,
    /// The value.
    pub value: &'a [u8],
}

impl<'a> Tag<'a> {
    /// Creates a tag.
    pub const fn new(kind: u16, value: &'a [u8]) -> Self {
        Self { kind, value }
    }

    /// The value of the first tag of this type.
    pub fn find(tags: &[Self], kind: u16) -> Option<&'a [u8]> {
        tags.iter().find(|it| it.kind == kind).map(|it| it.value)
    }

    fn parse_list(mut bytes: &'a [u8]) -> Option<Vec<Self>> {
        let mut tags = Vec::new();
        // Fewer bytes than a tag's header are padding.
        while bytes.len() >= 4 {
            let (kind, rest) = split_u16(bytes)?;
            if kind == tag::END_OF_LIST {
                break;
            }
            let (length, rest) = split_u16(rest)?;
            let (value, rest) = rest.split_at_checked(length.into())?;
            tags.push(Self { kind, value });
            bytes = rest;
        }
        Some(tags)
    }
}

/// A packet of LCP, PAP, CHAP, IPCP or IPv6CP (RFC 1661 §5).
#[derive(Clone, Copy, Eq, PartialEq)]
pub struct Packet<'a> {
    /// One of [`code`], [`pap`] or [`chap`].
    pub code: u8,
    /// The identifier, which a reply copies from its request.
    pub id: u8,
    /// What follows the header.
    pub data: &'a [u8],
}

impl<'a> Packet<'a> {
    /// The length of the code, identifier and length fields.
    pub const HEADER_LEN: usize = 4;

    /// Parses the data of a [`Payload::Session`].
    pub fn parse(bytes: &'a [u8]) -> Option<Self> {
        let (&[code, id], rest) = bytes.split_first_chunk()?;
        let (length, _) = split_u16(rest)?;
        let data = bytes.get(Self::HEADER_LEN..usize::from(length))?;
        Some(Self { code, id, data })
    }

    /// Encodes the packet.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![self.code, self.id];
        push_with_u16_length(&mut bytes, self.data, Self::HEADER_LEN);
        bytes
    }
}

/// A configuration option (RFC 1661 §6).
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ConfigOption {
    /// One of [`option`].
    pub kind: u8,
    /// The value.
    pub value: Vec<u8>,
}

impl ConfigOption {
    const HEADER_LEN: usize = 2;

    /// Creates an option.
    pub fn new(kind: u8, value: &[u8]) -> Self {
        let value = value.to_vec();
        Self { kind, value }
    }

    /// Parses the data of a Configure-Request or of its reply.
    pub fn parse_list(mut bytes: &[u8]) -> Option<Vec<Self>> {
        let mut options = Vec::new();
        while !bytes.is_empty() {
            let &[kind, length] = bytes.first_chunk()?;
            let (option, rest) = bytes.split_at_checked(length.into())?;
            options.push(Self::new(kind, option.get(Self::HEADER_LEN..)?));
            bytes = rest;
        }
        Some(options)
    }

    /// Encodes the data of a Configure-Request or of its reply.
    pub fn encode_list(options: &[Self]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for option in options {
            bytes.push(option.kind);
            push_with_u8_length(&mut bytes, &option.value, Self::HEADER_LEN);
        }
        bytes
    }

    /// The value, if it has exactly `N` bytes.
    pub fn array<const N: usize>(&self) -> Option<[u8; N]> {
        self.value.as_slice().try_into().ok()
    }
}

/// Computes the value of a CHAP response (RFC 1994 §4.1).
pub fn chap_md5(id: u8, password: &[u8], challenge: &[u8]) -> [u8; 16] {
    let md5 = Md5::new().chain_update([id]).chain_update(password);
    md5.chain_update(challenge).finalize().into()
}

/// Splits PAP or CHAP data into its first field, which follows a length byte, and the rest.
pub fn split_field(data: &[u8]) -> Option<(&[u8], &[u8])> {
    let (&length, rest) = data.split_first()?;
    rest.split_at_checked(length.into())
}

/// Appends a PAP or CHAP field with its length byte.
pub fn push_field(out: &mut Vec<u8>, value: &[u8]) {
    push_with_u8_length(out, value, 0);
}

pub(crate) fn split_u16(bytes: &[u8]) -> Option<(u16, &[u8])> {
    let (first, rest) = bytes.split_first_chunk()?;
    Some((u16::from_be_bytes(*first), rest))
}

fn push_with_u8_length(out: &mut Vec<u8>, value: &[u8], counted_header_len: usize) {
    let length = u8::try_from(value.len() + counted_header_len).unwrap_or(u8::MAX);
    out.push(length);
    out.extend(value.iter().take(usize::from(length) - counted_header_len));
}

fn push_with_u16_length(out: &mut Vec<u8>, value: &[u8], counted_header_len: usize) {
    let length = u16::try_from(value.len() + counted_header_len).unwrap_or(u16::MAX);
    out.extend(length.to_be_bytes());
    out.extend(value.iter().take(usize::from(length) - counted_header_len));
}

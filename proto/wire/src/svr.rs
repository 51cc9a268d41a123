//! The metadata of secure vector routing: session data inserted before a packet's payload
//! (draft-menon-svr §10; docs/protocol/svr-metadata.md).
//!
//! ```text
//!  UDP or TCP header │ cookie, lengths │ Header (clear) │ Attributes (may be encrypted) │ the packet's own payload │ tag
//! ```
//! [`Block::read`] locates the parts without trusting them; [`Key::verify`] authenticates them.

mod attributes;
mod header;
mod key;
pub mod payload;
mod tlv;

use types::Protocol;

use crate::bytes::{be16, put16};
use crate::packet::{Frame, parse};

pub use attributes::{Attributes, View};
pub use header::{Capabilities, Control, Header, HealthCheck, Numbers, Probe, Speaker};
pub use key::{IV_LEN, Key, Period, TAG_LEN};

/// What all metadata begins with.
pub const COOKIE: [u8; 8] = [0x4c, 0x48, 0xdb, 0xc6, 0xdd, 0xf6, 0x67, 0x0c];
/// Metadata that says nothing, in front of a payload that begins like metadata.
pub const MARKER: [u8; BASE_LEN] = [
    0x4c, 0x48, 0xdb, 0xc6, 0xdd, 0xf6, 0x67, 0x0c, 0x10, 12, 0, 0,
];
/// The UDP port at which peers speak of paths, and of sessions without their packets.
pub const PORT: u16 = 1280;

const BASE_LEN: usize = 12;
const VERSION: u16 = 1;
const AT_HEADER_LEN: usize = 8;
const AT_PAYLOAD_LEN: usize = 10;
/// Of the bytes of metadata.
const LONGEST: usize = 2048;

/// Why bytes are no metadata.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum Invalid {
    /// They do not begin with [`COOKIE`].
    #[error("it has no cookie")]
    Cookie,
    /// Another version of the format.
    #[error("its version is {0}, which is unknown here")]
    Version(u16),
    /// A length leads beyond what holds it, or beyond the limits.
    #[error("its lengths contradict each other")]
    Length,
    /// A known attribute has a length or a value that no sender writes.
    #[error("its attribute {0} has an impossible value")]
    Attribute(u16),
    /// The attributes do not come out whole under this key.
    #[error("its attributes cannot be decrypted")]
    Cipher,
}

/// Metadata as it was found, with its header read.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Block<'a> {
    /// What stands in clear.
    pub header: Header<'a>,
    /// The attributes as on the wire.
    pub attributes: &'a [u8],
    /// All that follows: the packet's own payload, and the tag if there is one.
    pub rest: &'a [u8],
}

impl<'a> Block<'a> {
    /// Reads the beginning of a transport's payload.
    pub fn read(payload: &'a [u8]) -> Result<Self, Invalid> {
        if !has_cookie(payload) {
            return Err(Invalid::Cookie);
        }
        let first = be16(payload, AT_HEADER_LEN).ok_or(Invalid::Length)?;
        if first >> 12 != VERSION {
            return Err(Invalid::Version(first >> 12));
        }
        let header_len = usize::from(first & 0x0fff);
        let end = header_len + usize::from(be16(payload, AT_PAYLOAD_LEN).ok_or(Invalid::Length)?);
        let parts = || {
            Some((
                payload.get(BASE_LEN..header_len)?,
                payload.get(header_len..end)?,
            ))
        };
        let (header, attributes) = parts().filter(|_| end <= LONGEST).ok_or(Invalid::Length)?;
        Ok(Self {
            header: Header::read(header)?,
            attributes,
            rest: payload.get(end..).unwrap_or_default(),
        })
    }
}

/// Whether a peer takes this payload for metadata.
#[inline]
pub fn has_cookie(payload: &[u8]) -> bool {
    payload.starts_with(&COOKIE)
}

/// Whether a frame looks like a peer's hello: BFD to [`PORT`], with metadata behind it. Nothing is verified.
pub fn is_hello(frame: &[u8]) -> bool {
    let Ok(Frame::Ip(ip)) = parse(frame) else {
        return false;
    };
    let is_to_peers = ip
        .flow_key()
        .is_some_and(|it| (it.protocol, it.dst.port) == (Protocol::UDP, PORT));
    is_to_peers
        && ip
            .split(frame)
            .1
            .get(crate::bfd::LEN..)
            .is_some_and(has_cookie)
}

/// Appends metadata; its attributes are encrypted if there is a `cipher`, a key and a vector that nobody can foresee.
///
/// # Errors
/// `Length` and `Attribute` for what no reader would take; `out` is of no use then.
pub fn write(
    out: &mut Vec<u8>,
    header: &Header<'_>,
    attributes: &Attributes<'_>,
    cipher: Option<(&Key, [u8; IV_LEN])>,
) -> Result<(), Invalid> {
    let begin = out.len();
    out.extend(MARKER);
    header.write(out)?;
    let middle = out.len();
    attributes.write(out)?;
    if let Some((key, iv)) = cipher.filter(|_| out.len() > middle) {
        key.encrypt(out, middle, iv)?;
    }
    let length = |bytes: usize| u16::try_from(bytes).ok();
    let lengths = length(middle - begin).zip(length(out.len() - middle));
    let fits = out.len() - begin <= LONGEST;
    let (header_len, payload_len) = lengths.filter(|_| fits).ok_or(Invalid::Length)?;
    put16(out, begin + AT_HEADER_LEN, VERSION << 12 | header_len)
        .and_then(|()| put16(out, begin + AT_PAYLOAD_LEN, payload_len))
        .ok_or(Invalid::Length)
}

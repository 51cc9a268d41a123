//! The metadata of secure vector routing: session data inserted before a packet's payload
//! (draft-menon-svr §10; docs/protocol/svr-metadata.md).
//!
//! ```text
//!  UDP or TCP header │ cookie, lengths │ Header (clear) │ Attributes (may be encrypted) │ the packet's own payload │ tag
//! ```
//! [`MetadataBlock::read`] locates the parts without trusting them; [`MetadataKey::verify`] authenticates them.

mod attributes;
mod header;
mod key;
pub mod key_exchange;
pub mod multiplex;
pub mod payload;
mod tlv;

use types::Protocol;

use crate::bytes::{be16, write_be16_at};
use crate::packet::{Frame, parse};

pub use attributes::{Attributes, WaypointPair};
pub use header::{
    Capabilities, ControlType, Header, HealthCheck, PathQualityProbe, SenderId, TcpSeqAck,
};
pub use key::{HMAC_TAG_LEN, IV_LEN, MetadataKey, SignatureTimeWindow};

/// The magic bytes at the start of all SVR metadata.
pub const METADATA_MAGIC_COOKIE: [u8; 8] = [0x4c, 0x48, 0xdb, 0xc6, 0xdd, 0xf6, 0x67, 0x0c];
/// An SVR metadata block without attributes. It is put before a payload that happens to start with the magic bytes of
/// metadata ([`METADATA_MAGIC_COOKIE`]), so that the peer does not parse that payload as metadata.
pub const EMPTY_METADATA: [u8; BASE_HEADER_LEN] = [
    0x4c, 0x48, 0xdb, 0xc6, 0xdd, 0xf6, 0x67, 0x0c, 0x10, 12, 0, 0,
];
/// The UDP port of path monitoring and session control messages between peer routers.
pub const PORT: u16 = 1280;
/// The whole payload of a hello request, by which a router says that it does not know the source of a datagram.
pub const HELLO_REQUEST: [u8; 1] = [0xe3];

const BASE_HEADER_LEN: usize = 12;
const VERSION: u16 = 1;
const HEADER_LEN_OFFSET: usize = 8;
const PAYLOAD_LEN_OFFSET: usize = 10;
/// The maximum length of SVR metadata, in bytes.
const MAX_METADATA_LEN: usize = 2048;

/// Why SVR metadata cannot be decoded or encoded.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum MetadataError {
    /// The bytes do not start with [`METADATA_MAGIC_COOKIE`].
    #[error("it has no cookie")]
    MissingCookie,
    /// The metadata has an unsupported format version.
    #[error("its version is {0}, which is unknown here")]
    Version(u16),
    /// A length exceeds its container or a limit.
    #[error("its lengths contradict each other")]
    Length,
    /// A known attribute has an invalid length or value.
    #[error("its attribute {0} has an impossible value")]
    Attribute(u16),
    /// The attributes cannot be decrypted with this key.
    #[error("its attributes cannot be decrypted")]
    Decryption,
}

/// Received SVR metadata, split into its parts. Only the header is parsed, and nothing is verified.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct MetadataBlock<'a> {
    /// The cleartext attributes.
    pub header: Header<'a>,
    /// The session attributes as received, which may be encrypted.
    pub attributes: &'a [u8],
    /// The bytes after the metadata: the packet's own payload, and the HMAC tag if there is one.
    pub following_bytes: &'a [u8],
}

impl<'a> MetadataBlock<'a> {
    /// Parses the metadata at the start of a TCP or UDP payload.
    pub fn read(payload: &'a [u8]) -> Result<Self, MetadataError> {
        if !has_cookie(payload) {
            return Err(MetadataError::MissingCookie);
        }
        let first = be16(payload, HEADER_LEN_OFFSET).ok_or(MetadataError::Length)?;
        if first >> 12 != VERSION {
            return Err(MetadataError::Version(first >> 12));
        }
        let header_len = usize::from(first & 0x0fff);
        let end = header_len
            + usize::from(be16(payload, PAYLOAD_LEN_OFFSET).ok_or(MetadataError::Length)?);
        let parts = payload
            .get(BASE_HEADER_LEN..header_len)
            .zip(payload.get(header_len..end));
        let Some((header, attributes)) = parts.filter(|_| end <= MAX_METADATA_LEN) else {
            return Err(MetadataError::Length);
        };
        Ok(Self {
            header: Header::read(header)?,
            attributes,
            following_bytes: payload.get(end..).unwrap_or_default(),
        })
    }
}

/// Whether `payload` starts with the metadata cookie, so that a peer would parse it as metadata.
#[inline]
pub fn has_cookie(payload: &[u8]) -> bool {
    payload.starts_with(&METADATA_MAGIC_COOKIE)
}

/// Whether a frame looks like an SVR peer's hello: a BFD packet to [`PORT`], followed by metadata. Nothing is verified.
pub fn is_peer_bfd_hello(frame: &[u8]) -> bool {
    let Ok(Frame::Ip(ip)) = parse(frame) else {
        return false;
    };
    let is_to_peers = ip
        .flow_key()
        .is_some_and(|it| (it.protocol, it.dst.port) == (Protocol::UDP, PORT));
    let after_bfd = || ip.split_l4(frame).1.get(crate::bfd::PACKET_LEN..);
    is_to_peers && after_bfd().is_some_and(has_cookie)
}

/// Appends metadata to `out`. If `cipher` gives a key and an unpredictable IV, the attributes are encrypted.
///
/// # Errors
/// `Length` or `Attribute` if the result would be invalid; `out` must then be discarded.
pub fn write(
    out: &mut Vec<u8>,
    header: &Header<'_>,
    attributes: &Attributes<'_>,
    cipher: Option<(&MetadataKey, [u8; IV_LEN])>,
) -> Result<(), MetadataError> {
    let begin = out.len();
    out.extend(EMPTY_METADATA);
    header.write(out)?;
    let middle = out.len();
    attributes.write(out)?;
    if let Some((key, iv)) = cipher.filter(|_| out.len() > middle) {
        key.encrypt(out, middle, iv)?;
    }
    let length = |bytes: usize| u16::try_from(bytes).ok();
    let lengths = length(middle - begin).zip(length(out.len() - middle));
    let fits = out.len() - begin <= MAX_METADATA_LEN;
    let (header_len, payload_len) = lengths.filter(|_| fits).ok_or(MetadataError::Length)?;
    write_be16_at(out, begin + HEADER_LEN_OFFSET, VERSION << 12 | header_len)
        .and_then(|()| write_be16_at(out, begin + PAYLOAD_LEN_OFFSET, payload_len))
        .ok_or(MetadataError::Length)
}

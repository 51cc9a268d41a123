//! The encoding of an address-set's fetched addresses, on disk and between the nodes. `docs/protocol/formats.md` has
//! the layout.

use std::io::{self, Write};
use std::net::{Ipv4Addr, Ipv6Addr};

/// An inclusive range of IPv6 addresses, in which IPv4 addresses are IPv4-mapped.
pub type AddressRange = (u128, u128);

/// The maximum number of address ranges in one message to the peer, and in one write to a file.
pub const MAX_RANGES_PER_MESSAGE_OR_WRITE: usize = 8_192;
const FILE_MAGIC: &[u8] = b"TSET";
const FORMAT_VERSION: u8 = 1;
const FNV_OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0100_0000_01b3;

/// When and from where the stored addresses of an address-set were fetched.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct FetchInfo {
    /// The version of the fetched data; of two stored copies, the one with the higher version is newer.
    pub version: u64,
    /// The wall-clock time of the fetch, in milliseconds of Unix time, for display.
    pub fetched_unix_ms: u64,
    /// The URL from which the address list was downloaded; empty if a host name was resolved.
    pub url: String,
}

/// Why the stored copy of an address-set cannot be decoded.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum AddressSetFileError {
    /// The stored copy has a wrong checksum or structure.
    #[error("the copy is damaged")]
    Damaged,
    /// The stored copy has this unknown format version, written by a later release.
    #[error("the copy has the unknown format {0}")]
    UnknownFormat(u8),
}

/// The 64-bit FNV-1a hash of the encoded `ranges`.
pub fn checksum(ranges: &[AddressRange]) -> u64 {
    let chunks = ranges.chunks(MAX_RANGES_PER_MESSAGE_OR_WRITE);
    chunks.fold(FNV_OFFSET, |hash, it| {
        fnv1a_update(hash, &encode_ranges(it))
    })
}

fn fnv1a_update(hash: u64, bytes: &[u8]) -> u64 {
    bytes.iter().fold(hash, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(FNV_PRIME)
    })
}

/// Encodes each range as its IP version, first address and last address.
pub fn encode_ranges(ranges: &[AddressRange]) -> Vec<u8> {
    let mut out = Vec::new();
    for &(first, last) in ranges {
        let (first, last) = (Ipv6Addr::from_bits(first), Ipv6Addr::from_bits(last));
        if let (Some(first), Some(last)) = (first.to_ipv4_mapped(), last.to_ipv4_mapped()) {
            out.push(4);
            out.extend_from_slice(&first.octets());
            out.extend_from_slice(&last.octets());
        } else {
            out.push(6);
            out.extend_from_slice(&first.octets());
            out.extend_from_slice(&last.octets());
        }
    }
    out
}

/// Decodes the address ranges in `bytes`, and appends them to `ranges`. They must be in ascending order, and neither
/// overlap nor be adjacent.
pub fn decode_ranges(
    mut bytes: &[u8],
    ranges: &mut Vec<AddressRange>,
) -> Result<(), AddressSetFileError> {
    while let Ok([version]) = take_bytes(&mut bytes) {
        let mut address = || match version {
            4 => {
                take_bytes::<4>(&mut bytes).map(|it| Ipv4Addr::from(it).to_ipv6_mapped().to_bits())
            }
            6 => take_bytes(&mut bytes).map(u128::from_be_bytes),
            _ => Err(AddressSetFileError::Damaged),
        };
        let (first, last) = (address()?, address()?);
        let touches = |(_, end): &AddressRange| first <= end.saturating_add(1);
        if first > last || ranges.last().is_some_and(touches) {
            return Err(AddressSetFileError::Damaged);
        }
        ranges.push((first, last));
    }
    Ok(())
}

/// Writes an address-set's fetched `ranges` and their `origin` in the stored file format.
pub fn write_address_set_file(
    out: &mut impl Write,
    origin: &FetchInfo,
    ranges: &[AddressRange],
) -> io::Result<()> {
    let url_len = u16::try_from(origin.url.len()).map_err(io::Error::other)?;
    let header = [
        FILE_MAGIC,
        &[FORMAT_VERSION],
        &origin.version.to_be_bytes(),
        &origin.fetched_unix_ms.to_be_bytes(),
        &url_len.to_be_bytes(),
        origin.url.as_bytes(),
    ];
    let chunks = ranges
        .chunks(MAX_RANGES_PER_MESSAGE_OR_WRITE)
        .map(encode_ranges);
    let mut hash = FNV_OFFSET;
    for bytes in std::iter::once(header.concat()).chain(chunks) {
        hash = fnv1a_update(hash, &bytes);
        out.write_all(&bytes)?;
    }
    out.write_all(&hash.to_be_bytes())
}

/// Decodes a stored address-set file into its origin and address ranges, and verifies its checksum.
pub fn read_address_set_file(
    file: &[u8],
) -> Result<(FetchInfo, Vec<AddressRange>), AddressSetFileError> {
    let (content, hash) = file
        .split_last_chunk()
        .ok_or(AddressSetFileError::Damaged)?;
    let mut rest = content
        .strip_prefix(FILE_MAGIC)
        .ok_or(AddressSetFileError::Damaged)?;
    let [format] = take_bytes(&mut rest)?;
    if format != FORMAT_VERSION {
        return Err(AddressSetFileError::UnknownFormat(format));
    }
    if fnv1a_update(FNV_OFFSET, content) != u64::from_be_bytes(*hash) {
        return Err(AddressSetFileError::Damaged);
    }
    let version = u64::from_be_bytes(take_bytes(&mut rest)?);
    let fetched_unix_ms = u64::from_be_bytes(take_bytes(&mut rest)?);
    let url_len = u16::from_be_bytes(take_bytes(&mut rest)?);
    let parts = rest.split_at_checked(url_len.into());
    let (url, encoded) = parts.ok_or(AddressSetFileError::Damaged)?;
    let origin = FetchInfo {
        version,
        fetched_unix_ms,
        url: String::from_utf8(url.to_vec()).map_err(|_| AddressSetFileError::Damaged)?,
    };
    let mut ranges = Vec::new();
    decode_ranges(encoded, &mut ranges)?;
    Ok((origin, ranges))
}

fn take_bytes<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N], AddressSetFileError> {
    let (first, rest) = bytes
        .split_first_chunk()
        .ok_or(AddressSetFileError::Damaged)?;
    *bytes = rest;
    Ok(*first)
}

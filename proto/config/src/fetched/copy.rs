//! The encoding of a fetched copy, on disk and between the nodes. `docs/protocol/formats.md` has the layout.

use std::io::{self, Write};
use std::net::{Ipv4Addr, Ipv6Addr};

/// An inclusive range of IPv6 addresses, in which IPv4 addresses are IPv4-mapped.
pub type Range = (u128, u128);

/// The ranges in one message, and in one write to a file.
pub const CHUNK_RANGES: usize = 8_192;
const MAGIC: &[u8] = b"TSET";
const FORMAT: u8 = 1;
const FNV_OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0100_0000_01b3;

/// When and where a copy was fetched.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Origin {
    /// Of two copies, the one with the higher version is newer.
    pub version: u64,
    /// The wall-clock time, for display.
    pub fetched_unix_ms: u64,
    /// The URL of a list; empty for a host name.
    pub url: String,
}

/// Why bytes are not a copy.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum CopyError {
    /// The checksum or the structure is wrong.
    #[error("the copy is damaged")]
    Damaged,
    /// A later release wrote it.
    #[error("the copy has the unknown format {0}")]
    Format(u8),
}

/// The 64-bit FNV-1a hash of the encoded `ranges`.
pub fn checksum(ranges: &[Range]) -> u64 {
    let chunks = ranges.chunks(CHUNK_RANGES);
    chunks.fold(FNV_OFFSET, |hash, it| fnv(hash, &encode_ranges(it)))
}

fn fnv(hash: u64, bytes: &[u8]) -> u64 {
    bytes.iter().fold(hash, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(FNV_PRIME)
    })
}

/// Encodes each range as its IP version, first address and last address.
pub fn encode_ranges(ranges: &[Range]) -> Vec<u8> {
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

/// Appends the ranges in `bytes` to `ranges`. All must ascend, and neither overlap nor touch.
pub fn decode_ranges(mut bytes: &[u8], ranges: &mut Vec<Range>) -> Result<(), CopyError> {
    while let Ok([version]) = take(&mut bytes) {
        let mut address = || match version {
            4 => take::<4>(&mut bytes).map(|it| Ipv4Addr::from(it).to_ipv6_mapped().to_bits()),
            6 => take(&mut bytes).map(u128::from_be_bytes),
            _ => Err(CopyError::Damaged),
        };
        let (first, last) = (address()?, address()?);
        let touches = |(_, end): &Range| first <= end.saturating_add(1);
        if first > last || ranges.last().is_some_and(touches) {
            return Err(CopyError::Damaged);
        }
        ranges.push((first, last));
    }
    Ok(())
}

/// Writes the file of a copy.
pub fn write(out: &mut impl Write, origin: &Origin, ranges: &[Range]) -> io::Result<()> {
    let url_len = u16::try_from(origin.url.len()).map_err(io::Error::other)?;
    let header = [
        MAGIC,
        &[FORMAT],
        &origin.version.to_be_bytes(),
        &origin.fetched_unix_ms.to_be_bytes(),
        &url_len.to_be_bytes(),
        origin.url.as_bytes(),
    ];
    let chunks = ranges.chunks(CHUNK_RANGES).map(encode_ranges);
    let mut hash = FNV_OFFSET;
    for bytes in std::iter::once(header.concat()).chain(chunks) {
        hash = fnv(hash, &bytes);
        out.write_all(&bytes)?;
    }
    out.write_all(&hash.to_be_bytes())
}

/// Reads what [`write()`] wrote.
pub fn read(file: &[u8]) -> Result<(Origin, Vec<Range>), CopyError> {
    let (content, hash) = file.split_last_chunk().ok_or(CopyError::Damaged)?;
    let mut rest = content.strip_prefix(MAGIC).ok_or(CopyError::Damaged)?;
    let [format] = take(&mut rest)?;
    if format != FORMAT {
        return Err(CopyError::Format(format));
    }
    if fnv(FNV_OFFSET, content) != u64::from_be_bytes(*hash) {
        return Err(CopyError::Damaged);
    }
    let version = u64::from_be_bytes(take(&mut rest)?);
    let fetched_unix_ms = u64::from_be_bytes(take(&mut rest)?);
    let url_len = u16::from_be_bytes(take(&mut rest)?);
    let parts = rest.split_at_checked(url_len.into());
    let (url, encoded) = parts.ok_or(CopyError::Damaged)?;
    let origin = Origin {
        version,
        fetched_unix_ms,
        url: String::from_utf8(url.to_vec()).map_err(|_| CopyError::Damaged)?,
    };
    let mut ranges = Vec::new();
    decode_ranges(encoded, &mut ranges)?;
    Ok((origin, ranges))
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N], CopyError> {
    let (first, rest) = bytes.split_first_chunk().ok_or(CopyError::Damaged)?;
    *bytes = rest;
    Ok(*first)
}

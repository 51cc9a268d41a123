//! Unpadded type-length-value encoding of SVR attributes, and the value types that several attributes share.

use std::net::IpAddr;

use types::Endpoint;

use super::MetadataError;
use crate::bytes::{append_ip, be16, parse_ip};

const MAX_ATTRIBUTES: usize = 64;

/// A type that can be the value of a TLV attribute.
pub(super) trait Value<'a>: Sized {
    /// Decodes the value; `None` if the bytes are invalid.
    fn read(bytes: &'a [u8]) -> Option<Self>;
    /// Appends the encoded value; `None` if it cannot be represented.
    fn write(&self, out: &mut Vec<u8>) -> Option<()>;
}

/// Passes the type and value of each attribute in `section` to `take`, which returns `None` for an invalid value.
pub(super) fn for_each_attribute<'a>(
    mut section: &'a [u8],
    mut take: impl FnMut(u16, &'a [u8]) -> Option<()>,
) -> Result<(), MetadataError> {
    for _ in 0..MAX_ATTRIBUTES {
        if section.is_empty() {
            break;
        }
        let split = || {
            let (kind, length) = (be16(section, 0)?, usize::from(be16(section, 2)?));
            Some((kind, section.get(4..)?.split_at_checked(length)?))
        };
        let (kind, (value, rest)) = split().ok_or(MetadataError::Length)?;
        take(kind, value).ok_or(MetadataError::Attribute(kind))?;
        section = rest;
    }
    let is_complete = section.is_empty();
    is_complete.then_some(()).ok_or(MetadataError::Length)
}

/// Decodes an attribute into `field`, unless an earlier attribute of the same type has set it.
pub(super) fn decode_if_unset<'a, V: Value<'a>>(
    field: &mut Option<V>,
    bytes: &'a [u8],
) -> Option<()> {
    let value = V::read(bytes)?;
    field.get_or_insert(value);
    Some(())
}

/// Appends a TLV attribute of type `kind`, unless `value` is `None`.
pub(super) fn append_attribute<'a, V: Value<'a>>(
    out: &mut Vec<u8>,
    kind: u16,
    value: Option<V>,
) -> Result<(), MetadataError> {
    let Some(value) = value else { return Ok(()) };
    out.extend(kind.to_be_bytes());
    out.extend([0, 0]);
    let begin = out.len();
    let written = value.write(out).and_then(|()| {
        let length = u16::try_from(out.len() - begin).ok()?;
        crate::bytes::write_be16_at(out, begin - 2, length)
    });
    written.ok_or(MetadataError::Attribute(kind))
}

macro_rules! numbers {
    ($($number:ty)*) => {$(
        impl Value<'_> for $number {
            fn read(bytes: &[u8]) -> Option<Self> {
                bytes.try_into().ok().map(Self::from_be_bytes)
            }

            fn write(&self, out: &mut Vec<u8>) -> Option<()> {
                out.extend(self.to_be_bytes());
                Some(())
            }
        }
    )*};
}

numbers!(u8 u16 u32 u64 u128);

/// A flag attribute, which has an empty value.
impl Value<'_> for () {
    fn read(bytes: &[u8]) -> Option<Self> {
        bytes.is_empty().then_some(())
    }

    fn write(&self, _: &mut Vec<u8>) -> Option<()> {
        Some(())
    }
}

/// A name attribute: 1 to 255 bytes of UTF-8.
impl<'a> Value<'a> for &'a str {
    fn read(bytes: &'a [u8]) -> Option<Self> {
        let text = core::str::from_utf8(bytes).ok();
        text.filter(|text| (1..=255).contains(&text.len()))
    }

    fn write(&self, out: &mut Vec<u8>) -> Option<()> {
        out.extend(self.as_bytes());
        (1..=255).contains(&self.len()).then_some(())
    }
}

impl Value<'_> for IpAddr {
    fn read(bytes: &[u8]) -> Option<Self> {
        parse_ip(bytes)
    }

    fn write(&self, out: &mut Vec<u8>) -> Option<()> {
        append_ip(out, *self);
        Some(())
    }
}

impl Value<'_> for Endpoint {
    fn read(bytes: &[u8]) -> Option<Self> {
        let (ip, port) = bytes.split_last_chunk()?;
        Some(Self::new(IpAddr::read(ip)?, u16::from_be_bytes(*port)))
    }

    fn write(&self, out: &mut Vec<u8>) -> Option<()> {
        self.ip.write(out)?;
        self.port.write(out)
    }
}

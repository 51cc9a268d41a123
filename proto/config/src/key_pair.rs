//! The X25519 keys (RFC 7748) with which peer routers authenticate each other. Their text form is base64, as in
//! the `wg` tool.

use core::fmt;

use data_encoding::BASE64;
use snow::params::DHChoice;
use snow::resolvers::{CryptoResolver as _, DefaultResolver};

const KEY_LEN: usize = 32;

/// A router's private key. `Debug` output omits it.
#[derive(Clone, Eq, PartialEq)]
pub struct PrivateKey([u8; KEY_LEN]);

impl PrivateKey {
    /// Creates a key from the output of a cryptographic random generator.
    pub const fn from_bytes(bytes: [u8; KEY_LEN]) -> Self {
        Self(bytes)
    }

    /// Parses the base64 form.
    pub fn parse(text: &str) -> Option<Self> {
        decode(text).map(Self)
    }

    /// The base64 form, which is the secret itself.
    pub fn to_base64(&self) -> String {
        BASE64.encode(&self.0)
    }

    /// The key's 32 bytes.
    pub const fn as_bytes(&self) -> &[u8; KEY_LEN] {
        &self.0
    }

    /// Derives the public key that the router's peers list.
    pub fn public_key(&self) -> PublicKey {
        let derived = DefaultResolver
            .resolve_dh(&DHChoice::Curve25519)
            .and_then(|mut x25519| {
                x25519.set(&self.0);
                x25519.pubkey().try_into().ok()
            });
        PublicKey(derived.unwrap_or_default())
    }
}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PrivateKey(..)")
    }
}

/// A router's public key. It is displayed in base64.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct PublicKey([u8; KEY_LEN]);

impl PublicKey {
    /// Wraps `bytes`, unless they are a second encoding of another key, or a point of small order. With such a point,
    /// anyone could compute the shared secret.
    pub fn from_bytes(bytes: [u8; KEY_LEN]) -> Option<Self> {
        let is_reduced = bytes.iter().rev().lt(FIELD_PRIME.iter().rev());
        (is_reduced && !SMALL_ORDER_POINTS.contains(&bytes)).then_some(Self(bytes))
    }

    /// Parses the base64 form, with the checks of [`PublicKey::from_bytes`].
    pub fn parse(text: &str) -> Option<Self> {
        Self::from_bytes(decode(text)?)
    }

    /// The key's 32 bytes.
    pub const fn as_bytes(&self) -> &[u8; KEY_LEN] {
        &self.0
    }
}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&BASE64.encode(&self.0))
    }
}

/// 2²⁵⁵ − 19, little-endian.
const FIELD_PRIME: [u8; KEY_LEN] = little_endian(0xed, 0xff, 0x7f);

/// The reduced u-coordinates of the points whose order divides 8, on the curve and on its twist.
const SMALL_ORDER_POINTS: [[u8; KEY_LEN]; 5] = [
    little_endian(0, 0, 0),
    little_endian(1, 0, 0),
    little_endian(0xec, 0xff, 0x7f),
    [
        0xe0, 0xeb, 0x7a, 0x7c, 0x3b, 0x41, 0xb8, 0xae, 0x16, 0x56, 0xe3, 0xfa, 0xf1, 0x9f, 0xc4,
        0x6a, 0xda, 0x09, 0x8d, 0xeb, 0x9c, 0x32, 0xb1, 0xfd, 0x86, 0x62, 0x05, 0x16, 0x5f, 0x49,
        0xb8, 0x00,
    ],
    [
        0x5f, 0x9c, 0x95, 0xbc, 0xa3, 0x50, 0x8c, 0x24, 0xb1, 0xd0, 0xb1, 0x55, 0x9c, 0x83, 0xef,
        0x5b, 0x04, 0x44, 0x5c, 0xc4, 0x58, 0x1c, 0x8e, 0x86, 0xd8, 0x22, 0x4e, 0xdd, 0xd0, 0x9f,
        0x11, 0x57,
    ],
];

const fn little_endian(lowest: u8, middle: u8, highest: u8) -> [u8; KEY_LEN] {
    let mut bytes = [middle; KEY_LEN];
    let [first, .., last] = &mut bytes;
    *first = lowest;
    *last = highest;
    bytes
}

fn decode(text: &str) -> Option<[u8; KEY_LEN]> {
    let bytes: [u8; KEY_LEN] = BASE64.decode(text.as_bytes()).ok()?.try_into().ok()?;
    // The decoder also accepts padding between blocks, which would give one key several spellings.
    (BASE64.encode(&bytes) == text).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Alice's keys in RFC 7748 §6.1.
    const PRIVATE: &str = "dwdtCnMYpX08FsFyUbJmRd9ML4frwJkqsXf7pR25LCo=";
    const PUBLIC: &str = "hSDwCYkwp1R0i33ctD73Wg2/Og0mOBr066SpjqqbTmo=";

    #[test]
    fn public_key_is_derived_as_in_rfc_7748() {
        let key = PrivateKey::parse(PRIVATE).unwrap();
        assert_eq!(key.public_key().to_string(), PUBLIC);
        assert_eq!(PublicKey::parse(PUBLIC), Some(key.public_key()));
        assert_eq!(key.to_base64(), PRIVATE);
        assert_eq!(format!("{key:?}"), "PrivateKey(..)");
    }

    #[test]
    fn other_lengths_and_encodings_are_refused() {
        for text in ["", "AAAA", &PUBLIC[..43], &PUBLIC.replace('/', "_")] {
            assert_eq!(PublicKey::parse(text), None, "{text}");
        }
        let mut with_high_bit = *PublicKey::parse(PUBLIC).unwrap().as_bytes();
        with_high_bit[31] |= 0x80;
        for bytes in [with_high_bit, FIELD_PRIME] {
            assert_eq!(PublicKey::from_bytes(bytes), None);
        }
    }

    #[test]
    fn points_that_give_an_all_zero_secret_are_refused() {
        let mut x25519 = DefaultResolver.resolve_dh(&DHChoice::Curve25519).unwrap();
        x25519.set(PrivateKey::parse(PRIVATE).unwrap().as_bytes());
        for point in SMALL_ORDER_POINTS {
            let mut secret = [1; KEY_LEN];
            x25519.dh(&point, &mut secret).unwrap();
            assert_eq!((secret, PublicKey::from_bytes(point)), ([0; KEY_LEN], None));
        }
    }
}

//! The format of an encrypted packet between waypoints: AES-256-GCM over a whole IP packet.
//!
//! ```text
//!  UDP │ type (1) │ counter (3) │ sent (8) │ salt (12) │ encrypted IP packet │ tag (16)
//!      └──────────── nonce ───────────────┘
//! ```

use core::fmt;

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::{hkdf, hmac};
use types::SvrRole;

use crate::bytes::array_at;

/// The first byte of an encrypted packet, which differs from the first byte of the metadata cookie.
const ENCRYPTED_PACKET_MARKER: u8 = 0xe1;
const HEADER_LEN: usize = 24;
/// The number of bytes that payload encryption adds to a UDP payload: header and authentication tag.
pub const ENCRYPTION_OVERHEAD: usize = HEADER_LEN + 16;

/// The random value from which a sender derives one key.
pub type Salt = [u8; 12];

/// The cleartext header of an encrypted SVR packet. Each field is an input to the nonce or the key.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Header {
    /// The packet's sequence number under its key; below 2²⁴.
    pub packet_sequence: u32,
    /// The sender's Unix time in microseconds.
    pub sent_at_unix_us: u64,
    /// The random salt from which the packet's key is derived.
    pub salt: Salt,
}

impl Header {
    /// Parses the header of an encrypted packet from a UDP payload, without authenticating it.
    pub fn read(sealed: &[u8]) -> Option<Self> {
        let [kind, a, b, c] = array_at(sealed, 0)?;
        (kind == ENCRYPTED_PACKET_MARKER && sealed.len() >= ENCRYPTION_OVERHEAD).then_some(Self {
            packet_sequence: u32::from_be_bytes([0, a, b, c]),
            sent_at_unix_us: u64::from_be_bytes(array_at(sealed, 4)?),
            salt: array_at(sealed, 12)?,
        })
    }
}

/// A pre-shared or negotiated secret, prepared for deriving payload keys.
#[derive(Clone)]
pub struct Secret {
    extracted: hkdf::Prk,
    fingerprint: [u8; 8],
}

impl Secret {
    /// Applies the extract step of HKDF-SHA-256 (RFC 5869).
    pub fn new(text: &str) -> Self {
        Self::from_bytes(text.as_bytes())
    }

    /// Like [`Secret::new`], for a secret that is not text.
    pub fn from_bytes(secret: &[u8]) -> Self {
        let key = hmac::Key::new(hmac::HMAC_SHA256, b"fingerprint");
        let digest = hmac::sign(&key, secret);
        Self {
            extracted: hkdf::Salt::new(hkdf::HKDF_SHA256, b"tandem svr payload 1").extract(secret),
            fingerprint: array_at(digest.as_ref(), 0).unwrap_or_default(),
        }
    }

    /// Derives a key for the packets that `sender` sends in the session `uuid`.
    pub fn derive_key(&self, uuid: u128, sender: SvrRole, salt: Salt) -> Option<TrafficKey> {
        let (uuid, sender) = (uuid.to_be_bytes(), [u8::from(sender == SvrRole::Responder)]);
        let info: [&[u8]; 3] = [&uuid, &sender, &salt];
        let material = self.extracted.expand(&info, &AES_256_GCM).ok()?;
        Some(TrafficKey {
            key: LessSafeKey::new(UnboundKey::from(material)),
            salt,
            secret_fingerprint: self.fingerprint,
        })
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secret").finish_non_exhaustive()
    }
}

/// The AES-256-GCM key for one direction of an encrypted SVR session.
pub struct TrafficKey {
    key: LessSafeKey,
    salt: Salt,
    secret_fingerprint: [u8; 8],
}

impl TrafficKey {
    /// The salt from which this key was derived.
    pub const fn salt(&self) -> Salt {
        self.salt
    }

    /// Whether this key was derived from `secret`.
    pub fn is_derived_from(&self, secret: &Secret) -> bool {
        self.secret_fingerprint == secret.fingerprint
    }

    /// Encrypts `packet` into `out`, which is cleared first. The caller must never repeat a `counter` with this key.
    pub fn seal(&self, counter: u32, sent_us: u64, packet: &[u8], out: &mut Vec<u8>) -> Option<()> {
        let [0, a, b, c] = counter.to_be_bytes() else {
            return None;
        };
        out.clear();
        out.extend([ENCRYPTED_PACKET_MARKER, a, b, c]);
        out.extend(sent_us.to_be_bytes());
        out.extend(self.salt);
        out.extend_from_slice(packet);
        let nonce = Nonce::assume_unique_for_key(array_at(out, 0)?);
        let tag = self
            .key
            .seal_in_place_separate_tag(nonce, Aad::empty(), out.get_mut(HEADER_LEN..)?)
            .ok()?;
        out.extend_from_slice(tag.as_ref());
        Some(())
    }

    /// Appends the decrypted packet to `out`. Returns `None`, and appends nothing, if it is not authentic.
    pub fn open(&self, sealed: &[u8], out: &mut Vec<u8>) -> Option<()> {
        Header::read(sealed).filter(|it| it.salt == self.salt)?;
        let nonce = Nonce::assume_unique_for_key(array_at(sealed, 0)?);
        let start = out.len();
        out.extend_from_slice(sealed.get(HEADER_LEN..)?);
        let text = out.get_mut(start..)?;
        let opened = self.key.open_in_place(nonce, Aad::empty(), text);
        let length = opened.ok().map(|it| it.len());
        out.truncate(start + length.unwrap_or_default());
        length.map(drop)
    }
}

impl fmt::Debug for TrafficKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TrafficKey").finish_non_exhaustive()
    }
}

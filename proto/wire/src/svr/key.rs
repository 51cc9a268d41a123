//! Authenticates and encrypts metadata: HMAC-SHA-256-128 over the whole payload, AES-256-CBC over the
//! attributes. The cipher is never used without the signature, and nothing is decrypted before that is
//! verified.

use core::fmt;

use aes::Aes256;
use aes::cipher::block_padding::Pkcs7;
use aes::cipher::{BlockModeDecrypt as _, BlockModeEncrypt as _, InnerIvInit as _, KeyInit as _};
use ring::hmac;

use super::MetadataError;
use crate::auth::constant_time_eq;

/// The length of the truncated HMAC at the end of a signed SVR packet, in bytes.
pub const HMAC_TAG_LEN: usize = 16;
/// The length of the AES initialisation vector and block, in bytes.
pub const IV_LEN: usize = 16;

/// A two-second window of Unix time. It is signed but not sent, so a packet cannot be replayed a few seconds later.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SignatureTimeWindow(u64);

impl SignatureTimeWindow {
    /// The window that contains `unix_ms`.
    pub const fn from_unix_ms(unix_ms: u64) -> Self {
        Self(unix_ms / 2_000)
    }

    /// This window and its two neighbours, to tolerate clock skew; the most likely comes first.
    pub const fn with_adjacent_windows(self) -> [Self; 3] {
        [self, Self(self.0.wrapping_sub(1)), Self(self.0 + 1)]
    }
}

/// The signing and encryption keys derived from one pre-shared or negotiated secret.
#[derive(Clone)]
pub struct MetadataKey {
    signing: hmac::Key,
    /// The expanded AES key. It is cached because expansion costs as much as encrypting a packet's attributes.
    cipher: Aes256,
}

impl MetadataKey {
    /// Creates a key from its HMAC and AES parts.
    pub fn new(signing: &[u8; 32], cipher: [u8; 32]) -> Self {
        Self {
            signing: hmac::Key::new(hmac::HMAC_SHA256, signing),
            cipher: Aes256::new(&cipher.into()),
        }
    }

    /// Derives the keys from a high-entropy secret with HKDF-SHA-256 (RFC 5869).
    pub fn derive(secret: &str) -> Self {
        Self::derive_from_bytes(secret.as_bytes())
    }

    /// Like [`MetadataKey::derive`], for a secret that is not text.
    pub fn derive_from_bytes(secret: &[u8]) -> Self {
        Self::derive_with_salt(b"tandem svr 1", secret)
    }

    /// Derives keys for another purpose than metadata, which the HKDF `salt` names.
    pub fn derive_with_salt(salt: &[u8], secret: &[u8]) -> Self {
        let salt = hmac::Key::new(hmac::HMAC_SHA256, salt);
        let extracted = hmac::sign(&salt, secret);
        let extracted = hmac::Key::new(hmac::HMAC_SHA256, extracted.as_ref());
        let expand = |info: &[u8]| {
            let block = hmac::sign(&extracted, &[info, &[1]].concat());
            crate::bytes::array_at(block.as_ref(), 0).unwrap_or_default()
        };
        Self::new(&expand(b"signing"), expand(b"cipher"))
    }

    /// Appends the HMAC tag over `payload` and, if given, `period`.
    pub fn sign(&self, payload: &mut Vec<u8>, period: Option<SignatureTimeWindow>) {
        let tag = finish_hmac_tag(self.hmac_context(payload), period);
        payload.extend(tag);
    }

    /// Whether `payload` ends with a valid tag. If `period` is given, that window and its neighbours are accepted.
    pub fn verify(&self, payload: &[u8], period: Option<SignatureTimeWindow>) -> bool {
        let Some((body, sent)) = payload.split_last_chunk::<HMAC_TAG_LEN>() else {
            return false;
        };
        let digest = self.hmac_context(body);
        let is_of = |period| constant_time_eq(&finish_hmac_tag(digest.clone(), period), sent);
        match period {
            Some(period) => period
                .with_adjacent_windows()
                .into_iter()
                .map(Some)
                .any(is_of),
            None => is_of(None),
        }
    }

    /// Decrypts the attributes of verified metadata into `buffer`, and returns the plaintext.
    pub fn decrypt<'b>(
        &self,
        sealed: &[u8],
        buffer: &'b mut Vec<u8>,
    ) -> Result<&'b [u8], MetadataError> {
        buffer.clear();
        if sealed.is_empty() {
            return Ok(buffer);
        }
        let (iv, text) = sealed
            .split_first_chunk::<IV_LEN>()
            .ok_or(MetadataError::Decryption)?;
        buffer.extend(text);
        cbc::Decryptor::inner_iv_init(&self.cipher, iv.into())
            .decrypt_padded::<Pkcs7>(buffer)
            .map_err(|_| MetadataError::Decryption)
    }

    /// Replaces the bytes of `out` from `begin` on with the IV and their ciphertext.
    pub(super) fn encrypt(
        &self,
        out: &mut Vec<u8>,
        begin: usize,
        iv: [u8; IV_LEN],
    ) -> Result<(), MetadataError> {
        let length = out.len() - begin;
        out.splice(begin..begin, iv);
        out.resize(begin + IV_LEN + (length + 1).next_multiple_of(IV_LEN), 0);
        let text = out.get_mut(begin + IV_LEN..).ok_or(MetadataError::Length)?;
        cbc::Encryptor::inner_iv_init(&self.cipher, &iv.into())
            .encrypt_padded::<Pkcs7>(text, length)
            .map(drop)
            .map_err(|_| MetadataError::Length)
    }

    fn hmac_context(&self, body: &[u8]) -> hmac::Context {
        let mut context = hmac::Context::with_key(&self.signing);
        context.update(body);
        context
    }
}

impl fmt::Debug for MetadataKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Key").finish_non_exhaustive()
    }
}

fn finish_hmac_tag(
    mut digest: hmac::Context,
    period: Option<SignatureTimeWindow>,
) -> [u8; HMAC_TAG_LEN] {
    if let Some(SignatureTimeWindow(period)) = period {
        digest.update(&period.to_be_bytes());
    }
    crate::bytes::array_at(digest.sign().as_ref(), 0).unwrap_or_default()
}

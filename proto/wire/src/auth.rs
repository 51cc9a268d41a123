//! The cluster identifier and HMAC that authenticate heartbeats and fabric messages.

use std::sync::Arc;

use arc_swap::ArcSwap;
use ring::{digest, hmac};

/// The length of the truncated HMAC at the end of a signed message, in bytes.
pub const HMAC_TAG_LEN: usize = 16;

/// Why a heartbeat or fabric message was rejected.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum DecodeError {
    /// The datagram is truncated or has trailing bytes.
    #[error("its length is wrong")]
    Length,
    /// The format version is unknown.
    #[error("its version is {0}, which is unknown here")]
    Version(u8),
    /// The datagram belongs to another cluster or redundancy group.
    #[error("it belongs to another cluster or redundancy group")]
    Cluster,
    /// The HMAC does not match the pair's key.
    #[error("its signature is wrong")]
    Signature,
    /// A field has a value that no sender writes.
    #[error("its field '{0}' has an impossible value")]
    Field(&'static str),
}

/// The HMAC key that the two nodes share for heartbeats and fabric messages. Clones share state, so a rotation applies
/// to all of them.
#[derive(Clone, Debug, Default)]
pub struct SharedHmacKey(Arc<ArcSwap<SigningKeys>>);

#[derive(Debug, Default)]
struct SigningKeys {
    /// The current key; `None` if messages are not signed.
    current: Option<hmac::Key>,
    /// The previous key, shared with a replaced peer that may still be running. It stays in use until a message signed
    /// with the current key arrives.
    previous: Option<hmac::Key>,
}

impl From<Option<[u8; 32]>> for SharedHmacKey {
    fn from(key: Option<[u8; 32]>) -> Self {
        let current = key.map(|key| hmac::Key::new(hmac::HMAC_SHA256, &key));
        let keys = SigningKeys {
            current,
            previous: None,
        };
        Self(Arc::new(ArcSwap::from_pointee(keys)))
    }
}

impl SharedHmacKey {
    /// Derives a secret for `purpose` that both nodes share and that does not reveal the key; empty without a key.
    pub fn derive_secret(&self, purpose: &str) -> Vec<u8> {
        let keys = self.0.load();
        // No heartbeat starts with this prefix, so the result is never a valid heartbeat HMAC.
        let label = ["derived for ", purpose].concat();
        let key = keys.current.as_ref();
        let signed = key.map(|key| hmac::sign(key, label.as_bytes()));
        signed.map_or_default(|tag| tag.as_ref().to_vec())
    }

    /// Installs `key` as the current key. The previous key stays in use until a message signed with `key` arrives.
    pub fn rotate(&self, key: [u8; 32]) {
        self.0.rcu(|keys| SigningKeys {
            current: Some(hmac::Key::new(hmac::HMAC_SHA256, &key)),
            previous: keys.previous.as_ref().or(keys.current.as_ref()).cloned(),
        });
    }
}

/// Signs and verifies messages with the pair's cluster ID and key.
#[derive(Clone, Debug)]
pub(crate) struct Authenticator {
    cluster_id: u64,
    key: SharedHmacKey,
}

impl Authenticator {
    pub(crate) fn new(cluster_id: &str, group: &str, key: SharedHmacKey) -> Self {
        let mut context = digest::Context::new(&digest::SHA256);
        context.update(cluster_id.as_bytes());
        // Names have no zero byte, so that ("ab", "c") and ("a", "bc") differ.
        context.update(&[0]);
        context.update(group.as_bytes());
        let digest = context.finish();
        let cluster_id = crate::bytes::array_at(digest.as_ref(), 0).map_or(0, u64::from_be_bytes);
        Self { cluster_id, key }
    }

    /// The 64-bit ID derived from the cluster and group names.
    pub(crate) const fn cluster_id(&self) -> u64 {
        self.cluster_id
    }

    /// Appends the HMAC of the contents of `out`, if there is a key.
    pub(crate) fn sign(&self, out: &mut Vec<u8>) {
        let keys = self.key.0.load();
        if let Some(key) = keys.previous.as_ref().or(keys.current.as_ref()) {
            let tag = hmac::sign(key, out);
            out.extend(tag.as_ref().iter().take(HMAC_TAG_LEN));
        }
    }

    /// Verifies the HMAC at the end of `bytes`, if there is a key, and returns the signed body.
    pub(crate) fn verify<'a>(&self, bytes: &'a [u8]) -> Result<&'a [u8], DecodeError> {
        let keys = self.key.0.load();
        let Some(current) = &keys.current else {
            return Ok(bytes);
        };
        let (body, tag) = bytes
            .split_last_chunk::<HMAC_TAG_LEN>()
            .ok_or(DecodeError::Length)?;
        let is_signed_by = |key: &hmac::Key| {
            let signed = hmac::sign(key, body);
            let expected = signed.as_ref().first_chunk::<HMAC_TAG_LEN>();
            expected.is_some_and(|expected| constant_time_eq(expected, tag))
        };
        if is_signed_by(current) {
            if keys.previous.is_some() {
                let alone = Arc::new(SigningKeys {
                    current: Some(current.clone()),
                    previous: None,
                });
                // Drop the previous key, unless there was another rotation meanwhile.
                self.key.0.compare_and_swap(&keys, alone);
            }
            return Ok(body);
        }
        let is_valid = keys.previous.as_ref().is_some_and(is_signed_by);
        is_valid.then_some(body).ok_or(DecodeError::Signature)
    }
}

/// A cursor over the unread bytes of a heartbeat or fabric message.
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl Reader<'_> {
    pub(crate) fn read_array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let (bytes, rest) = self.0.split_first_chunk::<N>().ok_or(DecodeError::Length)?;
        self.0 = rest;
        Ok(*bytes)
    }

    pub(crate) fn read_u64(&mut self) -> Result<u64, DecodeError> {
        self.read_array().map(u64::from_be_bytes)
    }
}

/// Compares two tags in constant time, to prevent timing attacks.
pub(crate) fn constant_time_eq(left: &[u8; HMAC_TAG_LEN], right: &[u8; HMAC_TAG_LEN]) -> bool {
    let pairs = left.iter().zip(right);
    pairs.fold(0, |differences, (a, b)| differences | (a ^ b)) == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn signed_message(seal: &Authenticator) -> Vec<u8> {
        let mut bytes = b"a word".to_vec();
        seal.sign(&mut bytes);
        bytes
    }

    #[test]
    fn previous_key_is_used_until_a_message_with_the_new_key_arrives() {
        let seal = |key: &SharedHmacKey| Authenticator::new("west", "lan", key.clone());
        let [here, leaving, joining] =
            [[1; 32], [1; 32], [2; 32]].map(|key| SharedHmacKey::from(Some(key)));
        let [here, leaving, joining] = [
            (seal(&here), here),
            (seal(&leaving), leaving),
            (seal(&joining), joining),
        ];
        for key in [[3; 32], [2; 32]] {
            // No peer ever uses the first of the new keys.
            here.1.rotate(key);
        }
        let hears =
            |by: &Authenticator, from: &Authenticator| by.verify(&signed_message(from)).is_ok();
        let talk = |with: &Authenticator| [hears(&here.0, with), hears(with, &here.0)];
        assert_eq!(
            talk(&leaving.0),
            [true; 2],
            "the old peer may still hand over"
        );
        assert_eq!(talk(&joining.0), [true; 2]);
        assert_eq!(talk(&leaving.0), [false; 2], "the old peer was replaced");
        assert_eq!(talk(&joining.0), [true; 2]);
    }
}

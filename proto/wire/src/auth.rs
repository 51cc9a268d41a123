//! The cluster identifier and HMAC that authenticate heartbeats and fabric messages.

use std::sync::Arc;

use arc_swap::ArcSwap;
use ring::{digest, hmac};

/// How many bytes of the HMAC are sent.
pub const TAG_LEN: usize = 16;

/// Why a datagram is not one of our pair.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum DecodeError {
    /// Cut off, or longer than it says.
    #[error("its length is wrong")]
    Length,
    /// Another version of the format.
    #[error("its version is {0}, which is unknown here")]
    Version(u8),
    /// Of another cluster or group.
    #[error("it belongs to another cluster or redundancy group")]
    Cluster,
    /// Not signed with our key.
    #[error("its signature is wrong")]
    Signature,
    /// A field has a value that no sender writes.
    #[error("its field '{0}' has an impossible value")]
    Field(&'static str),
}

/// The pair's signing key. Clones share state, so a rotation applies to all of them.
#[derive(Clone, Debug, Default)]
pub struct PairKey(Arc<ArcSwap<Keys>>);

#[derive(Debug, Default)]
struct Keys {
    /// `None` where nothing is signed.
    present: Option<hmac::Key>,
    /// Of the machine that was the other node before. It may be leaving, and is spoken to and heard until its successor speaks.
    former: Option<hmac::Key>,
}

impl From<Option<[u8; 32]>> for PairKey {
    fn from(key: Option<[u8; 32]>) -> Self {
        let present = key.map(|key| hmac::Key::new(hmac::HMAC_SHA256, &key));
        let keys = Keys {
            present,
            former: None,
        };
        Self(Arc::new(ArcSwap::from_pointee(keys)))
    }
}

impl PairKey {
    /// A secret for `purpose` that both nodes have, and that tells nothing of the key; empty where nothing is signed.
    pub fn derive(&self, purpose: &str) -> Vec<u8> {
        let keys = self.0.load();
        // No heartbeat begins like this.
        let signed = keys
            .present
            .as_ref()
            .map(|key| hmac::sign(key, ["derived for ", purpose].concat().as_bytes()));
        signed.map(|tag| tag.as_ref().to_vec()).unwrap_or_default()
    }

    /// `key` counts from now on, and is the only one as soon as something comes that is signed with it.
    pub fn renew(&self, key: [u8; 32]) {
        self.0.rcu(|keys| Keys {
            present: Some(hmac::Key::new(hmac::HMAC_SHA256, &key)),
            former: keys.former.as_ref().or(keys.present.as_ref()).cloned(),
        });
    }
}

/// The pair's name and key.
#[derive(Clone, Debug)]
pub(crate) struct Authenticator {
    cluster: u64,
    key: PairKey,
}

impl Authenticator {
    /// The seal of one redundancy group in one cluster.
    pub(crate) fn new(cluster: &str, group: &str, key: PairKey) -> Self {
        let mut context = digest::Context::new(&digest::SHA256);
        context.update(cluster.as_bytes());
        // Names have no zero byte, so that ("ab", "c") and ("a", "bc") differ.
        context.update(&[0]);
        context.update(group.as_bytes());
        let digest = context.finish();
        let cluster = digest
            .as_ref()
            .first_chunk::<8>()
            .map_or(0, |bytes| u64::from_be_bytes(*bytes));
        Self { cluster, key }
    }

    /// The number that stands for cluster and group.
    pub(crate) const fn cluster(&self) -> u64 {
        self.cluster
    }

    /// Signs all that is in `out`, with a key.
    pub(crate) fn close(&self, out: &mut Vec<u8>) {
        let keys = self.key.0.load();
        if let Some(key) = keys.former.as_ref().or(keys.present.as_ref()) {
            let tag = hmac::sign(key, out);
            out.extend(tag.as_ref().iter().take(TAG_LEN));
        }
    }

    /// What was signed.
    pub(crate) fn open<'a>(&self, bytes: &'a [u8]) -> Result<&'a [u8], DecodeError> {
        let keys = self.key.0.load();
        let Some(present) = &keys.present else {
            return Ok(bytes);
        };
        let (body, tag) = bytes
            .split_last_chunk::<TAG_LEN>()
            .ok_or(DecodeError::Length)?;
        if is_signed((body, tag), present) {
            if keys.former.is_some() {
                let present = Some(present.clone());
                let alone = Arc::new(Keys {
                    present,
                    former: None,
                });
                // Unless the key was renewed once more meanwhile.
                self.key.0.compare_and_swap(&keys, alone);
            }
            return Ok(body);
        }
        let is_former = keys.former.as_ref();
        let is_former = is_former.is_some_and(|former| is_signed((body, tag), former));
        is_former.then_some(body).ok_or(DecodeError::Signature)
    }
}

fn is_signed((body, tag): (&[u8], &[u8; TAG_LEN]), key: &hmac::Key) -> bool {
    let signed = hmac::sign(key, body);
    let expected = signed.as_ref().first_chunk::<TAG_LEN>();
    expected.is_some_and(|expected| same(expected, tag))
}

/// Compares all bytes whatever the first ones are, so that time tells a forger nothing.
pub(crate) fn same(left: &[u8; TAG_LEN], right: &[u8; TAG_LEN]) -> bool {
    left.iter()
        .zip(right)
        .fold(0, |differences, (a, b)| differences | (a ^ b))
        == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sealed(seal: &Authenticator) -> Vec<u8> {
        let mut bytes = b"a word".to_vec();
        seal.close(&mut bytes);
        bytes
    }

    #[test]
    fn the_former_key_is_used_until_the_new_one_is_heard() {
        let seal = |key: &PairKey| Authenticator::new("west", "lan", key.clone());
        let [here, leaving, newcomer] =
            [[1; 32], [1; 32], [2; 32]].map(|key| PairKey::from(Some(key)));
        let [here, leaving, newcomer] = [
            (seal(&here), here),
            (seal(&leaving), leaving),
            (seal(&newcomer), newcomer),
        ];
        for key in [[3; 32], [2; 32]] {
            // Nobody came with the first one.
            here.1.renew(key);
        }
        let hears = |by: &Authenticator, from: &Authenticator| by.open(&sealed(from)).is_ok();
        let talk = |with: &Authenticator| [hears(&here.0, with), hears(with, &here.0)];
        assert_eq!(
            talk(&leaving.0),
            [true; 2],
            "it may have to give its role away"
        );
        assert_eq!(talk(&newcomer.0), [true; 2]);
        assert_eq!(talk(&leaving.0), [false; 2], "its place is taken");
        assert_eq!(talk(&newcomer.0), [true; 2]);
    }
}

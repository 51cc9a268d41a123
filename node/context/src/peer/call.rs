//! The declaration and the encoding of a call to the other node.
//!
//! A request is a version byte, the call's number and its argument in postcard. A reply is the version byte and its value.

use std::marker::PhantomData;

use bytes::Bytes;
use raft_state::{SnapshotError, VersionedEncoding};
use serde::de::{DeserializeOwned, Error as _};
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tracing::Span;

/// A call with the argument `Q` and the reply `R`. The number and both types are part of the wire format.
pub struct PeerCall<Q, R> {
    pub(super) number: u8,
    pub(super) span: fn(&str) -> Span,
    types: PhantomData<fn(Q) -> R>,
}

impl<Q, R> PeerCall<Q, R> {
    /// Declares a call. `docs/protocol/formats.md` lists the numbers in use.
    pub const fn new(number: u8) -> Self {
        Self {
            number,
            span: |_| Span::none(),
            types: PhantomData,
        }
    }

    /// Gives the call a tracing span on each side, `client` and `server`. Periodic calls should have none.
    #[must_use]
    pub const fn traced(self, span: fn(&str) -> Span) -> Self {
        Self { span, ..self }
    }
}

impl<Q, R> Clone for PeerCall<Q, R> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<Q, R> Copy for PeerCall<Q, R> {}

/// The argument or the reply of a [`PeerCall`].
pub trait Payload: Serialize + DeserializeOwned + Send + 'static {}

impl<T: Serialize + DeserializeOwned + Send + 'static> Payload for T {}

#[derive(Serialize, Deserialize)]
struct Envelope<T>(T);

impl<T: Payload> VersionedEncoding for Envelope<T> {
    const VERSION: u8 = 1;
}

pub(super) fn encode(content: impl Payload) -> Result<Vec<u8>, SnapshotError> {
    Envelope(content).encode()
}

pub(super) fn decode<T: Payload>(bytes: &[u8]) -> Result<T, SnapshotError> {
    Envelope::decode(bytes).map(|Envelope(content)| content)
}

/// The number of the call that an encoded request belongs to.
pub(super) fn number_of(request: &[u8]) -> Option<u8> {
    request.get(1).copied()
}

/// A value that is encoded as a byte string, as the released calls of uplinks and tunnels require.
pub struct Nested<T>(pub T);

impl<T: Serialize> Serialize for Nested<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&postcard::to_vec(&self.0).map_err(S::Error::custom)?)
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Nested<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = postcard::from_bytes(&Bytes::deserialize(deserializer)?);
        value.map(Self).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The form in which the releases declare their requests.
    #[derive(Serialize, Deserialize)]
    enum Released {
        Unit,
        Fields { checksum: u64, first: usize },
        Encoded(Bytes),
    }

    #[test]
    fn numbered_calls_have_the_bytes_of_the_released_enum() {
        assert_eq!(encode((0_u8, ())).unwrap(), encode(Released::Unit).unwrap());
        let fields = encode(Released::Fields {
            checksum: u64::MAX,
            first: 300,
        })
        .unwrap();
        assert_eq!(encode((1_u8, (u64::MAX, 300_usize))).unwrap(), fields);
        let inner = postcard::to_vec(&vec![300_u32; 100]).unwrap();
        let encoded = encode(Released::Encoded(inner.into())).unwrap();
        assert_eq!(encode((2_u8, Nested(vec![300_u32; 100]))).unwrap(), encoded);
        assert_eq!(number_of(&encoded), Some(2));
        let (_, Nested(value)) = decode::<(u8, Nested<Vec<u32>>)>(&encoded).unwrap();
        assert_eq!(value, [300; 100]);
    }
}

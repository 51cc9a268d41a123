//! The datagrams that carry the Noise handshake between two peers (docs/protocol/svr-key-exchange.md).
//!
//! ```text
//!  UDP │ type (1) │ length, sender │ length, receiver │ attempt (8) │ body, tag (16) │ body, tag (16) …
//! ```

use super::{HMAC_TAG_LEN, MetadataKey};

/// The length of both messages of the Noise pattern KK with an empty payload: an ephemeral key and an AEAD tag.
pub const NOISE_MESSAGE_LEN: usize = 48;
/// The maximum number of bodies in a datagram. An initiation has one for each public key of the receiver.
pub const MAX_BODIES: usize = 4;

/// The step of a key exchange.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum MessageType {
    /// The first Noise message.
    Initiation,
    /// The second Noise message.
    Response,
    /// The initiator's proof that it has the new keys.
    Confirmation,
    /// The responder's proof that it has accepted the new keys, or zeros if it does not know the exchange.
    Acknowledgement,
}

impl MessageType {
    /// The type of the key exchange message in a UDP `payload`; `None` if it holds something else.
    pub const fn of_payload(payload: &[u8]) -> Option<Self> {
        match payload {
            [0xe4, ..] => Some(Self::Initiation),
            [0xe5, ..] => Some(Self::Response),
            [0xe6, ..] => Some(Self::Confirmation),
            [0xe7, ..] => Some(Self::Acknowledgement),
            _ => None,
        }
    }

    const fn first_byte(self) -> u8 {
        match self {
            Self::Initiation => 0xe4,
            Self::Response => 0xe5,
            Self::Confirmation => 0xe6,
            Self::Acknowledgement => 0xe7,
        }
    }

    const fn body_len(self) -> usize {
        match self {
            Self::Initiation | Self::Response => NOISE_MESSAGE_LEN,
            Self::Confirmation | Self::Acknowledgement => HMAC_TAG_LEN,
        }
    }
}

/// The fields at the start of a key exchange datagram.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Header<'a> {
    /// The step of the exchange.
    pub message_type: MessageType,
    /// The sender's peering name.
    pub sender: &'a str,
    /// The receiver's peering name.
    pub receiver: &'a str,
    /// The initiator's Unix time in milliseconds at the start of the exchange. All four messages repeat it.
    pub attempt: u64,
}

impl Header<'_> {
    /// Encodes a datagram. Each body is followed by a tag over the header and that body, made with the body's key.
    pub fn write<'k>(
        &self,
        bodies: impl IntoIterator<Item = (&'k [u8], &'k MetadataKey)>,
    ) -> Option<Vec<u8>> {
        let mut header = vec![self.message_type.first_byte()];
        for name in [self.sender, self.receiver] {
            header.push(u8::try_from(name.len()).ok()?);
            header.extend(name.as_bytes());
        }
        header.extend(self.attempt.to_be_bytes());
        let mut datagram = header.clone();
        for (body, key) in bodies {
            let mut signed = [&header, body].concat();
            key.sign(&mut signed, None);
            datagram.extend(signed.get(header.len()..)?);
        }
        Some(datagram)
    }
}

/// A received key exchange datagram, whose tags are not verified yet.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Datagram<'a> {
    /// The parsed header.
    pub header: Header<'a>,
    encoded_header: &'a [u8],
    tagged_bodies: &'a [u8],
}

impl<'a> Datagram<'a> {
    /// Parses a UDP payload.
    pub fn read(payload: &'a [u8]) -> Option<Self> {
        let message_type = MessageType::of_payload(payload)?;
        let (sender, rest) = read_name(payload.get(1..)?)?;
        let (receiver, rest) = read_name(rest)?;
        let (attempt, tagged_bodies) = rest.split_first_chunk()?;
        let item_len = message_type.body_len() + HMAC_TAG_LEN;
        let is_whole = (1..=MAX_BODIES).any(|count| count * item_len == tagged_bodies.len());
        is_whole.then_some(Self {
            header: Header {
                message_type,
                sender,
                receiver,
                attempt: u64::from_be_bytes(*attempt),
            },
            encoded_header: payload.get(..payload.len() - tagged_bodies.len())?,
            tagged_bodies,
        })
    }

    /// The first body whose tag was made with `key`.
    pub fn body_tagged_with(&self, key: &MetadataKey) -> Option<&'a [u8]> {
        let body_len = self.header.message_type.body_len();
        let mut items = self.tagged_bodies.chunks_exact(body_len + HMAC_TAG_LEN);
        let item = items.find(|it| key.verify(&[self.encoded_header, it].concat(), None))?;
        item.get(..body_len)
    }
}

fn read_name(bytes: &[u8]) -> Option<(&str, &[u8])> {
    let (length, rest) = bytes.split_first()?;
    let (name, rest) = rest.split_at_checked(usize::from(*length))?;
    Some((str::from_utf8(name).ok()?, rest))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn datagram_round_trips_and_any_change_invalidates_it(
            sender in "[a-z]{1,63}",
            attempt: u64,
            body in prop::collection::vec(any::<u8>(), NOISE_MESSAGE_LEN),
            position: prop::sample::Index,
            flipped in 1..=u8::MAX,
        ) {
            let [one, two, three] = ["one", "two", "three"].map(MetadataKey::derive);
            let header = Header { message_type: MessageType::Initiation, sender: &sender, receiver: "hub", attempt };
            let both = header.write([(&[0; NOISE_MESSAGE_LEN][..], &one), (&body, &two)]).unwrap();
            let datagram = Datagram::read(&both).unwrap();
            prop_assert_eq!(datagram.header, header);
            prop_assert_eq!(datagram.body_tagged_with(&two), Some(&body[..]));
            prop_assert_eq!(datagram.body_tagged_with(&three), None);

            let mut single = header.write([(&body[..], &two)]).unwrap();
            let at = position.index(single.len());
            prop_assert_eq!(Datagram::read(&single[..at]), None);
            single[at] ^= flipped;
            prop_assert_eq!(Datagram::read(&single).and_then(|it| it.body_tagged_with(&two)), None);
        }
    }
}

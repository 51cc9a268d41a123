//! The packet format of VICI, charon's control protocol.
//!
//! Every name and value is preceded by its length, so no value needs quoting or can change a message's structure.

use core::fmt;
use core::str::FromStr;

/// charon's own limit.
const MAX_PACKET_BYTES: usize = 512 * 1024;
const MAX_SECTION_DEPTH: usize = 8;

const SECTION_START: u8 = 1;
const SECTION_END: u8 = 2;
const KEY_VALUE: u8 = 3;
const LIST_START: u8 = 4;
const LIST_ITEM: u8 = 5;
const LIST_END: u8 = 6;

/// An error in encoding or decoding a packet.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum ViciError {
    /// A name, a value or the packet exceeds its maximum length.
    #[error("a VICI message or one of its values is too long")]
    TooLong,
    /// The bytes do not follow the format.
    #[error("a VICI message is malformed")]
    Malformed,
}

/// One packet in either direction.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Packet {
    /// A command and its arguments.
    Request(String, Message),
    /// The result of a command.
    Response(Message),
    /// The daemon does not have the command.
    UnknownCommand,
    /// Subscribes to the named event.
    Register(String),
    /// Confirms a subscription.
    Registered,
    /// The daemon does not have the event.
    UnknownEvent,
    /// An event and its details.
    Event(String, Message),
}

impl Packet {
    /// Encodes the packet, including its length.
    pub fn encode(&self) -> Result<Vec<u8>, ViciError> {
        let (kind, name, message) = match self {
            Self::Request(name, message) => (0, Some(name), Some(message)),
            Self::Response(message) => (1, None, Some(message)),
            Self::UnknownCommand => (2, None, None),
            Self::Register(name) => (3, Some(name), None),
            Self::Registered => (5, None, None),
            Self::UnknownEvent => (6, None, None),
            Self::Event(name, message) => (7, Some(name), Some(message)),
        };
        let mut body = Vec::new();
        match name {
            Some(name) => put_name(&mut body, kind, name)?,
            None => body.push(kind),
        }
        if let Some(message) = message {
            message.encode(&mut body)?;
        }
        let length = u32::try_from(body.len())
            .ok()
            .filter(|_| body.len() <= MAX_PACKET_BYTES);
        Ok([&length.ok_or(ViciError::TooLong)?.to_be_bytes()[..], &body].concat())
    }

    /// Decodes the first packet of `stream`, and returns it with its size. `None` means that it is incomplete.
    pub fn decode(stream: &[u8]) -> Result<Option<(Self, usize)>, ViciError> {
        let Some((header, rest)) = stream.split_first_chunk() else {
            return Ok(None);
        };
        let length = u32::from_be_bytes(*header) as usize;
        if length > MAX_PACKET_BYTES {
            return Err(ViciError::TooLong);
        }
        let Some(body) = rest.get(..length) else {
            return Ok(None);
        };
        let packet = Reader(body).packet().ok_or(ViciError::Malformed)?;
        Ok(Some((packet, header.len() + length)))
    }
}

/// Named values, lists and sections, in order. `Debug` output has only the names, because values may be secret.
#[derive(Clone, Default, Eq, PartialEq)]
pub struct Message(Vec<(String, Element)>);

#[derive(Clone, Eq, PartialEq)]
#[cfg_attr(test, derive(Debug))]
enum Element {
    Value(Vec<u8>),
    List(Vec<Vec<u8>>),
    Section(Message),
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list()
            .entries(self.0.iter().map(|(name, _)| name))
            .finish()
    }
}

impl Message {
    pub(super) fn with(self, name: &str, value: impl AsRef<[u8]>) -> Self {
        self.with_element(name, Element::Value(value.as_ref().to_vec()))
    }

    pub(super) fn with_list(self, name: &str, items: impl IntoIterator<Item: AsRef<[u8]>>) -> Self {
        let items = items.into_iter().map(|it| it.as_ref().to_vec());
        self.with_element(name, Element::List(items.collect()))
    }

    pub(super) fn with_section(self, name: &str, section: Self) -> Self {
        self.with_element(name, Element::Section(section))
    }

    fn with_element(mut self, name: &str, element: Element) -> Self {
        self.0.push((name.to_owned(), element));
        self
    }

    fn get(&self, name: &str) -> Option<&Element> {
        self.0.iter().find(|it| it.0 == name).map(|it| &it.1)
    }

    /// The value `name`, if it is UTF-8.
    pub fn text(&self, name: &str) -> Option<&str> {
        let Element::Value(value) = self.get(name)? else {
            return None;
        };
        str::from_utf8(value).ok()
    }

    pub(super) fn parsed<T: FromStr>(&self, name: &str) -> Option<T> {
        self.text(name)?.parse().ok()
    }

    pub(super) fn list(&self, name: &str) -> Vec<String> {
        let Some(Element::List(items)) = self.get(name) else {
            return Vec::new();
        };
        items
            .iter()
            .map(|it| String::from_utf8_lossy(it).into_owned())
            .collect()
    }

    pub(super) fn section(&self, name: &str) -> Option<&Self> {
        self.get(name)?.as_section()
    }

    pub(super) fn sections(&self) -> impl Iterator<Item = &Self> {
        self.0.iter().filter_map(|(_, it)| it.as_section())
    }

    fn encode(&self, output: &mut Vec<u8>) -> Result<(), ViciError> {
        for (name, element) in &self.0 {
            match element {
                Element::Value(value) => {
                    put_name(output, KEY_VALUE, name)?;
                    put_value(output, value)?;
                }
                Element::List(items) => {
                    put_name(output, LIST_START, name)?;
                    for item in items {
                        output.push(LIST_ITEM);
                        put_value(output, item)?;
                    }
                    output.push(LIST_END);
                }
                Element::Section(section) => {
                    put_name(output, SECTION_START, name)?;
                    section.encode(output)?;
                    output.push(SECTION_END);
                }
            }
        }
        Ok(())
    }
}

impl Element {
    const fn as_section(&self) -> Option<&Message> {
        match self {
            Self::Section(section) => Some(section),
            Self::Value(_) | Self::List(_) => None,
        }
    }
}

fn put_name(output: &mut Vec<u8>, kind: u8, name: &str) -> Result<(), ViciError> {
    let length = u8::try_from(name.len()).map_err(|_| ViciError::TooLong)?;
    output.extend([kind, length]);
    output.extend(name.as_bytes());
    Ok(())
}

fn put_value(output: &mut Vec<u8>, value: &[u8]) -> Result<(), ViciError> {
    let length = u16::try_from(value.len()).map_err(|_| ViciError::TooLong)?;
    output.extend(length.to_be_bytes());
    output.extend(value);
    Ok(())
}

/// The unread part of a packet.
struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    fn packet(mut self) -> Option<Packet> {
        let packet = match self.byte()? {
            0 => Packet::Request(self.name()?, self.message(0)?),
            1 => Packet::Response(self.message(0)?),
            2 => Packet::UnknownCommand,
            3 => Packet::Register(self.name()?),
            5 => Packet::Registered,
            6 => Packet::UnknownEvent,
            7 => Packet::Event(self.name()?, self.message(0)?),
            _ => return None,
        };
        self.0.is_empty().then_some(packet)
    }

    fn message(&mut self, depth: usize) -> Option<Message> {
        let mut elements = Vec::new();
        while depth > 0 || !self.0.is_empty() {
            elements.push(match self.byte()? {
                SECTION_END if depth > 0 => break,
                SECTION_START if depth < MAX_SECTION_DEPTH => {
                    (self.name()?, Element::Section(self.message(depth + 1)?))
                }
                KEY_VALUE => (self.name()?, Element::Value(self.value()?)),
                LIST_START => (self.name()?, Element::List(self.items()?)),
                _ => return None,
            });
        }
        Some(Message(elements))
    }

    fn items(&mut self) -> Option<Vec<Vec<u8>>> {
        let mut items = Vec::new();
        loop {
            match self.byte()? {
                LIST_ITEM => items.push(self.value()?),
                LIST_END => return Some(items),
                _ => return None,
            }
        }
    }

    fn name(&mut self) -> Option<String> {
        let length = usize::from(self.byte()?);
        String::from_utf8(self.0.split_off(..length)?.to_vec()).ok()
    }

    fn value(&mut self) -> Option<Vec<u8>> {
        let length = usize::from(u16::from_be_bytes([self.byte()?, self.byte()?]));
        Some(self.0.split_off(..length)?.to_vec())
    }

    fn byte(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn messages() -> impl Strategy<Value = Message> {
        let bytes = || vec(any::<u8>(), 0..20);
        let leaf = prop_oneof![
            bytes().prop_map(Element::Value),
            vec(bytes(), 0..3).prop_map(Element::List)
        ];
        let element = leaf.prop_recursive(4, 20, 3, |inner| {
            vec((".{0,6}", inner), 0..3).prop_map(|it| Element::Section(Message(it)))
        });
        vec((".{0,6}", element), 0..4).prop_map(Message)
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(7296), ..ProptestConfig::default() })]

        #[test]
        fn no_value_changes_the_structure_of_a_message(message in messages()) {
            let packet = Packet::Request("load-conn".to_owned(), message);
            let bytes = packet.encode().unwrap();
            for end in 0..bytes.len() {
                prop_assert_eq!(Packet::decode(&bytes[..end]), Ok(None));
            }
            prop_assert_eq!(Packet::decode(&bytes.repeat(2)), Ok(Some((packet, bytes.len()))));
        }
    }

    #[test]
    fn oversized_and_deeply_nested_messages_are_refused() {
        let long = Message::default().with("data", vec![0; 65_536]);
        assert_eq!(Packet::Response(long).encode(), Err(ViciError::TooLong));
        assert_eq!(Packet::decode(&[0xff; 4]), Err(ViciError::TooLong));
        let nest = |inner, _| Message::default().with_section("a", inner);
        let deep = (0..=MAX_SECTION_DEPTH).fold(Message::default(), nest);
        let bytes = Packet::Response(deep).encode().unwrap();
        assert_eq!(Packet::decode(&bytes), Err(ViciError::Malformed));
    }

    #[test]
    fn debug_output_omits_values() {
        let message = Message::default().with("data", "secret");
        assert_eq!(format!("{message:?}"), r#"["data"]"#);
    }
}

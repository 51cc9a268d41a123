//! Generates protobuf messages with invalid values.

use anyhow::{Result, bail};
use prost::Message as _;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value};

use super::input::Input;

/// Words that mean something to a node, and some that mean too much.
const WORDS: &[&str] = &[
    "",
    "a",
    "b",
    "c",
    "node",
    "witness",
    "config\nexit\n",
    "config\n    authority\n        router  pair\n            name  pair\n        exit\n    exit\nexit\n",
    "process",
    "thread",
    "session-arrival-rate",
    "192.0.2.1",
    "2001:db8::1",
    "-1",
    "../../etc/passwd",
    "\u{1b}[2J\u{7}\r\n",
    "\u{202e}evil\u{0}",
    "\u{10ffff}",
    "%s%n 100%",
];

/// A message of that kind, changed or not, as bytes.
pub(crate) fn message(kind: &MessageDescriptor, input: &mut Input<'_>) -> Result<Vec<u8>> {
    let mut message = DynamicMessage::new(kind.clone());
    for field in kind.fields() {
        if input.byte().is_multiple_of(4) {
            continue;
        }
        let value = if field.is_list() {
            let length = match input.byte() {
                many @ 250.. => usize::from(many) * 40,
                few => usize::from(few % 4),
            };
            let values = (0..length).map(|_| value(&field, input));
            Value::List(values.collect::<Result<_>>()?)
        } else {
            value(&field, input)?
        };
        message.set_field(&field, value);
    }
    let mut bytes = message.encode_to_vec();
    if input.byte().is_multiple_of(3) {
        input.change(&mut bytes);
    }
    Ok(bytes)
}

fn value(field: &FieldDescriptor, input: &mut Input<'_>) -> Result<Value> {
    let kind = field.kind();
    if kind == Kind::Bool {
        Ok(Value::Bool(input.byte().is_multiple_of(2)))
    } else if kind == Kind::Uint64 {
        Ok(Value::U64(input.number()))
    } else if kind == Kind::Uint32 {
        // What is too large for the field comes by `change`.
        let number = u32::try_from(input.number());
        Ok(Value::U32(number.unwrap_or(u32::MAX)))
    } else if kind == Kind::String {
        Ok(Value::String(word(input)))
    } else {
        bail!("{field:?}: nobody has thought of {kind:?} yet")
    }
}

fn word(input: &mut Input<'_>) -> String {
    let how = usize::from(input.byte());
    let known = WORDS.get(how % (2 * WORDS.len()));
    match known {
        Some(word) if how < 240 => (*word).to_owned(),
        Some(word) => word.repeat(2_000),
        None => String::from_utf8_lossy(&input.bytes()).into_owned(),
    }
}

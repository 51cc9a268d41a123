//! Generates protobuf messages with invalid values.

use anyhow::{Result, bail};
use prost::Message as _;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, Value};

use super::input::FuzzInput;

/// Strings for generated fields: some that are valid in the API, and some hostile ones.
const SAMPLE_STRINGS: &[&str] = &[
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

/// Generates and encodes a message of type `kind`, and sometimes mutates its bytes.
pub(crate) fn random_message(
    kind: &MessageDescriptor,
    input: &mut FuzzInput<'_>,
) -> Result<Vec<u8>> {
    let mut message = DynamicMessage::new(kind.clone());
    for field in kind.fields() {
        if input.read_u8().is_multiple_of(4) {
            continue;
        }
        let value = if field.is_list() {
            let length = match input.read_u8() {
                many @ 250.. => usize::from(many) * 40,
                few => usize::from(few % 4),
            };
            let values = (0..length).map(|_| random_field_value(&field, input));
            Value::List(values.collect::<Result<_>>()?)
        } else if field.is_map() {
            let length = input.read_u8() % 4;
            let pairs = (0..length).map(|_| {
                (
                    MapKey::String(random_string(input)),
                    Value::String(random_string(input)),
                )
            });
            Value::Map(pairs.collect())
        } else {
            random_field_value(&field, input)?
        };
        message.set_field(&field, value);
    }
    let mut bytes = message.encode_to_vec();
    if input.read_u8().is_multiple_of(3) {
        input.mutate(&mut bytes);
    }
    Ok(bytes)
}

fn random_field_value(field: &FieldDescriptor, input: &mut FuzzInput<'_>) -> Result<Value> {
    let kind = field.kind();
    if kind == Kind::Bool {
        Ok(Value::Bool(input.read_u8().is_multiple_of(2)))
    } else if kind == Kind::Uint64 {
        Ok(Value::U64(input.read_u64_favoring_edge_cases()))
    } else if kind == Kind::Uint32 {
        // Values too large for the field come from byte mutation.
        let number = u32::try_from(input.read_u64_favoring_edge_cases());
        Ok(Value::U32(number.unwrap_or(u32::MAX)))
    } else if kind == Kind::String {
        Ok(Value::String(random_string(input)))
    } else {
        bail!("{field:?}: no generator for {kind:?}")
    }
}

fn random_string(input: &mut FuzzInput<'_>) -> String {
    let how = usize::from(input.read_u8());
    let known = SAMPLE_STRINGS.get(how % (2 * SAMPLE_STRINGS.len()));
    match known {
        Some(word) if how < 240 => (*word).to_owned(),
        Some(word) => word.repeat(2_000),
        None => String::from_utf8_lossy(&input.read_bytes()).into_owned(),
    }
}

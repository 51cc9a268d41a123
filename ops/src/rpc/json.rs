//! Converts protobuf messages to and from JSON by reflection. The output equals that of `--json`.

use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage as _,
    Value as Field,
};
use serde_json::{Map, Value};

pub(super) fn message_to_json(message: &DynamicMessage) -> Value {
    let field = |field: FieldDescriptor| {
        let is_absent = field.supports_presence() && !message.has_field(&field);
        let value = (!is_absent).then(|| field_to_json(&message.get_field(&field)));
        (field.name().to_owned(), value.unwrap_or(Value::Null))
    };
    message.descriptor().fields().map(field).collect()
}

fn field_to_json(field: &Field) -> Value {
    match field {
        Field::Bool(it) => (*it).into(),
        Field::I32(it) | Field::EnumNumber(it) => (*it).into(),
        Field::I64(it) => (*it).into(),
        Field::U32(it) => (*it).into(),
        Field::U64(it) => (*it).into(),
        Field::F32(it) => (*it).into(),
        Field::F64(it) => (*it).into(),
        Field::String(it) => it.as_str().into(),
        Field::Message(it) => message_to_json(it),
        Field::List(all) => all.iter().map(field_to_json).collect(),
        Field::Map(all) => {
            let member = |(key, it): (&MapKey, _)| {
                (
                    key.as_str().unwrap_or_default().to_owned(),
                    field_to_json(it),
                )
            };
            all.iter().map(member).collect()
        }
        // The operator API schema has no bytes fields.
        Field::Bytes(_) => Value::Null,
    }
}

/// Converts JSON `fields` to a request message. An unknown field is an error, so that a misspelt `dry_run` does not
/// cause a real run.
pub(super) fn message_from_json(
    descriptor: MessageDescriptor,
    fields: &Map<String, Value>,
) -> Result<DynamicMessage, String> {
    let mut message = DynamicMessage::new(descriptor);
    for (name, value) in fields {
        let field = find_field(&message.descriptor(), name)?;
        let read = match value {
            Value::Null if field.supports_presence() => continue,
            Value::Object(all) if field.is_map() => {
                let entry = |(key, it): (&String, _)| {
                    Some((
                        MapKey::String(key.clone()),
                        Field::String(text_from_json(it)?),
                    ))
                };
                all.iter().map(entry).collect::<Option<_>>().map(Field::Map)
            }
            Value::Array(all) if field.is_list() => {
                let items = all.iter().map(|it| scalar_from_json(&field, it));
                items.collect::<Option<_>>().map(Field::List)
            }
            Value::Null
            | Value::Bool(_)
            | Value::Number(_)
            | Value::String(_)
            | Value::Array(_)
            | Value::Object(_) => scalar_from_json(&field, value).filter(|_| !field.is_list()),
        };
        let wrong = || {
            if field.is_map() {
                return format!(
                    "{name} must be an object of strings, numbers, booleans or lists of them"
                );
            }
            let list = if field.is_list() { "a list " } else { "" };
            let kind = format!("{:?}", field.kind()).to_lowercase();
            format!("{name} must be {list}of type {kind}")
        };
        let read = read.ok_or_else(wrong)?;
        message.try_set_field(&field, read).map_err(|_| wrong())?;
    }
    Ok(message)
}

/// Adds one URL query parameter to `fields`, converted to the JSON type of its field.
pub fn add_query_parameter(
    descriptor: &MessageDescriptor,
    (name, text): (&str, &str),
    fields: &mut Map<String, Value>,
) -> Result<(), String> {
    let field = find_field(descriptor, name)?;
    let typed = serde_json::from_str(text)
        .ok()
        .filter(|it: &Value| field.kind() != Kind::String && !it.is_null());
    let value = typed.unwrap_or_else(|| text.into());
    match fields.get_mut(name) {
        Some(Value::Array(all)) if field.is_list() => all.push(value),
        Some(_) => return Err(format!("{name} is given twice")),
        None if field.is_list() => drop(fields.insert(name.to_owned(), vec![value].into())),
        None => drop(fields.insert(name.to_owned(), value)),
    }
    Ok(())
}

fn find_field(descriptor: &MessageDescriptor, name: &str) -> Result<FieldDescriptor, String> {
    descriptor.get_field_by_name(name).ok_or_else(|| {
        let names: Vec<_> = descriptor.fields().map(|it| it.name().to_owned()).collect();
        let names = names.join(", ");
        let known = if names.is_empty() { "nothing" } else { &names };
        format!("unknown field '{name}'; valid fields: {known}")
    })
}

/// Converts a value of a map to text, with one item of a list on each line. `null` is the empty text.
fn text_from_json(value: &Value) -> Option<String> {
    match value {
        Value::Null => Some(String::new()),
        Value::String(text) => Some(text.clone()),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        Value::Array(all) => Some(
            all.iter()
                .map(text_from_json)
                .collect::<Option<Vec<_>>>()?
                .join("\n"),
        ),
        Value::Object(_) => None,
    }
}

/// Converts a JSON scalar to a field value. Requests have only booleans, strings and unsigned integers.
fn scalar_from_json(field: &FieldDescriptor, value: &Value) -> Option<Field> {
    let kind = field.kind();
    match value {
        Value::Bool(it) => Some(Field::Bool(*it)),
        Value::String(it) => Some(Field::String(it.clone())),
        Value::Number(it) if kind == Kind::Uint32 => it.as_u64()?.try_into().ok().map(Field::U32),
        Value::Number(it) => it.as_u64().map(Field::U64),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

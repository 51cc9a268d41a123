//! Reads fields from the CLI's `--json` output.

use serde_json::Value;

/// The string field `name` of `object`, or an empty string if it is missing.
pub fn string_field(object: &Value, name: &str) -> String {
    let word = object.get(name).and_then(Value::as_str);
    word.unwrap_or_default().to_owned()
}

/// The array field `name` of `object`, or an empty slice if it is missing.
pub fn array_field<'a>(object: &'a Value, name: &str) -> &'a [Value] {
    let list = object.get(name).and_then(Value::as_array);
    list.map_or_default(Vec::as_slice)
}

/// The integer field `name` of `object`, or 0 if it is missing.
pub fn u64_field(object: &Value, name: &str) -> u64 {
    object.get(name).and_then(Value::as_u64).unwrap_or_default()
}

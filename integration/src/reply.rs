//! Fields of what `--json` prints.

use serde_json::Value;

/// The text by that name; empty if there is none.
pub fn word(object: &Value, name: &str) -> String {
    let word = object.get(name).and_then(Value::as_str);
    word.unwrap_or_default().to_owned()
}

/// The list by that name; empty if there is none.
pub fn list<'a>(object: &'a Value, name: &str) -> &'a [Value] {
    let list = object.get(name).and_then(Value::as_array);
    list.map(Vec::as_slice).unwrap_or_default()
}

/// The number by that name; 0 if there is none.
pub fn number(object: &Value, name: &str) -> u64 {
    object.get(name).and_then(Value::as_u64).unwrap_or_default()
}

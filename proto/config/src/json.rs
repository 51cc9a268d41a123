//! Conversion of the configuration to and from JSON, and its JSON Schema.
//!
//! A container is an object, and a list is an array of objects that include their keys. A leaf is a boolean, an integer
//! or a string, or an array of these if it takes several values.

use serde_json::{Map, Value, json};

use crate::candidate::{Block, Candidate};
use crate::edit::{EditError, Path};
use crate::grammar::quote;
use crate::schema::{Branch, CONFIG, Item, Kind, Leaf, Presence};

/// A JSON value that does not match the schema.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{path}: {reason}")]
pub struct JsonShapeError {
    /// The configuration path of the value, as space-separated keywords.
    pub path: String,
    /// Why the value does not match the schema.
    pub reason: String,
}

/// Converts `candidate` to a JSON object, including its secrets.
pub fn config_to_json(candidate: &Candidate) -> Value {
    block_to_json(&candidate.config)
}

/// Converts the block of `candidate` at `path` to a JSON object, including its secrets.
pub fn subtree_to_json(candidate: &Candidate, path: &Path) -> Result<Value, EditError> {
    candidate.find(path).map(block_to_json)
}

/// Converts the JSON `tree` to configuration text. Checks the structure, but not the values.
pub fn json_to_config_text(tree: &Value) -> Result<String, JsonShapeError> {
    let mut text = String::new();
    append_json_as_config_text(tree, &CONFIG, "", &mut text)?;
    Ok(text)
}

/// The JSON Schema (draft 2020-12) of the configuration, with the extensions `x-unit` and `x-disturbs`. It omits
/// constraints between values.
pub fn schema() -> Value {
    let mut schema = branch_schema(&CONFIG);
    let draft = "https://json-schema.org/draft/2020-12/schema";
    set_property(&mut schema, "$schema", json!(draft));
    schema
}

fn keys_and_items(branch: &'static Branch) -> impl Iterator<Item = Item> {
    let keys = branch.keys.iter().map(|key| Item::Leaf(key));
    keys.chain(branch.items.iter().copied())
}

const fn is_array(item: Item) -> bool {
    match item {
        Item::Leaf(leaf) => leaf.is_list(),
        Item::Branch(branch) => !branch.keys.is_empty(),
    }
}

fn block_to_json(block: &Block) -> Value {
    let member = |item: Item| {
        let mut all: Vec<_> = match item {
            Item::Leaf(leaf) => block
                .value_texts(leaf)
                .map(|it| leaf_to_json(leaf, it))
                .collect(),
            Item::Branch(branch) => block.blocks(branch).map(block_to_json).collect(),
        };
        let value = if is_array(item) && !all.is_empty() {
            all.into()
        } else {
            all.pop()?
        };
        Some((item.name().to_owned(), value))
    };
    Value::Object(keys_and_items(block.branch).filter_map(member).collect())
}

fn leaf_to_json(leaf: &Leaf, text: &str) -> Value {
    let typed = if let Kind::Number { .. } | Kind::NumberOr { .. } = leaf.kind {
        text.parse::<u64>().ok().map(Value::from)
    } else {
        let is_flag = matches!(leaf.kind, Kind::Flag);
        text.parse().ok().filter(|_| is_flag).map(Value::Bool)
    };
    typed.unwrap_or_else(|| text.into())
}

fn append_json_as_config_text(
    value: &Value,
    branch: &'static Branch,
    above: &str,
    text: &mut String,
) -> Result<(), JsonShapeError> {
    let mut path = format!("{above}{}", branch.name);
    let wrong = |path: &str, reason: String| JsonShapeError {
        path: path.to_owned(),
        reason,
    };
    let word = |value: &Value| match value {
        Value::String(text) => Some(quote(text)),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    };
    let object = value
        .as_object()
        .ok_or_else(|| wrong(&path, "it is not an object".to_owned()))?;
    for key in branch.keys {
        let value = object.get(key.name).and_then(word);
        let value =
            value.ok_or_else(|| wrong(&path, format!("an entry lacks its {}", key.name)))?;
        path = format!("{path} {value}");
    }
    let is_unknown = |name: &&String| !branch.keywords().any(|word| word == *name);
    if let Some(unknown) = object.keys().find(is_unknown) {
        return Err(wrong(&path, format!("there is no {} here", quote(unknown))));
    }
    if !above.is_empty() {
        text.extend([&path, "\n"]);
    }
    let items = branch.items.iter();
    for (item, value) in items.filter_map(|item| Some((*item, object.get(item.name())?))) {
        let all = if is_array(item) {
            value.as_array().map(Vec::as_slice)
        } else {
            Some(core::slice::from_ref(value))
        };
        for value in all.ok_or_else(|| wrong(&path, format!("{} is not an array", item.name())))? {
            match item {
                Item::Branch(inner) => {
                    append_json_as_config_text(value, inner, &format!("{path} "), text)?;
                }
                Item::Leaf(leaf) => {
                    let value = word(value)
                        .ok_or_else(|| wrong(&path, format!("{} is not a scalar", leaf.name)))?;
                    text.extend([&path, " ", leaf.name, " ", &value, "\n"]);
                }
            }
        }
    }
    Ok(())
}

fn branch_schema(branch: &'static Branch) -> Value {
    let property = |item: Item| {
        let one = match item {
            Item::Leaf(leaf) => leaf_schema(leaf),
            Item::Branch(inner) => branch_schema(inner),
        };
        let schema = if is_array(item) {
            json!({ "type": "array", "items": one })
        } else {
            one
        };
        (item.name().to_owned(), schema)
    };
    let is_required = |item: &&Item| matches!(item, Item::Leaf(it) if matches!(it.cardinality, Presence::Required | Presence::AtLeastOne));
    let keys = branch.keys.iter().map(|key| key.name);
    json!({
        "type": "object",
        "description": branch.help,
        "properties": keys_and_items(branch).map(property).collect::<Map<_, _>>(),
        "required": keys.chain(branch.items.iter().filter(is_required).map(Item::name)).collect::<Vec<_>>(),
        "additionalProperties": false,
    })
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "kinds without a JSON type are strings"
)]
fn leaf_schema(leaf: &Leaf) -> Value {
    let mut schema = match leaf.kind {
        Kind::Flag => json!({ "type": "boolean" }),
        Kind::Number { min, max, step } => {
            json!({ "type": "integer", "minimum": min, "maximum": max, "multipleOf": step })
        }
        Kind::NumberOr { min, max, words } => {
            json!({ "anyOf": [{ "type": "integer", "minimum": min, "maximum": max }, { "enum": words }] })
        }
        Kind::Choice(words) => json!({ "enum": words() }),
        Kind::Only(word) => json!({ "const": word }),
        kind => {
            json!({ "type": "string", "title": kind.describe(), "writeOnly": kind.is_secret() })
        }
    };
    set_property(&mut schema, "description", json!(leaf.help));
    set_property(
        &mut schema,
        "x-disturbs",
        json!(leaf.change_impact.to_string()),
    );
    if let Some(default) = leaf.default_value() {
        set_property(&mut schema, "default", leaf_to_json(leaf, default));
    }
    if !leaf.unit.is_empty() {
        set_property(&mut schema, "x-unit", json!(leaf.unit));
    }
    schema
}

fn set_property(object: &mut Value, name: &str, value: Value) {
    if let Some(object) = object.as_object_mut() {
        object.insert(name.to_owned(), value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn example_config_round_trips_through_json() {
        let site = crate::parse(include_str!("../examples/site.conf")).unwrap();
        let tree = config_to_json(&site);
        assert!(
            tree["authority"]["router"][0]["node"][0]["device-interface"][0]["vrrp"]["vrid"]
                .is_u64(),
            "{tree}"
        );
        assert_eq!(
            crate::parse(&json_to_config_text(&tree).unwrap()).unwrap(),
            site
        );
    }

    #[test]
    fn json_of_wrong_shape_is_rejected_with_its_path() {
        for (authority, why) in [
            (
                json!({ "tenant": {} }),
                "config authority: tenant is not an array",
            ),
            (
                json!({ "tenant": [{}] }),
                "config authority tenant: an entry lacks its name",
            ),
            (
                json!({ "name": null }),
                "config authority: name is not a scalar",
            ),
            (
                json!({ "nam": "x" }),
                "config authority: there is no nam here",
            ),
        ] {
            assert_eq!(
                json_to_config_text(&json!({ "authority": authority }))
                    .unwrap_err()
                    .to_string(),
                why
            );
        }
    }

    #[test]
    fn json_schema_has_a_leafs_range_step_default_and_unit() {
        let schema = schema();
        let router = &schema["properties"]["authority"]["properties"]["router"]["items"];
        let window = &router["properties"]["service-area-alarm-threshold-profile"]["properties"]["alarm-clear-waiting-window"];
        let facts = ["minimum", "maximum", "multipleOf", "default", "x-unit"]
            .map(|name| window[name].to_string());
        assert_eq!(facts, ["5", "300", "5", "180", "\"s\""]);
        assert_eq!(router["required"], json!(["name"]));
    }
}

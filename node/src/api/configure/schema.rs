//! Describes the configuration schema for clients that build forms from it.

use config::schema::{Item, Kind, Leaf, Presence, SchemaEntry, walk};
use proto::ops::{ConfigSchemaReply, SchemaItem};

pub(crate) fn config_schema() -> ConfigSchemaReply {
    ConfigSchemaReply {
        items: walk().map(|entry| schema_item(&entry)).collect(),
        ..ConfigSchemaReply::default()
    }
}

fn schema_item(entry: &SchemaEntry) -> SchemaItem {
    let (kind, details) = match entry.item {
        Item::Branch(branch) if branch.keys.is_empty() => ("container", SchemaItem::default()),
        Item::Branch(_) => ("list", SchemaItem::default()),
        Item::Leaf(leaf) if entry.is_key => ("key", leaf_value_schema(leaf)),
        Item::Leaf(leaf) if leaf.is_list() => ("leaf-list", leaf_value_schema(leaf)),
        Item::Leaf(leaf) => ("leaf", leaf_value_schema(leaf)),
    };
    SchemaItem {
        name: entry.item.name().to_owned(),
        depth: entry.depth.try_into().unwrap_or(u32::MAX),
        kind: kind.to_owned(),
        help: entry.item.help().to_owned(),
        required: details.required || kind == "key",
        ..details
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "other kinds are free text")]
fn leaf_value_schema(leaf: &Leaf) -> SchemaItem {
    let (choices, reference) = match leaf.kind {
        Kind::Flag => (vec!["true", "false"], None),
        Kind::Choice(words) => (words(), None),
        Kind::Only(word) => (vec![word], None),
        Kind::Reference(list) => (Vec::new(), Some(list)),
        Kind::Source => (Vec::new(), Some("tenant")),
        Kind::Condition(kind) | Kind::Member(kind) => {
            (kind.keywords(), kind.referenced_config_list())
        }
        _ => (Vec::new(), None),
    };
    SchemaItem {
        format: leaf.kind.describe(),
        choices: choices.into_iter().map(str::to_owned).collect(),
        reference: reference.map(str::to_owned),
        default_value: leaf.default_value().map(str::to_owned),
        unit: leaf.unit.to_owned(),
        required: matches!(leaf.cardinality, Presence::Required | Presence::AtLeastOne),
        secret: leaf.kind.is_secret(),
        ..SchemaItem::default()
    }
}

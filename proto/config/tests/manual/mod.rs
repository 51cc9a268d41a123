//! Generates the configuration reference from the schema and compares it with the committed page.

#![expect(clippy::unwrap_used, reason = "a test may fail where it stands")]

use std::fmt::Write as _;
use std::path::Path;

use config::schema::{
    Branch, CONFIG, ICMP_TIMEOUTS, Item, Leaf, Presence, SchemaEntry, TCP_TIMEOUTS, UDP_TIMEOUTS,
    walk,
};
use types::ClusterVersion;

/// The environment variable that makes the test rewrite the manual page instead of comparing it.
const UPDATE_MANUAL_ENV_VAR: &str = "TANDEM_UPDATE_MANUAL";

#[test]
fn committed_manual_matches_the_schema() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/operate/configuration.md");
    let page = render_manual();
    if std::env::var_os(UPDATE_MANUAL_ENV_VAR).is_some() {
        std::fs::write(&path, &page).unwrap();
    }
    let committed = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        committed == page,
        "docs/operate/configuration.md differs from the schema; regenerate it with {UPDATE_MANUAL_ENV_VAR}=1"
    );
}

fn render_manual() -> String {
    let mut out = include_str!("head.md").to_owned();
    out.push_str("## The tree\n\n```\n");
    write_schema_outline(&mut out, &CONFIG, 0);
    out.push_str("```\n\n");
    for place in walk() {
        if let Item::Branch(branch) = place.item {
            write_section(&mut out, &place, branch);
        }
    }
    write_timeout_table(&mut out);
    out.push_str("\n## A complete example\n\n```\n");
    out.push_str(include_str!("../../examples/site.conf"));
    out.push_str("```\n\n");
    out.push_str(include_str!("tail.md"));
    out.push_str(include_str!("../../examples/node.toml"));
    out.push_str("```\n");
    out
}

fn write_schema_outline(out: &mut String, branch: &Branch, depth: usize) {
    let keys = branch.keys.iter().flat_map(|key| [" <", key.name, ">"]);
    let keys: String = keys.collect();
    let leaves: Vec<_> = branch
        .items
        .iter()
        .filter_map(|item| match item {
            Item::Leaf(leaf) => Some(leaf.name),
            Item::Branch(_) => None,
        })
        .collect();
    let leaves = match leaves.as_slice() {
        [] => String::new(),
        leaves => format!("  {{ {} }}", leaves.join(", ")),
    };
    writeln!(out, "{}{}{keys}{leaves}", "  ".repeat(depth), branch.name).unwrap();
    for item in branch.items {
        if let Item::Branch(inner) = item {
            write_schema_outline(out, inner, depth + 1);
        }
    }
}

fn write_section(out: &mut String, place: &SchemaEntry, branch: &Branch) {
    writeln!(
        out,
        "### {}\n\n{}{}",
        place.path.replace('<', "\\<"),
        branch.help,
        version_note(branch.min_cluster_version)
    )
    .unwrap();
    let mut rows = String::new();
    for key in branch.keys {
        write_leaf_row(&mut rows, key, "key");
    }
    for item in branch.items {
        if let Item::Leaf(leaf) = item {
            let default = match leaf.cardinality {
                Presence::Required => "required".to_owned(),
                Presence::Optional => "none".to_owned(),
                Presence::Default(value) => format!("`{value}`"),
                Presence::Any => "none; repeatable".to_owned(),
                Presence::AtLeastOne => "at least one".to_owned(),
            };
            write_leaf_row(&mut rows, leaf, &default);
        }
    }
    if !rows.is_empty() {
        out.push_str("\n| Word | Values | Default | Unit | Disturbs | Meaning |\n");
        out.push_str("| --- | --- | --- | --- | --- | --- |\n");
        out.push_str(&rows);
    }
    out.push('\n');
}

fn write_leaf_row(out: &mut String, leaf: &Leaf, default: &str) {
    let disturbs = match (leaf.change_impact.to_string(), leaf.needs_restart()) {
        (_, true) => "restart required".to_owned(),
        (disturbs, false) => disturbs,
    };
    writeln!(
        out,
        "| `{}` | {} | {default} | {} | {disturbs} | {}{} |",
        leaf.name,
        leaf.kind.describe(),
        leaf.unit,
        leaf.help.replace('<', "\\<"),
        version_note(leaf.min_cluster_version),
    )
    .unwrap();
}

fn version_note(version: Option<ClusterVersion>) -> String {
    version.map_or_default(|it| format!(" Needs cluster version {it}."))
}

fn write_timeout_table(out: &mut String) {
    out.push_str("## Idle timeouts without a session-type\n\n");
    out.push_str("| Protocol | Established | Until established |\n| --- | --- | --- |\n");
    for of in [&TCP_TIMEOUTS, &UDP_TIMEOUTS, &ICMP_TIMEOUTS] {
        let (idle, initial) = (of.established_timeout_ms, of.unestablished_timeout_ms);
        writeln!(out, "| {} | {idle} ms | {initial} ms |", of.protocol).unwrap();
    }
}

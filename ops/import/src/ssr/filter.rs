//! Removes and reports the statements that Tandem's schema lacks.
//!
//! A known keyword with an unsupported value stays, so that validation fails and no default takes its place.

use std::collections::HashSet;

use config::MISSING_IMPORT_VALUE_PREFIX;
use config::schema::{Branch, Item, Kind};

use crate::report::{ImportNotes, NoteKind};
use crate::statement::{Statement, placeholder};

/// The SSR blocks in which any unknown statement may restrict access.
const ACCESS_CONTROL_BLOCKS: &[&str] = &[
    "service",
    "tenant",
    "security",
    "access-policy",
    "access-management",
    "password-policy",
];

/// SSR keywords that restrict nothing, even in the blocks that control access.
const NON_RESTRICTING_KEYWORDS: &[&str] = &[
    "description",
    "generated",
    "service-group",
    "share-service-routes",
    "session-record",
    "syslog",
    "fqdn-resolution-type",
    "access-policy-generated",
    "adaptive-encryption",
    "capture-filter",
    "authority-name",
    "service-route-policy",
    "syslog-policy",
];

/// Substrings that mark an unknown SSR keyword as security-relevant, outside the blocks that control access.
const SECURITY_KEYWORD_SUBSTRINGS: &[&str] = &[
    "secur",
    "encrypt",
    "hmac",
    "auth",
    "password",
    "secret",
    "digest",
    "certificate",
    "radius",
    "ldap",
    "ssh",
    "audit",
    "macsec",
    "ipsec",
    "wireguard",
    "filter",
    "firewall",
    "access",
    "deny",
    "policy",
    "idp",
    "anti-virus",
    "enforcement",
    "limit",
    "tenant",
    "vrf",
    "icmp",
    "peer-connectivity",
    "suppress",
];

/// Values that disable a security setting, so that it can be dropped safely.
const SECURITY_OFF_VALUES: &[&str] = &["false", "disabled", "none", "allow", "bidirectional"];

/// Removes and reports the statements of `block`, at any depth, that `schema` lacks.
///
/// If one is security-relevant, `invalidate_until_reviewed` marks the nearest enclosing block that it can. If neither
/// `block` nor a block inside it could be marked, returns the statement's source line.
pub(super) fn remove_unknown_statements(
    block: &mut Statement,
    schema: &Branch,
    is_access: bool,
    report: &mut ImportNotes,
) -> Option<u32> {
    let is_access = is_access || ACCESS_CONTROL_BLOCKS.contains(&schema.name);
    merge_key_leaves_into_args(block, schema);
    let (mut lost, mut seen) = (None, HashSet::new());
    for mut child in std::mem::take(&mut block.body) {
        match schema.item(&child.name) {
            Some(Item::Branch(inner)) => {
                lost = lost.or(remove_unknown_statements(
                    &mut child, inner, is_access, report,
                ));
            }
            Some(Item::Leaf(leaf)) if leaf.is_list() || seen.insert(leaf.name) => {
                let value = match child.args.join(" ") {
                    value if value.is_empty() && matches!(leaf.kind, Kind::Flag) => {
                        "true".to_owned()
                    }
                    value if leaf.kind.is_secret() && value == "(removed)" => {
                        placeholder("the secret, which SSR does not show")
                    }
                    value => value,
                };
                child.args = vec![value];
            }
            Some(Item::Leaf(_)) | None => {
                if report_unknown(&child, is_access, report) {
                    lost = lost.or(child.line);
                }
                continue;
            }
        }
        block.body.push(child);
    }
    lost.filter(|line| !invalidate_until_reviewed(block, *line))
}

/// Removes the leaves that repeat a list key of `block`, and fills missing keys from such leaves.
fn merge_key_leaves_into_args(block: &mut Statement, schema: &Branch) {
    block.is_block = true;
    for (index, key) in schema.keys.iter().enumerate() {
        if let Some(value) = block.args.get(index).cloned() {
            block.take_if(key.name, |it| it.first_arg() == value);
        } else {
            let value = block.take_value(key.name);
            let value = value.unwrap_or_else(|| placeholder(key.name));
            block.args.push(value);
        }
    }
}

/// Reports a statement that Tandem does not support, and returns whether it may be security-relevant.
pub(super) fn report_unknown(
    statement: &Statement,
    is_access: bool,
    report: &mut ImportNotes,
) -> bool {
    let disables = matches!(statement.name.as_str(), "enabled" | "activate")
        && statement.first_arg() == "false";
    let is_lost = disables
        || suppresses_more_specific_routes(statement)
        || is_security_relevant(statement, is_access);
    if is_lost {
        let message = "not carried over, and it may restrict access or protect traffic";
        report.add_note(NoteKind::Security, statement, message);
    } else {
        let message = "Tandem has no such setting in this block";
        report.add_note(NoteKind::Dropped, statement, message);
    }
    is_lost
}

/// Whether a route summary keeps the routes that it covers from being announced.
fn suppresses_more_specific_routes(statement: &Statement) -> bool {
    let inner = statement.body.iter().flat_map(Statement::words);
    let words: Vec<_> = statement.words().chain(inner).collect();
    let is_false = |leaf: &str| words.windows(2).any(|it| it == [leaf, "false"]);
    match statement.name.as_str() {
        "aggregate-address" => words.contains(&"summary-only") && !is_false("summary-only"),
        "summary-range" => is_false("advertise"),
        _ => false,
    }
}

fn is_security_relevant(statement: &Statement, is_access: bool) -> bool {
    if NON_RESTRICTING_KEYWORDS.contains(&statement.name.as_str()) {
        return false;
    }
    // In flat form, all words but the last may be keywords.
    let mut keywords = statement.words().take(statement.args.len().max(1));
    let is_off = !statement.is_block
        && statement.args.len() == 1
        && SECURITY_OFF_VALUES.contains(&statement.first_arg());
    let mut children = statement.body.iter();
    is_access
        || (!is_off
            && keywords.any(|word| {
                SECURITY_KEYWORD_SUBSTRINGS
                    .iter()
                    .any(|it| word.contains(it))
            }))
        || children.any(|it| is_security_relevant(it, false))
}

/// Puts a placeholder in `block`, so that it is invalid until the user accepts the loss of source line `line`.
/// Disabling the block would not be safe: the traffic of a disabled service may match a wider one. Returns false if the
/// block has no suitable leaf.
pub(super) fn invalidate_until_reviewed(block: &mut Statement, line: u32) -> bool {
    let (leaf, on, off) = match block.name.as_str() {
        "service" | "device-interface" => ("enabled", "true", "false"),
        "neighbor" => ("shutdown", "false", "true"),
        "interface" => ("passive", "false", "true"),
        "role" => {
            let what = format!("delete this line to use the role without source line {line}");
            block.add_leaf("capability", &placeholder(&what));
            return true;
        }
        "service-route" => return set_leaf_to_review_placeholder(block, "service-name", line),
        "routing" => return set_leaf_to_review_placeholder(block, "router-id", line),
        "routing-protocol" => return set_leaf_to_review_placeholder(block, "local-as", line),
        "network" | "area" => {
            block.args = vec![review_placeholder(block.first_arg(), line)];
            return true;
        }
        _ => return false,
    };
    if block.child_value(leaf) != Some(off) {
        block.set(leaf, &review_placeholder(on, line));
    }
    true
}

/// Replaces the value of `leaf` with a placeholder, in a block that has no `enabled` leaf. Always returns true.
fn set_leaf_to_review_placeholder(block: &mut Statement, leaf: &str, line: u32) -> bool {
    let value = review_placeholder(block.child_value(leaf).unwrap_or("delete this line"), line);
    block.set(leaf, &value);
    true
}

/// A placeholder that tells the user to write `value` once they accept the loss of source line `line`.
pub(super) fn review_placeholder(value: &str, line: u32) -> String {
    let value = value.trim_start_matches(MISSING_IMPORT_VALUE_PREFIX);
    let what = format!("{value} to use it without the protection of source line {line}");
    placeholder(&what)
}

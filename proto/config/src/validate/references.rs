//! Resolves names that refer to other configuration entries, and formats entries for error messages.

use super::view::{Node, Router};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::{Branch, InvalidValue, Leaf};

/// The entry of `list` in `parent` that `block` names by `leaf`.
pub(super) fn resolve_reference<'a>(
    block: &Block,
    leaf: &'static Leaf,
    (parent, list): (&'a Block, &'static Branch),
) -> Option<&'a Block> {
    parent.entry(list, core::slice::from_ref(block.first_value(leaf)?))
}

/// Reports each value of `leaf` that names no entry of `list` in `parent`.
pub(super) fn check_reference(
    block: &Block,
    leaf: &'static Leaf,
    (parent, list): (&Block, &'static Branch),
    findings: &mut Findings,
) {
    for word in block.leaf_values(leaf) {
        if parent.entry(list, core::slice::from_ref(word)).is_none() {
            let fault = InvalidValue::new(
                format!("there is no {} of this name", list.name),
                "correct the name, or add the entry",
            );
            findings.error(block.invalid_value_problem(leaf, word, fault));
        }
    }
}

/// Reports each value of `leaf` that names no network-interface or tunnel of `router`.
pub(super) fn check_interface_names(
    router: &Router<'_>,
    block: &Block,
    leaf: &'static Leaf,
    findings: &mut Findings,
) {
    for word in block.leaf_values(leaf) {
        let mut names = router
            .nodes
            .iter()
            .flat_map(Node::configured_interface_names);
        if !names.any(|it| it == word.text) {
            let fault = InvalidValue::new(
                "there is no network-interface of this name",
                "correct the name",
            );
            findings.error(block.invalid_value_problem(leaf, word, fault));
        }
    }
}

/// Formats `block` for an error message that refers to it, such as `service web (line 12)`.
pub(super) fn describe_entry(block: &Block) -> String {
    let line = block.at.map(|at| format!(" (line {})", at.line));
    let line = line.unwrap_or_default();
    format!("{} {}{line}", block.branch.name, block.key())
}

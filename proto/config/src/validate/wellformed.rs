//! Validates the type of each value and the presence of required ones.

use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::{Item, Leaf, Presence};

/// Checks the value types and required leaves of `block` and its descendants, and passes each problem to `found`.
pub(super) fn check_well_formed(block: &Block, found: &mut impl FnMut(Problem)) {
    for leaf in block.branch.keys {
        check_leaf(block, leaf, found);
    }
    for item in block.branch.items {
        match item {
            Item::Leaf(leaf) => check_leaf(block, leaf, found),
            Item::Branch(branch) => {
                for inner in block.blocks(branch) {
                    check_well_formed(inner, found);
                }
            }
        }
    }
}

fn check_leaf(block: &Block, leaf: &'static Leaf, found: &mut impl FnMut(Problem)) {
    for word in block.leaf_values(leaf) {
        if let Err(fault) = leaf.check(&word.text) {
            found(block.invalid_value_problem(leaf, word, fault));
        }
    }
    if matches!(leaf.cardinality, Presence::Required | Presence::AtLeastOne) && !block.has(leaf) {
        found(block.missing_leaf_problem(leaf));
    }
}

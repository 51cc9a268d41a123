//! Validates the number of nodes and that their session processor settings match.

use super::view::{Node, Router};
use crate::findings::Findings;
use crate::schema::node::{
    ProcessorMode, SESSION_PROCESSOR_COUNT, SESSION_PROCESSOR_LEAVES, SESSION_PROCESSOR_MODE,
    USE_MULTIPLE_PROCESSORS,
};
use crate::value::has_same_value;

pub(super) fn check_nodes(router: &Router<'_>, findings: &mut Findings) {
    if router.nodes.is_empty() {
        let reason = "it has no node";
        let next_step = "add a node with the name that its node.toml has";
        findings.error(router.block.block_problem(reason, next_step));
    }
    for node in router.nodes.iter().skip(2) {
        let reason = "a router has two nodes at most";
        let next_step = "remove it, or move it to a router of its own";
        findings.error(node.block.block_problem(reason, next_step));
    }
    for node in &router.nodes {
        check_session_processor_settings(node, findings);
    }
    let [first, second, ..] = router.nodes.as_slice() else {
        return;
    };
    for leaf in SESSION_PROCESSOR_LEAVES {
        if !has_same_value(first.block, second.block, leaf) {
            let reason = format!("it differs from node {}", first.name);
            let next_step = "type the same on both nodes";
            findings.error(second.block.leaf_problem(leaf, reason, next_step));
        }
    }
}

fn check_session_processor_settings(node: &Node<'_>, findings: &mut Findings) {
    let scaling: Option<bool> = node.block.get_if_valid(&USE_MULTIPLE_PROCESSORS);
    let mode: Option<ProcessorMode> = node.block.get_if_valid(&SESSION_PROCESSOR_MODE);
    let counted = node.block.has(&SESSION_PROCESSOR_COUNT);
    match mode {
        Some(ProcessorMode::Manual) if scaling == Some(false) => {
            findings.error(node.block.leaf_problem(
                &SESSION_PROCESSOR_MODE,
                "session-setup-scaling is false, so there is one session processor",
                "set session-setup-scaling true, or leave the mode automatic",
            ));
        }
        Some(ProcessorMode::Manual) if !counted => {
            findings.error(node.block.missing_leaf_problem(&SESSION_PROCESSOR_COUNT));
        }
        Some(ProcessorMode::Automatic) if counted => {
            findings.error(node.block.leaf_problem(
                &SESSION_PROCESSOR_COUNT,
                "it applies in manual mode only",
                "set session-processor-mode manual, or leave the count out",
            ));
        }
        Some(ProcessorMode::Manual | ProcessorMode::Automatic) | None => {}
    }
}

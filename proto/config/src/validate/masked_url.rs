//! Refuses a URL that still has the mask in place of its path.

use crate::candidate::Block;
use crate::findings::Findings;
use crate::secrets::is_masked_url;

pub(super) fn check_urls_are_complete(block: &Block, findings: &mut Findings) {
    for leaf in block.branch.leaves().filter(|it| it.kind.is_url()) {
        if block.value_texts(leaf).any(is_masked_url) {
            let reason = "its path is hidden, and the cluster has no such URL to take it from";
            findings.error(block.leaf_problem(leaf, reason, "type the whole URL"));
        }
    }
    for inner in block.children() {
        check_urls_are_complete(inner, findings);
    }
}

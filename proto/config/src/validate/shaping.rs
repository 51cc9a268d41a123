//! Validates the shaping of uplinks, and the priority and DSCP of firewall rules.

use std::collections::BTreeSet;

use types::shaping::MAX_SHAPED_UPLINKS;

use super::view::Router;
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::firewall::{FIREWALL, RULE, RULE_ACTION, RULE_DSCP, RULE_PRIORITY};
use crate::schema::shaping::{DOWNLOAD_RATE, SHAPING, UPLOAD_RATE};
use crate::valid::RuleAction;

pub(super) fn check_shaping(authority: &Block, routers: &[Router<'_>], findings: &mut Findings) {
    let mut has_shaping = false;
    for router in routers {
        has_shaping |= check_uplinks(router, findings);
    }
    for rule in authority.child_or_self(&FIREWALL).blocks(&RULE) {
        if let Some(RuleAction::Drop | RuleAction::Reject) = rule.get_if_valid(&RULE_ACTION) {
            for leaf in [&RULE_PRIORITY, &RULE_DSCP]
                .into_iter()
                .filter(|it| rule.has(it))
            {
                let reason = "only an allow rule opens sessions";
                findings.error(rule.leaf_problem(leaf, reason, "delete it, or use action allow"));
            }
        } else if rule.has(&RULE_PRIORITY) && !has_shaping {
            let reason = "it has no effect without a shaped uplink";
            let next_step = "set shaping upload-rate and download-rate on the uplink";
            findings.add_warning(rule.leaf_problem(&RULE_PRIORITY, reason, next_step));
        }
    }
}

/// Checks the shaped uplinks of `router`, and returns whether it has any.
fn check_uplinks(router: &Router<'_>, findings: &mut Findings) -> bool {
    let mut shaped = BTreeSet::new();
    for interface in router.interfaces() {
        let Some(shaping) = interface.block.block(&SHAPING) else {
            continue;
        };
        if !shaping.has(&UPLOAD_RATE) && !shaping.has(&DOWNLOAD_RATE) {
            let next_step = "set upload-rate, download-rate or both";
            findings
                .add_warning(shaping.block_problem("it has no effect without a rate", next_step));
        } else if shaped.insert(interface.giid) && shaped.len() == MAX_SHAPED_UPLINKS + 1 {
            let reason = format!("the router has more than {MAX_SHAPED_UPLINKS} shaped interfaces");
            findings.error(shaping.block_problem(reason, "shape only the uplinks"));
        }
    }
    !shaped.is_empty()
}

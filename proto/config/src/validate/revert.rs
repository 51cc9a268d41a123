//! Validates the revert policy: no conflict with preempt, and no unused settings.

use super::view::Device;
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::Leaf;
use crate::schema::interface::{PREEMPT, PRIORITY};
use crate::schema::router::{HOLD_TIME, REVERT_POLICY, WINDOW_HOURS, WINDOW_START};
use crate::valid::RevertPolicy;

pub(super) fn check<'a>(
    revert: &Block,
    mut members: impl Iterator<Item = &'a Device<'a>> + Clone,
    findings: &mut Findings,
) {
    let Some(policy) = revert.peek(&REVERT_POLICY) else {
        return;
    };
    let unread: &[&'static Leaf] = match policy {
        RevertPolicy::Never | RevertPolicy::Manual | RevertPolicy::Immediate => {
            &[&HOLD_TIME, &WINDOW_START, &WINDOW_HOURS]
        }
        RevertPolicy::WhenReady => &[&WINDOW_START, &WINDOW_HOURS],
        RevertPolicy::AtWindow => &[],
    };
    for leaf in unread {
        if revert.words(leaf).next().is_some() {
            findings.error(revert.leaf_problem(
                leaf,
                "the policy does not use it",
                "remove it, or choose when-ready or at-window",
            ));
        }
    }
    let priority = |device: &Device<'_>| device.vrrp?.peek::<u8>(&PRIORITY);
    let mut priorities = members.clone().filter_map(priority);
    if let Some(first) = priorities.next()
        && policy != RevertPolicy::Never
        && priorities.all(|priority| priority == first)
    {
        findings.warning(revert.leaf_problem(
            &REVERT_POLICY,
            "both nodes have the same priority, so neither is preferred",
            "give the preferred node a higher priority",
        ));
    }
    let preempts = |device: &Device<'_>| {
        let preempt = device.vrrp.and_then(|vrrp| vrrp.peek(&PREEMPT));
        preempt == Some(true)
    };
    if policy != RevertPolicy::Never && members.any(preempts) {
        findings.error(revert.leaf_problem(
            &REVERT_POLICY,
            "preempt is on in the group, which takes the role back at once",
            "set preempt false, or remove the policy",
        ));
    }
}

//! Validates the revert policy: no conflict with preempt, and no unused settings.

use super::view::Device;
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::Leaf;
use crate::schema::interface::{PREEMPT, VRRP_PRIORITY};
use crate::schema::redundancy::{
    REVERT_DELAY, REVERT_POLICY, REVERT_WINDOW_HOURS, REVERT_WINDOW_START_HOUR,
};
use crate::valid::RevertPolicy;

pub(super) fn check_revert_policy<'a>(
    revert: &Block,
    mut members: impl Iterator<Item = &'a Device<'a>> + Clone,
    findings: &mut Findings,
) {
    let Some(policy) = revert.get_if_valid(&REVERT_POLICY) else {
        return;
    };
    let unread: &[&'static Leaf] = match policy {
        RevertPolicy::Never | RevertPolicy::Manual | RevertPolicy::Immediate => &[
            &REVERT_DELAY,
            &REVERT_WINDOW_START_HOUR,
            &REVERT_WINDOW_HOURS,
        ],
        RevertPolicy::WhenReady => &[&REVERT_WINDOW_START_HOUR, &REVERT_WINDOW_HOURS],
        RevertPolicy::AtWindow => &[],
    };
    for leaf in unread {
        if revert.has(leaf) {
            let reason = "the policy does not use it";
            let next_step = "remove it, or choose when-ready or at-window";
            findings.error(revert.leaf_problem(leaf, reason, next_step));
        }
    }
    let priority = |device: &Device<'_>| device.vrrp?.get_if_valid::<u8>(&VRRP_PRIORITY);
    let mut priorities = members.clone().filter_map(priority);
    if let Some(first) = priorities.next()
        && policy != RevertPolicy::Never
        && priorities.all(|priority| priority == first)
    {
        let reason = "both nodes have the same priority, so neither is preferred";
        let next_step = "give the preferred node a higher priority";
        findings.add_warning(revert.leaf_problem(&REVERT_POLICY, reason, next_step));
    }
    let preempts = |device: &Device<'_>| device.vrrp.is_some_and(|it| it.is_true(&PREEMPT));
    if policy != RevertPolicy::Never && members.any(preempts) {
        let reason = "preempt is on in the group, which takes the role back at once";
        let next_step = "set preempt false, or remove the policy";
        findings.error(revert.leaf_problem(&REVERT_POLICY, reason, next_step));
    }
}

//! Builds ordered NAT rules for the test gateway.

use std::sync::Arc;

use forwarding::Plan;
use session::policy::{
    Condition, FlowMatch, NatRule, Policy, PortMode, RedirectAction, SourceAction, SourceAddress,
    interface_key,
};
use types::Giid;

/// Builds a rule for all flows that leave by the interface `egress`.
pub(crate) fn source_rule(
    egress: u16,
    address: SourceAddress,
    port_mode: PortMode,
) -> NatRule<SourceAction> {
    let key = interface_key(Some(Giid(egress)));
    let conditions = FlowMatch {
        egress: Condition::within((key, key).into()),
        ..FlowMatch::default()
    };
    NatRule::new(10, conditions, SourceAction { address, port_mode })
}

/// Replaces the ordered NAT rules of `plan`.
pub(crate) fn set_nat_rules(
    plan: &mut Plan,
    source_rules: Vec<NatRule<SourceAction>>,
    redirects: Vec<NatRule<RedirectAction>>,
) {
    plan.policy = Arc::new(Policy::clone(&plan.policy).with_ordered_nat(source_rules, redirects));
}

/// Makes every session on the WAN take one of the 512 ports of the node's block.
pub(crate) fn use_random_ports(plan: &mut Plan) {
    let rule = source_rule(2, SourceAddress::Egress, PortMode::Random);
    set_nat_rules(plan, vec![rule], Vec::new());
}

//! Builds ordered NAT rules for the test gateway.

use std::sync::Arc;

use forwarding::Plan;
use session::policy::{
    FieldCondition, FlowMatch, NatRule, Policy, PortMode, RedirectAction, SourceNatAction,
    SourceNatAddress, interface_key,
};
use types::Giid;

/// Builds a rule for all flows that leave by the interface `egress`.
pub(crate) fn source_rule(
    egress: u16,
    address: SourceNatAddress,
    port_mode: PortMode,
) -> NatRule<SourceNatAction> {
    let key = interface_key(Some(Giid(egress)));
    let conditions = FlowMatch {
        egress: FieldCondition::matching_values_in((key, key).into()),
        ..FlowMatch::default()
    };
    NatRule::new(10, conditions, SourceNatAction { address, port_mode })
}

/// Replaces the ordered NAT rules of `plan`.
pub(crate) fn set_nat_rules(
    plan: &mut Plan,
    source_rules: Vec<NatRule<SourceNatAction>>,
    redirects: Vec<NatRule<RedirectAction>>,
) {
    plan.policy = Arc::new(
        Policy::clone(&plan.policy).with_source_nat_and_redirects(source_rules, redirects),
    );
}

/// Replaces the NAT rules with one that gives every session on the WAN a random source port from the node's block of
/// 512 ports.
pub(crate) fn use_random_ports(plan: &mut Plan) {
    let rule = source_rule(2, SourceNatAddress::Egress, PortMode::Random);
    set_nat_rules(plan, vec![rule], Vec::new());
}

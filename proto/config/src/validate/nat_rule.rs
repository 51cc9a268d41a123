//! Validates the actions of NAT rules. `firewall.rs` checks their conditions.

use std::net::IpAddr;

use ipnet::IpNet;

use super::nat::{AddressPurpose, AddressesInUse, addresses_in_use, is_unicast};
use super::references::describe_entry;
use super::view::{Interface, Router};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::firewall::{
    DESTINATION, DESTINATION_PORT, EGRESS_INTERFACE, INGRESS_INTERFACE, RULE_ENABLED, SOURCE,
    TENANT,
};
use crate::schema::interface::{EGRESS_NAT_POOL, SOURCE_NAT};
use crate::schema::nat::{
    ADDRESS_POOL, MAX_NAT_RULES, NAT_ACTION, NAT_POOL, NAT_RULE, NAT_TO_ADDRESS, NAT_TO_PORT,
    POOL_PORT_ALLOCATION, POOL_PREFIX, SOURCE_PORT_MODE,
};
use crate::valid::{NatAction, PoolPortAllocation};

pub(super) fn check_nat_rules(router: &Router<'_>, findings: &mut Findings) {
    let rules = || router.block.blocks(&NAT_RULE);
    if let Some(rule) = rules()
        .filter(|it| it.is_true(&RULE_ENABLED))
        .nth(MAX_NAT_RULES)
    {
        let reason = format!("there are more than {MAX_NAT_RULES} NAT rules");
        let next_step = "combine rules with an address-set or a port-set";
        return findings.error(rule.block_problem(reason, next_step));
    }
    let taken = addresses_in_use(router);
    for rule in rules() {
        let Some(action) = rule.get_if_valid(&NAT_ACTION) else {
            continue;
        };
        check_action_settings(rule, action, findings);
        if action == NatAction::DestinationNat {
            check_destination_nat(&taken, rule, findings);
        } else if let Some(address) = rule.get_if_valid(&NAT_TO_ADDRESS)
            && let Some((reason, next_step)) =
                snat_address_error_and_fix(router, &taken, rule, address)
        {
            findings.error(rule.leaf_problem(&NAT_TO_ADDRESS, reason, next_step));
        }
    }
}

/// The interfaces that `rule` names as its egress, without the negated ones.
fn egress_interface_names(rule: &Block) -> impl Iterator<Item = &str> {
    rule.value_texts(&EGRESS_INTERFACE)
        .filter(|it| !it.starts_with('!'))
}

/// Checks that `rule` has the settings that `action` needs, and none of another action.
fn check_action_settings(rule: &Block, action: NatAction, findings: &mut Findings) {
    let is_source_nat = action == NatAction::SourceNat;
    let changes_destination = matches!(action, NatAction::Redirect | NatAction::DestinationNat);
    for (leaf, applies, word) in [
        (
            &NAT_TO_ADDRESS,
            is_source_nat || action == NatAction::DestinationNat,
            "source-nat or destination-nat",
        ),
        (&SOURCE_PORT_MODE, is_source_nat, "source-nat"),
        (
            &NAT_TO_PORT,
            changes_destination,
            "redirect or destination-nat",
        ),
    ] {
        if rule.has(leaf) && !applies {
            let reason = format!("it applies only to action {word}");
            findings.error(rule.leaf_problem(leaf, reason, "remove it, or change the action"));
        }
    }
    if is_source_nat && egress_interface_names(rule).next().is_none() {
        let reason = "source-nat must name the interfaces on which it translates";
        findings.error(rule.block_problem(reason, "add egress-interface"));
    }
    if action == NatAction::Redirect && !rule.has(&DESTINATION_PORT) {
        let reason = "redirect must name the ports that it takes";
        findings.error(rule.block_problem(reason, "add destination-port"));
    }
    let names_senders = [&TENANT, &INGRESS_INTERFACE, &SOURCE]
        .iter()
        .any(|it| rule.has(it));
    if action == NatAction::Redirect && !names_senders {
        let reason = "it also redirects flows that arrive on an uplink for an inner server";
        findings.add_warning(rule.block_problem(reason, "add tenant, ingress-interface or source"));
    }
    if changes_destination && rule.has(&EGRESS_INTERFACE) {
        let reason = "this action applies before the flow is routed";
        let next_step = "name the ingress-interface or the destination instead";
        findings.error(rule.leaf_problem(&EGRESS_INTERFACE, reason, next_step));
    }
}

fn check_destination_nat(taken: &AddressesInUse<'_>, rule: &Block, findings: &mut Findings) {
    if !rule.has(&NAT_TO_ADDRESS) {
        findings.error(rule.block_problem("destination-nat must name a host", "add to-address"));
    }
    if rule.has(&NAT_TO_PORT) && !rule.has(&DESTINATION_PORT) {
        let reason = "the rule must name the ports that it translates";
        findings.error(rule.leaf_problem(&NAT_TO_PORT, reason, "add destination-port"));
    }
    if ![&TENANT, &INGRESS_INTERFACE, &SOURCE, &DESTINATION]
        .iter()
        .any(|it| rule.has(it))
    {
        let reason = "it also translates the flows of inner hosts to the Internet";
        findings.add_warning(rule.block_problem(reason, "add ingress-interface or destination"));
    }
    let Some(address) = rule.get_if_valid::<IpAddr>(&NAT_TO_ADDRESS) else {
        return;
    };
    let (reason, next_step) = if !is_unicast(address.into()) {
        (
            "it is not routable unicast",
            "type an address that a host can have",
        )
    } else if matches!(
        taken.get(&address),
        Some((AddressPurpose::Interface | AddressPurpose::Utility, _))
    ) {
        ("it is the router's address", "use action redirect")
    } else {
        return;
    };
    findings.error(rule.leaf_problem(&NAT_TO_ADDRESS, reason, next_step));
}

/// If replies to the source NAT `address` of `rule` could not arrive on the rule's egress interfaces, returns the
/// reason and a suggested fix.
fn snat_address_error_and_fix(
    router: &Router<'_>,
    taken: &AddressesInUse<'_>,
    rule: &Block,
    address: IpAddr,
) -> Option<(String, &'static str)> {
    if !is_unicast(address.into()) {
        let reason = "it is not routable unicast".to_owned();
        return Some((reason, "type an address that a host can have"));
    }
    let is_named = |it: &&Interface<'_>| egress_interface_names(rule).any(|name| name == it.name);
    let mut egresses = router.interfaces().filter(is_named);
    match taken.get(&address) {
        Some((AddressPurpose::Interface, _)) => {
            let other = egresses.find(|it| !it.has_own_address(address))?;
            let reason = format!("it is the router's address, but not on {}", other.name);
            Some((reason, "use one rule for each egress-interface"))
        }
        Some((purpose, block)) => {
            let reason = format!("it is {}: see {}", purpose.as_str(), describe_entry(block));
            Some((reason, "use another address"))
        }
        None => {
            let pools = router.block.blocks(&NAT_POOL);
            let entry = pools.flat_map(|it| it.blocks(&ADDRESS_POOL)).find(|it| {
                it.get_if_valid(&POOL_PORT_ALLOCATION) == Some(PoolPortAllocation::Dynamic)
                    && it
                        .get_if_valid::<IpNet>(&POOL_PREFIX)
                        .is_some_and(|net| net.contains(&address))
            })?;
            let other = egresses
                .find(|it| !it.block.is_true(&SOURCE_NAT) && !it.block.has(&EGRESS_NAT_POOL))?;
            let (entry, name) = (describe_entry(entry), other.name);
            let reason = format!("it is in the dynamic {entry}, and {name} has no source NAT");
            Some((reason, "use another address, or enable source-nat there"))
        }
    }
}

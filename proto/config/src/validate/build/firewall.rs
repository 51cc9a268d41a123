//! Builds firewall rules, assertions and sets.

use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::DESCRIPTION;
use crate::schema::authority::NAME;
use crate::schema::firewall::{
    ADDRESS_SET, ADDRESS_SET_HOST_NAME, ADDRESS_SET_MEMBER, ADDRESS_SET_REFRESH_INTERVAL,
    ADDRESS_SET_URL, ASSERTION_EXPECTATION, DESTINATION, DESTINATION_PORT, EGRESS_INTERFACE,
    FIREWALL, ICMP_TYPE, INGRESS_INTERFACE, PORT_SET, PORT_SET_MEMBER, PROTOCOL, RATE_LIMIT,
    RATE_LIMIT_SCOPE, REACHABILITY_ASSERTION, RULE, RULE_ACTION, RULE_ENABLED, RULE_LOG,
    RULE_NUMBER, SOURCE, SOURCE_PORT, TENANT,
};
use crate::valid::{
    AddressSet, Firewall, FirewallRule, FlowConditions, PortSet, ReachabilityAssertion,
};

pub(super) fn build_firewall(authority: &Block) -> Result<Firewall, Problem> {
    let firewall = authority.child_or_self(&FIREWALL);
    let mut rules = Vec::new();
    for block in firewall.blocks(&RULE) {
        if block.get(&RULE_ENABLED)? {
            rules.push(build_rule(block)?);
        }
    }
    rules.sort_by_key(|it| it.number);
    Ok(Firewall {
        rules,
        assertions: firewall.map_blocks(&REACHABILITY_ASSERTION, |block| {
            Ok(ReachabilityAssertion {
                name: block.get(&NAME)?,
                description: block.find(&DESCRIPTION)?,
                conditions: build_flow_conditions(block)?,
                expectation: block.get(&ASSERTION_EXPECTATION)?,
            })
        })?,
        hosts: crate::validate::host::build_hosts(authority)?,
        address_sets: authority.map_blocks(&ADDRESS_SET, build_address_set)?,
        port_sets: authority.map_blocks(&PORT_SET, |block| {
            Ok(PortSet {
                name: block.get(&NAME)?,
                ports: block.get_all(&PORT_SET_MEMBER)?,
            })
        })?,
    })
}

fn build_rule(block: &Block) -> Result<FirewallRule, Problem> {
    Ok(FirewallRule {
        number: block.get(&RULE_NUMBER)?,
        description: block.find(&DESCRIPTION)?,
        conditions: build_flow_conditions(block)?,
        action: block.get(&RULE_ACTION)?,
        log: block.get(&RULE_LOG)?,
        max_new_sessions_per_second: block.find(&RATE_LIMIT)?,
        rate_limit_scope: block.get(&RATE_LIMIT_SCOPE)?,
        marking: super::shaping::build_marking(block)?,
    })
}

pub(super) fn build_flow_conditions(block: &Block) -> Result<FlowConditions, Problem> {
    Ok(FlowConditions {
        tenants: block.get_all(&TENANT)?,
        ingress_interfaces: block.get_all(&INGRESS_INTERFACE)?,
        egress_interfaces: block.get_all(&EGRESS_INTERFACE)?,
        sources: block.get_all(&SOURCE)?,
        destinations: block.get_all(&DESTINATION)?,
        protocols: block.get_all(&PROTOCOL)?,
        source_ports: block.get_all(&SOURCE_PORT)?,
        destination_ports: block.get_all(&DESTINATION_PORT)?,
        icmp_types: block.get_all(&ICMP_TYPE)?,
    })
}

fn build_address_set(block: &Block) -> Result<AddressSet, Problem> {
    let names: Vec<String> = block.get_all(&ADDRESS_SET_HOST_NAME)?;
    Ok(AddressSet {
        name: block.get(&NAME)?,
        addresses: block.get_all(&ADDRESS_SET_MEMBER)?,
        host_names: names
            .iter()
            .map(|it| it.trim_end_matches('.').to_ascii_lowercase())
            .collect(),
        url: block.find(&ADDRESS_SET_URL)?,
        refresh_interval: block.get_seconds(&ADDRESS_SET_REFRESH_INTERVAL)?,
    })
}

//! Builds firewall rules, assertions and sets.

use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::DESCRIPTION;
use crate::schema::authority::NAME;
use crate::schema::firewall::{
    ACTION, ADDRESS_SET, ASSERTION, DESTINATION, DESTINATION_PORT, EGRESS_INTERFACE, FIREWALL,
    HOST_NAME, ICMP_TYPE, INGRESS_INTERFACE, LOG, PORT_SET, PROTOCOL, RATE_LIMIT, RATE_LIMIT_PER,
    REACHES, REFRESH_INTERVAL, RULE, RULE_ENABLED, RULE_NUMBER, SET_ADDRESS, SET_PORT, SET_URL,
    SOURCE, SOURCE_PORT, TENANT,
};
use crate::valid::{AddressSet, Assertion, Firewall, FirewallRule, FlowConditions, PortSet};

pub(super) fn firewall(authority: &Block) -> Result<Firewall, Problem> {
    let firewall = authority.within(&FIREWALL);
    let mut rules = Vec::new();
    for block in firewall.blocks(&RULE) {
        if block.get(&RULE_ENABLED)? {
            rules.push(rule(block)?);
        }
    }
    rules.sort_by_key(|it| it.number);
    Ok(Firewall {
        rules,
        assertions: firewall.map_blocks(&ASSERTION, |block| {
            Ok(Assertion {
                name: block.get(&NAME)?,
                description: block.find(&DESCRIPTION)?,
                conditions: conditions(block)?,
                reaches: block.get(&REACHES)?,
            })
        })?,
        address_sets: authority.map_blocks(&ADDRESS_SET, address_set)?,
        port_sets: authority.map_blocks(&PORT_SET, |block| {
            Ok(PortSet {
                name: block.get(&NAME)?,
                ports: block.all(&SET_PORT)?,
            })
        })?,
    })
}

fn rule(block: &Block) -> Result<FirewallRule, Problem> {
    Ok(FirewallRule {
        number: block.get(&RULE_NUMBER)?,
        description: block.find(&DESCRIPTION)?,
        conditions: conditions(block)?,
        action: block.get(&ACTION)?,
        log: block.get(&LOG)?,
        rate_limit: block.find(&RATE_LIMIT)?,
        rate_limit_per: block.get(&RATE_LIMIT_PER)?,
    })
}

fn conditions(block: &Block) -> Result<FlowConditions, Problem> {
    Ok(FlowConditions {
        tenants: block.all(&TENANT)?,
        ingress: block.all(&INGRESS_INTERFACE)?,
        egress: block.all(&EGRESS_INTERFACE)?,
        sources: block.all(&SOURCE)?,
        destinations: block.all(&DESTINATION)?,
        protocols: block.all(&PROTOCOL)?,
        source_ports: block.all(&SOURCE_PORT)?,
        destination_ports: block.all(&DESTINATION_PORT)?,
        icmp_types: block.all(&ICMP_TYPE)?,
    })
}

fn address_set(block: &Block) -> Result<AddressSet, Problem> {
    let names: Vec<String> = block.all(&HOST_NAME)?;
    Ok(AddressSet {
        name: block.get(&NAME)?,
        addresses: block.all(&SET_ADDRESS)?,
        host_names: names
            .iter()
            .map(|it| it.trim_end_matches('.').to_ascii_lowercase())
            .collect(),
        url: block.find(&SET_URL)?,
        refresh_interval: block.seconds(&REFRESH_INTERVAL)?,
    })
}

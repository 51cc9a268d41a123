//! Builds source NAT pools, 1:1 mappings and NAT rules.

use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::firewall::{RULE_ENABLED, RULE_NUMBER};
use crate::schema::nat as schema;
use crate::valid::{BidirectionalNat, NatPool, NatRule, PoolEntry};

pub(super) fn build_nat_pools(router: &Block) -> Result<Vec<NatPool>, Problem> {
    let entry = |entry: &Block| {
        Ok(PoolEntry {
            prefix: entry.get(&schema::POOL_PREFIX)?,
            port_allocation: entry.get(&schema::POOL_PORT_ALLOCATION)?,
            tenants: entry.get_all(&schema::POOL_TENANT)?,
        })
    };
    router.map_blocks(&schema::NAT_POOL, |pool| {
        Ok(NatPool {
            name: pool.key().into(),
            entries: pool.map_blocks(&schema::ADDRESS_POOL, entry)?,
        })
    })
}

pub(super) fn build_nat_mappings(interface: &Block) -> Result<Vec<BidirectionalNat>, Problem> {
    interface.map_blocks(&schema::BIDIRECTIONAL_NAT, |block| {
        Ok(BidirectionalNat {
            internal_prefix: block.get(&schema::INTERNAL_PREFIX)?,
            public_prefix: block.get(&schema::PUBLIC_PREFIX)?,
            egress_interface: block.find(&schema::BIDIRECTIONAL_NAT_EGRESS)?,
        })
    })
}

pub(super) fn build_nat_rules(router: &Block) -> Result<Vec<NatRule>, Problem> {
    let mut rules = Vec::new();
    for block in router.blocks(&schema::NAT_RULE) {
        if block.get(&RULE_ENABLED)? {
            rules.push(NatRule {
                number: block.get(&RULE_NUMBER)?,
                conditions: super::firewall::build_flow_conditions(block)?,
                action: block.get(&schema::NAT_ACTION)?,
                to_address: block.find(&schema::NAT_TO_ADDRESS)?,
                source_port_mode: block.get(&schema::SOURCE_PORT_MODE)?,
                to_port: block.find(&schema::NAT_TO_PORT)?,
            });
        }
    }
    rules.sort_by_key(|it| it.number);
    Ok(rules)
}

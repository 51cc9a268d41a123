//! Builds source NAT pools and 1:1 mappings.

use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::nat as schema;
use crate::valid::{BidirectionalNat, NatPool, PoolEntry};

pub(super) fn build_nat_pools(router: &Block) -> Result<Vec<NatPool>, Problem> {
    let entry = |entry: &Block| {
        Ok(PoolEntry {
            prefix: entry.get(&schema::POOL_PREFIX)?,
            kind: entry.get(&schema::POOL_TYPE)?,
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
            local: block.get(&schema::LOCAL_IP)?,
            remote: block.get(&schema::REMOTE_IP)?,
            egress: block.find(&schema::BIDIRECTIONAL_NAT_EGRESS)?,
        })
    })
}

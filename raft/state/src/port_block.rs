//! Divides the NAT ports of an external address between the nodes.
//!
//! Ports 1024 to 65535 form 126 blocks of 512. A node allocates only from its own blocks, so
//! replication lag cannot cause a port collision. The first 16 blocks are assigned to the pair
//! statically. The control group grants the rest, to each node those of its own parity first. A
//! node that cannot reach the group takes the blocks that its peer would get last.

use types::NodeId;

/// The first port of block 0. The well-known ports below it are not used for NAT.
pub const FIRST_NAT_PORT: u16 = 1024;
/// Number of ports in a NAT port block.
pub const PORTS_PER_BLOCK: u16 = 512;
/// Number of NAT port blocks per external address.
pub const BLOCKS_PER_ADDRESS: u16 = 126;
/// The number of NAT port blocks per address that need no grant. The node with the lower ID owns the even ones, and its
/// peer the odd ones.
pub const PREASSIGNED_BLOCKS: u16 = 16;

/// The number of the NAT port block that contains `port`; `None` below [`FIRST_NAT_PORT`].
pub const fn block_of_port(port: u16) -> Option<u16> {
    match port.checked_sub(FIRST_NAT_PORT) {
        Some(offset) => Some(offset / PORTS_PER_BLOCK),
        None => None,
    }
}

/// First and last port of `block`; `None` for a block that does not exist.
pub const fn port_range(block: u16) -> Option<(u16, u16)> {
    if block >= BLOCKS_PER_ADDRESS {
        return None;
    }
    let first = FIRST_NAT_PORT + block * PORTS_PER_BLOCK;
    Some((first, first + (PORTS_PER_BLOCK - 1)))
}

/// The NAT port blocks that `node` owns without a grant, given all forwarding `nodes`.
///
/// A single node owns all sixteen. With more than two nodes, those after the second own none.
pub fn preassigned_blocks(node: NodeId, nodes: &[NodeId]) -> Vec<u16> {
    let mut sorted = nodes.to_vec();
    sorted.sort_unstable();
    sorted.dedup();
    match sorted.iter().position(|id| *id == node) {
        Some(0) if sorted.len() == 1 => (0..PREASSIGNED_BLOCKS).collect(),
        Some(parity @ 0..=1) => (0..PREASSIGNED_BLOCKS)
            .filter(|block| usize::from(block % 2) == parity)
            .collect(),
        Some(2..) | None => Vec::new(),
    }
}

/// The NAT port blocks that need a grant and are not in `granted`.
pub fn ungranted_blocks(granted: &[u16]) -> Vec<u16> {
    (PREASSIGNED_BLOCKS..BLOCKS_PER_ADDRESS)
        .filter(|block| !granted.contains(block))
        .collect()
}

/// The grantable NAT port blocks in the order in which `node` receives them: first those whose number has the parity of
/// its ID. Partitioned nodes that each grant blocks to themselves collide only after one has used up its half.
pub(crate) fn block_grant_order(node: NodeId) -> impl Iterator<Item = u16> {
    let own = u16::from(node.0 % 2);
    let half = move |parity| {
        (PREASSIGNED_BLOCKS..BLOCKS_PER_ADDRESS).filter(move |block| block % 2 == parity)
    };
    half(own).chain(half(1 - own))
}

/// The order in which `node` takes NAT port blocks while it cannot reach the control group: first those that its peer
/// `other` would be granted last. The two collide only after half of the blocks are used, whichever of them can reach
/// the group.
pub fn block_claim_order_without_quorum(node: NodeId, other: NodeId) -> impl Iterator<Item = u16> {
    let mut order: Vec<u16> = block_grant_order(other).collect();
    order.reverse();
    // Two IDs of equal parity would start with the same half, so the higher one starts at the end of the other half.
    if node > other && node.0 % 2 == other.0 % 2 {
        let half = order.len() / 2;
        order.rotate_left(half);
    }
    order.into_iter()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ungranted_port_blocks_exclude_the_preassigned_ones() {
        assert_eq!(
            ungranted_blocks(&[]).len(),
            usize::from(BLOCKS_PER_ADDRESS - PREASSIGNED_BLOCKS)
        );
        let granted: Vec<_> = (PREASSIGNED_BLOCKS + 1..BLOCKS_PER_ADDRESS).collect();
        assert_eq!(ungranted_blocks(&granted), [PREASSIGNED_BLOCKS]);
    }

    #[test]
    fn port_blocks_cover_ports_1024_to_65535_without_a_gap() {
        assert_eq!(port_range(0), Some((1024, 1535)));
        assert_eq!(port_range(BLOCKS_PER_ADDRESS - 1), Some((65024, 65535)));
        assert_eq!(port_range(BLOCKS_PER_ADDRESS), None);
        assert_eq!(block_of_port(1023), None);
        assert_eq!(block_of_port(1535), Some(0));
        assert_eq!(block_of_port(1536), Some(1));
        assert_eq!(block_of_port(u16::MAX), Some(BLOCKS_PER_ADDRESS - 1));
    }

    #[test]
    fn port_block_grant_order_starts_with_the_node_id_parity_and_has_each_block_once() {
        let blocks: Vec<u16> = block_grant_order(NodeId(1)).collect();
        assert_eq!(blocks[..3], [17, 19, 21]);
        assert_eq!(blocks[55..58], [16, 18, 20]);
        assert_eq!(
            block_grant_order(NodeId(2)).take(2).collect::<Vec<_>>(),
            [16, 18]
        );
        let mut all = blocks;
        all.sort_unstable();
        assert!(all.into_iter().eq(PREASSIGNED_BLOCKS..BLOCKS_PER_ADDRESS));
    }

    #[test]
    fn node_without_quorum_takes_the_blocks_that_its_peer_is_granted_last() {
        let half = usize::from(BLOCKS_PER_ADDRESS - PREASSIGNED_BLOCKS) / 2;
        for (node, other) in [(1, 2), (1, 3), (2, 4), (2, 5)].map(|(a, b)| (NodeId(a), NodeId(b))) {
            let taken = |node, other| {
                block_claim_order_without_quorum(node, other)
                    .take(half)
                    .collect::<Vec<_>>()
            };
            let (here, there) = (taken(node, other), taken(other, node));
            assert!(
                here.iter().all(|block| !there.contains(block)),
                "{node}, {other}"
            );
            let granted: Vec<u16> = block_grant_order(other).take(half / 2).collect();
            assert!(
                here[..half / 2]
                    .iter()
                    .all(|block| !granted.contains(block))
            );
            let mut all: Vec<_> = block_claim_order_without_quorum(node, other).collect();
            all.sort_unstable();
            assert!(all.into_iter().eq(PREASSIGNED_BLOCKS..BLOCKS_PER_ADDRESS));
        }
    }

    #[test]
    fn preassigned_port_blocks_are_split_between_the_pair_by_parity() {
        let pair = [NodeId(7), NodeId(2)];
        assert_eq!(
            preassigned_blocks(NodeId(2), &pair),
            [0, 2, 4, 6, 8, 10, 12, 14]
        );
        assert_eq!(
            preassigned_blocks(NodeId(7), &pair),
            [1, 3, 5, 7, 9, 11, 13, 15]
        );
        assert_eq!(preassigned_blocks(NodeId(9), &pair), []);
        assert_eq!(preassigned_blocks(NodeId(2), &[NodeId(2)]).len(), 16);
    }
}

//! Claims source NAT port blocks from the control group, and takes them provisionally when it does not reply.
//!
//! Packets never wait for a quorum, and an isolated node must keep opening sessions. It takes the blocks that the peer
//! would be granted last, and returns them once it has granted blocks with free ports. Existing sessions keep their
//! ports.
//!
//! Grants are permanent, so one node may hold them all. When no block is free, a node also uses the peer's: a standby
//! opens no sessions, and the ports of its earlier sessions are known to be in use. Two active nodes can allocate the same
//! port only from such blocks; the later epoch then keeps it.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use context::identity::NodeIdentity;
use raft::Cluster;
use raft_state::{ControlCommand, ControlOutcome, ControlState, port_block};
use runtime::Actor;
use runtime::actor::Event;
use types::{Instant, NodeId};

/// Number of port blocks requested per claim: 4 096 ports.
const BLOCKS_PER_CLAIM: u16 = 8;
/// How long to wait for the control group to grant NAT port blocks, while new sessions use up the remaining ports. A
/// later grant is read from the committed state.
const CLAIM_TIMEOUT: Duration = Duration::from_millis(50);
/// The interval between claims of NAT port blocks while this node uses some without a grant. It exceeds the lifetime of
/// a pending claim.
const CLAIM_RETRY_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct PortBlockClaimer {
    pub site: NodeIdentity,
    pub cluster: Cluster,
    pub data_plane: forwarding::Handle,
    /// The port blocks of each NAT address that this node has taken without a grant from the control group.
    pub(crate) provisional_blocks: BTreeMap<IpAddr, Vec<u16>>,
    /// When to claim NAT port blocks again; `None` while this node uses none without a grant.
    pub retry_at: Option<Instant>,
}

impl Actor for PortBlockClaimer {
    type Message = IpAddr;

    async fn receive(&mut self) -> Option<IpAddr> {
        Some(
            self.data_plane
                .nat_ports()
                .next_address_low_on_ports()
                .await,
        )
    }

    fn deadline(&self) -> Option<Instant> {
        self.retry_at
    }

    async fn handle(&mut self, event: Event<IpAddr>, now: Instant) {
        if let Event::Message(address) = event {
            self.acquire_port_blocks(address).await;
        } else {
            self.retry_at = None;
            for address in self.provisional_blocks.keys().copied().collect::<Vec<_>>() {
                self.sync_committed_grants(address);
                if self.provisional_blocks.contains_key(&address) {
                    self.claim_blocks(address).await;
                }
            }
        }
        let retry_at = self.retry_at.unwrap_or(now + CLAIM_RETRY_INTERVAL);
        self.retry_at = (!self.provisional_blocks.is_empty()).then_some(retry_at);
    }
}

impl PortBlockClaimer {
    /// Gets more NAT ports for `address`, in three steps, until it has enough: uses the blocks that the control group
    /// has already granted, claims new ones, and finally takes blocks without a grant.
    async fn acquire_port_blocks(&mut self, address: IpAddr) {
        self.sync_committed_grants(address);
        if self.data_plane.nat_ports().is_low_on_ports(address) {
            self.claim_blocks(address).await;
        }
        if self.data_plane.nat_ports().is_low_on_ports(address) {
            self.take_blocks_without_grant(address);
        }
    }

    /// Claims more port blocks for the NAT `address` from the control group, unless all are already granted.
    async fn claim_blocks(&mut self, address: IpAddr) {
        let control = &self.cluster.control;
        let state = control.state();
        let held = state.granted_port_blocks(self.site.id, address);
        let ids = self.local_and_peer_ids();
        if ungranted_blocks(&state, ids, address).next().is_none() {
            return;
        }
        let claim = ControlCommand::ClaimPortBlocks {
            node: self.site.id,
            address,
            known_block_count: u16::try_from(held.len()).unwrap_or(u16::MAX),
            count: BLOCKS_PER_CLAIM,
        };
        let answer = tokio::time::timeout(CLAIM_TIMEOUT, control.propose(claim));
        match answer.await {
            Ok(Ok(ControlOutcome::PortBlocks { blocks, .. })) => {
                let fresh = blocks.iter().filter(|block| !held.contains(block));
                tracing::info!(%address, blocks = fresh.count(), "port blocks granted");
                self.apply_grants(address, &blocks);
            }
            Ok(Ok(other)) => tracing::warn!(%address, %other, "no port blocks were granted"),
            Ok(Err(error)) => tracing::debug!(%address, %error, "port blocks could not be claimed"),
            Err(_late) => {}
        }
    }

    fn take_blocks_without_grant(&mut self, address: IpAddr) {
        let taken = self.provisional_blocks.get(&address);
        let taken = taken.map_or(&[][..], Vec::as_slice);
        // A new cluster generation revokes all blocks that were not granted in it, so check which ones remain.
        let taken = self.data_plane.nat_ports().granted_blocks(address, taken);
        let state = self.cluster.control.state();
        let more = blocks_to_take_without_grant(&state, self.local_and_peer_ids(), address, &taken);
        if more.is_empty() {
            // All blocks are in use. Sessions that get no port are counted as `nat-exhausted`.
            return;
        }
        if taken.is_empty() {
            tracing::warn!(
                %address,
                "using NAT port blocks that were not granted to this node: the control group does not answer, or has \
                 none left"
            );
        }
        self.data_plane
            .nat_ports()
            .grant_port_blocks(address, &more);
        self.provisional_blocks
            .insert(address, [taken, more].concat());
    }

    /// Applies the port blocks that the committed state grants for `address`, including those whose claim timed out.
    fn sync_committed_grants(&mut self, address: IpAddr) {
        let state = self.cluster.control.state();
        let granted = state.granted_port_blocks(self.site.id, address);
        self.apply_grants(address, &granted);
    }

    /// Passes the `granted` port blocks to the data plane. Releases the blocks that were taken without a grant, unless
    /// they hold the only free ports.
    fn apply_grants(&mut self, address: IpAddr, granted: &[u16]) {
        // Grant only new blocks: each grant makes the data plane report its shortage again, which would loop once no
        // blocks are left.
        let known = self.data_plane.nat_ports().granted_blocks(address, granted);
        if known.len() < granted.len() {
            self.data_plane
                .nat_ports()
                .grant_port_blocks(address, granted);
        }
        let Some(mut taken) = self.provisional_blocks.remove(&address) else {
            return;
        };
        taken.retain(|block| !granted.contains(block));
        if !taken.is_empty()
            && !self
                .data_plane
                .nat_ports()
                .try_revoke_port_blocks(address, &taken)
        {
            self.provisional_blocks.insert(address, taken);
        }
    }

    /// The IDs of this node and its peer. Without a peer, any other ID will do, since no conflict is possible.
    fn local_and_peer_ids(&self) -> (NodeId, NodeId) {
        let peer = self.site.peer().map(|it| it.id);
        (self.site.id, peer.unwrap_or(NodeId(self.site.id.0 ^ 1)))
    }
}

fn ungranted_blocks(
    state: &ControlState,
    (local_id, other): (NodeId, NodeId),
    address: IpAddr,
) -> impl Iterator<Item = u16> {
    let granted = state.port_blocks().get(&address);
    port_block::block_claim_order_without_quorum(local_id, other)
        .filter(move |block| granted.is_none_or(|granted| !granted.contains_key(block)))
}

/// The next NAT port blocks to take without a grant, excluding `taken`: a few free ones or, if there are none, all
/// blocks of other nodes.
fn blocks_to_take_without_grant(
    state: &ControlState,
    (local_id, other): (NodeId, NodeId),
    address: IpAddr,
    taken: &[u16],
) -> Vec<u16> {
    let is_new = |block: &u16| !taken.contains(block);
    let free = ungranted_blocks(state, (local_id, other), address).filter(is_new);
    let free: Vec<_> = free.take(usize::from(BLOCKS_PER_CLAIM)).collect();
    if !free.is_empty() {
        return free;
    }
    let granted = state.port_blocks().get(&address).into_iter();
    // This includes the blocks of a removed node, until they are freed.
    let theirs = granted.flat_map(|blocks| blocks.iter());
    let theirs = theirs.filter(|(_, owner)| **owner != local_id);
    theirs.map(|(block, _)| *block).filter(is_new).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAT_ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(198, 51, 100, 1));
    const NODE_A: NodeId = NodeId(1);
    const NODE_B: NodeId = NodeId(2);

    fn claim_blocks_for(state: &mut ControlState, node: NodeId, count: u16) {
        let held = state.granted_port_blocks(node, NAT_ADDRESS).len();
        let outcome = state.apply(&ControlCommand::ClaimPortBlocks {
            node,
            address: NAT_ADDRESS,
            known_block_count: u16::try_from(held).unwrap(),
            count,
        });
        assert!(matches!(outcome, ControlOutcome::PortBlocks { .. }));
    }

    #[test]
    fn free_blocks_are_taken_before_those_of_the_other_node_and_never_twice() {
        let mut state = ControlState::default();
        claim_blocks_for(&mut state, NODE_A, 10);
        claim_blocks_for(&mut state, NODE_B, 80);
        let theirs = state.granted_port_blocks(NODE_B, NAT_ADDRESS);
        let mut taken = Vec::new();
        loop {
            let more = blocks_to_take_without_grant(&state, (NODE_A, NODE_B), NAT_ADDRESS, &taken);
            if more.is_empty() {
                break;
            }
            assert!(more.iter().all(|block| !taken.contains(block)));
            taken.extend(more);
        }
        let all = usize::from(port_block::BLOCKS_PER_ADDRESS - port_block::PREASSIGNED_BLOCKS);
        let (free, others) = taken.split_at(all - 10 - 80);
        assert!(free.iter().all(|block| !theirs.contains(block)));
        assert_eq!(others, theirs);
        claim_blocks_for(&mut state, NODE_B, 110);
        assert_eq!(
            super::ungranted_blocks(&state, (NODE_A, NODE_B), NAT_ADDRESS).next(),
            None
        );
    }
}

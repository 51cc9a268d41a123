//! Invariant: no port block is granted to two nodes in one cluster generation.
//!
//! A stale claim grants nothing. A grant lasts unless its generation is abandoned or the node is removed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use raft::MemberKind;
use raft::test_support::{AppliedContent, LogLocation};
use raft_state::{ClusterMembers, ControlCommand, ControlOutcome, PortBlocks, VersionedEncoding};
use types::NodeId;

use super::{AppliedState, FinalMemberState, Invariant, Observation};
use crate::workload::RequestOutcome;

/// The owner of each port block, and the latest log index at which that owner was observed.
type PortBlockOwners = BTreeMap<(IpAddr, u16), (NodeId, u64)>;

/// Checks that each NAT port block has one owner, by tracking applied grants and the replies to claims.
#[derive(Debug, Default)]
pub(super) struct UniquePortBlockOwner {
    /// The owners of the NAT port blocks, per cluster generation in its wire encoding.
    owners: BTreeMap<u64, PortBlockOwners>,
    /// Nodes that were removed from the cluster, and whose NAT port blocks are therefore released.
    removed_nodes: BTreeSet<NodeId>,
    last_applied: BTreeMap<NodeId, (LogLocation, PortBlocks)>,
    granted_to: BTreeMap<(IpAddr, u16), NodeId>,
}

impl UniquePortBlockOwner {
    /// Records that `node` owns the block `key` at a log position. Fails if the block's previous owner has not been
    /// removed from `members`.
    fn record_owner(
        &mut self,
        position: LogLocation,
        key: (IpAddr, u16),
        node: NodeId,
        members: &ClusterMembers,
    ) -> Result<(), String> {
        let owners = self.owners.entry(position.generation).or_default();
        let (owner, seen_at) = owners.entry(key).or_insert((node, position.index));
        // A lagging member still has the earlier owner.
        if position.index < *seen_at {
            return Ok(());
        }
        if *owner == node || members.removal_record(*owner).is_some() {
            (*owner, *seen_at) = (node, position.index);
            return Ok(());
        }
        let (address, block) = key;
        Err(format!(
            "block {block} of {address} belongs to node {owner} and to node {node}"
        ))
    }

    /// Records a reply that grants the NAT port `blocks` to `node`. Fails if the grant conflicts with the owners in
    /// every cluster generation or, with only one generation, with an earlier grant.
    fn check_and_record_block_grant(
        &mut self,
        node: NodeId,
        address: IpAddr,
        blocks: &[u16],
    ) -> Result<(), String> {
        if self.removed_nodes.contains(&node) {
            return Ok(());
        }
        for block in blocks {
            let before = self.granted_to.insert((address, *block), node);
            let other =
                before.filter(|before| *before != node && !self.removed_nodes.contains(before));
            if let Some(other) = other.filter(|_| self.owners.len() <= 1) {
                return Err(format!(
                    "nodes {other} and {node} were both granted block {block} of {address}"
                ));
            }
        }
        let fits = |owners: &PortBlockOwners| {
            let owner = |block: &u16| owners.get(&(address, *block));
            let mut owners = blocks.iter().filter_map(owner);
            owners.all(|(owner, _)| *owner == node || self.removed_nodes.contains(owner))
        };
        if self.owners.is_empty() || self.owners.values().any(fits) {
            return Ok(());
        }
        Err(format!(
            "node {node} was granted blocks {blocks:?} of {address}, which is recorded in no \
             cluster generation"
        ))
    }

    /// Checks that the final state of `node` contains every NAT port block that a reply granted.
    fn check_final_state(&self, node: &FinalMemberState) -> Result<(), String> {
        let owners = node.control_group_state.port_blocks();
        let owner = |(address, block): &(IpAddr, u16)| owners.get(address)?.get(block).copied();
        let mut reported = self.granted_to.iter();
        let lost = reported.find(|(block, reported)| {
            owner(block) != Some(**reported) && !self.removed_nodes.contains(*reported)
        });
        match lost.filter(|_| self.owners.len() <= 1) {
            Some(((address, block), reported)) => Err(format!(
                "node {reported} was granted block {block} of {address}, which node {} does not \
                 know",
                node.id
            )),
            None => Ok(()),
        }
    }

    /// Checks that a port block claim in `content` added no more blocks than it requested, comparing `after` with the
    /// previous state of `member`.
    fn check_claim_size_not_exceeded(
        &self,
        member: NodeId,
        position: LogLocation,
        content: &AppliedContent,
        after: &PortBlocks,
    ) -> Result<(), String> {
        let AppliedContent::Command(bytes) = content else {
            return Ok(());
        };
        let Ok(ControlCommand::ClaimPortBlocks {
            node,
            address,
            known_block_count,
            count,
        }) = ControlCommand::decode(bytes)
        else {
            return Ok(());
        };
        let Some((_, before)) = self.last_applied.get(&member).filter(|(known, _)| {
            (known.generation, known.index + 1) == (position.generation, position.index)
        }) else {
            return Ok(());
        };
        let count_of = |blocks: &PortBlocks| {
            let blocks = blocks.get(&address).into_iter();
            let owners = blocks.flat_map(|blocks| blocks.values());
            owners.filter(|owner| **owner == node).count()
        };
        let (had, has) = (count_of(before), count_of(after));
        let fair = if had == usize::from(known_block_count) {
            had + usize::from(count)
        } else {
            had
        };
        if has > fair {
            return Err(format!(
                "a claim of node {node} that knew of {known_block_count} blocks made {has} of {had}"
            ));
        }
        Ok(())
    }
}

impl Invariant for UniquePortBlockOwner {
    fn name(&self) -> &'static str {
        "no_port_twice"
    }

    fn observe(&mut self, observation: &Observation<'_>) -> Result<(), String> {
        match observation {
            Observation::Applied {
                member,
                kind: MemberKind::Node,
                position,
                content,
                state: AppliedState::Control(state),
                ..
            } => {
                let after = state.port_blocks();
                let members = state.members();
                // Include nodes without any reply yet: a stalled node may receive its first reply after its removal.
                let known = self.granted_to.values().chain(self.last_applied.keys());
                let removed = known.filter(|node| members.removal_record(**node).is_some());
                self.removed_nodes.extend(removed);
                self.check_claim_size_not_exceeded(*member, *position, content, after)?;
                if let Some((known, before)) = self.last_applied.get_mut(member)
                    && known.generation == position.generation
                    && before == after
                {
                    *known = *position;
                    return Ok(());
                }
                for (address, blocks) in after {
                    for (block, node) in blocks.iter() {
                        self.record_owner(*position, (*address, *block), *node, members)?;
                    }
                }
                self.last_applied
                    .insert(*member, (*position, after.clone()));
                Ok(())
            }
            Observation::Replied {
                request,
                outcome: RequestOutcome::Committed(ControlOutcome::PortBlocks { address, blocks }),
                ..
            } => self.check_and_record_block_grant(request.node, *address, blocks),
            Observation::Applied { .. }
            | Observation::Requested(_)
            | Observation::Replied { .. }
            | Observation::MessageSent { .. }
            | Observation::DiskRestored(_)
            | Observation::Stopped { .. } => Ok(()),
            Observation::Ended(end) => end
                .nodes()
                .try_for_each(|node| self.check_final_state(node)),
        }
    }
}

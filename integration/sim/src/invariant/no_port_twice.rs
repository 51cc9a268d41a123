//! Invariant: no port block is granted to two nodes in one lineage.
//!
//! A stale claim grants nothing. A grant lasts unless its lineage is abandoned or the node is
//! removed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use raft::MemberKind;
use raft::seam::{Content, Place};
use raft_state::{ControlCommand, ControlOutcome, Members, PortBlocks, Versioned};
use types::NodeId;

use super::{Applied, Final, Invariant, Observation};
use crate::workload::RequestOutcome;

/// Of each block its owner, and the latest index at which it was seen so.
type Owners = BTreeMap<(IpAddr, u16), (NodeId, u64)>;

/// Who was ever seen to own which block, and what each member had before.
#[derive(Debug, Default)]
pub(super) struct NoPortTwice {
    /// By lineage of the control group, as it travels with messages.
    owners: BTreeMap<u64, Owners>,
    /// Whose blocks are given back.
    removed: BTreeSet<NodeId>,
    before: BTreeMap<NodeId, (Place, PortBlocks)>,
    told: BTreeMap<(IpAddr, u16), NodeId>,
}

impl NoPortTwice {
    /// `node` has that block at `place`, by a member that knows of these `members`.
    fn owns(
        &mut self,
        place: Place,
        key: (IpAddr, u16),
        node: NodeId,
        members: &Members,
    ) -> Result<(), String> {
        let owners = self.owners.entry(place.generation).or_default();
        let (owner, seen_at) = owners.entry(key).or_insert((node, place.index));
        // Whoever lags still has what was so before.
        if place.index < *seen_at {
            return Ok(());
        }
        if *owner == node || members.removal(*owner).is_some() {
            (*owner, *seen_at) = (node, place.index);
            return Ok(());
        }
        let (address, block) = key;
        Err(format!(
            "block {block} of {address} belongs to node {owner} and to node {node}"
        ))
    }

    /// A node was told that it has these blocks: in some lineage nothing speaks against it. Where there
    /// is only one, they are the node's from then on.
    fn told(&mut self, node: NodeId, address: IpAddr, blocks: &[u16]) -> Result<(), String> {
        if self.removed.contains(&node) {
            return Ok(());
        }
        for block in blocks {
            let before = self.told.insert((address, *block), node);
            let other = before.filter(|before| *before != node && !self.removed.contains(before));
            if let Some(other) = other.filter(|_| self.owners.len() <= 1) {
                return Err(format!(
                    "nodes {other} and {node} were both granted block {block} of {address}"
                ));
            }
        }
        let fits = |owners: &Owners| {
            let owner = |block: &u16| owners.get(&(address, *block));
            let mut owners = blocks.iter().filter_map(owner);
            owners.all(|(owner, _)| *owner == node || self.removed.contains(owner))
        };
        if self.owners.is_empty() || self.owners.values().any(fits) {
            return Ok(());
        }
        Err(format!(
            "node {node} was granted blocks {blocks:?} of {address}, which is recorded in no \
             lineage"
        ))
    }

    /// Nobody forgets what somebody was told.
    fn ended(&self, node: &Final) -> Result<(), String> {
        let owners = node.control.port_blocks();
        let owner = |(address, block): &(IpAddr, u16)| owners.get(address)?.get(block).copied();
        let mut told = self.told.iter();
        let lost = told
            .find(|(block, told)| owner(block) != Some(**told) && !self.removed.contains(*told));
        match lost.filter(|_| self.owners.len() <= 1) {
            Some(((address, block), told)) => Err(format!(
                "node {told} was granted block {block} of {address}, which node {} does not \
                 know",
                node.id
            )),
            None => Ok(()),
        }
    }

    /// `content` has made `after` of what `member` had at the place before.
    fn granted(
        &self,
        member: NodeId,
        place: Place,
        content: &Content,
        after: &PortBlocks,
    ) -> Result<(), String> {
        let Content::Command(bytes) = content else {
            return Ok(());
        };
        let Ok(ControlCommand::ClaimPortBlocks {
            node,
            address,
            held,
            count,
        }) = ControlCommand::decode(bytes)
        else {
            return Ok(());
        };
        let Some((_, before)) = self.before.get(&member).filter(|(known, _)| {
            (known.generation, known.index + 1) == (place.generation, place.index)
        }) else {
            return Ok(());
        };
        let count_of = |blocks: &PortBlocks| {
            let blocks = blocks.get(&address).into_iter();
            let owners = blocks.flat_map(|blocks| blocks.values());
            owners.filter(|owner| **owner == node).count()
        };
        let (had, has) = (count_of(before), count_of(after));
        let fair = if had == usize::from(held) {
            had + usize::from(count)
        } else {
            had
        };
        if has > fair {
            return Err(format!(
                "a claim of node {node} that knew of {held} blocks made {has} of {had}"
            ));
        }
        Ok(())
    }
}

impl Invariant for NoPortTwice {
    fn name(&self) -> &'static str {
        "no_port_twice"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Result<(), String> {
        match observation {
            Observation::Applied {
                member,
                kind: MemberKind::Node,
                place,
                content,
                state: Applied::Control(state),
                ..
            } => {
                let after = state.port_blocks();
                let members = state.members();
                // Also who was told nothing yet: a node that stood still hears its first answer after its removal.
                let known = self.told.values().chain(self.before.keys());
                let removed = known.filter(|node| members.removal(**node).is_some());
                self.removed.extend(removed);
                self.granted(*member, *place, content, after)?;
                if let Some((known, before)) = self.before.get_mut(member)
                    && known.generation == place.generation
                    && before == after
                {
                    *known = *place;
                    return Ok(());
                }
                for (address, blocks) in after {
                    for (block, node) in blocks.iter() {
                        self.owns(*place, (*address, *block), *node, members)?;
                    }
                }
                self.before.insert(*member, (*place, after.clone()));
                Ok(())
            }
            Observation::Told {
                request,
                told: RequestOutcome::Outcome(ControlOutcome::PortBlocks { address, blocks }),
                ..
            } => self.told(request.node, *address, blocks),
            Observation::Applied { .. }
            | Observation::Asked(_)
            | Observation::Told { .. }
            | Observation::Carried { .. }
            | Observation::Aged(_)
            | Observation::Stopped { .. } => Ok(()),
            Observation::Ended(end) => end.nodes().try_for_each(|node| self.ended(node)),
        }
    }
}

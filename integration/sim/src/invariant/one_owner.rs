//! Invariant: a redundancy group has one owner per epoch, and epochs only increase.
//!
//! Dual-active resolution relies on this: the higher epoch wins. The check uses committed entries and does not reuse
//! the state machine's rule.
//!
//! - No member or cluster generation records two owners for one epoch, or an owner that did not claim it.
//! - Within a cluster generation, neither a command nor a snapshot removes a role or changes it without raising the
//!   epoch. A member that joins another generation adopts its roles; the HA heartbeats then raise the epoch.
//! - A committed claim takes effect only if its epoch exceeds all earlier ones.
//! - Replies match that history. A granted epoch has no other owner, and no node ends with a lower one unless a
//!   generation was abandoned. A rejected claim lost to an equal or higher epoch.

use std::collections::{BTreeMap, BTreeSet};

use raft::MemberKind;
use raft::test_support::{AppliedContent, LogLocation};
use raft_state::{ActiveRole, ControlCommand, ControlOutcome, ControlState, VersionedEncoding};
use types::{Epoch, Name, NodeId};

use super::{AppliedState, FinalClusterState, Invariant, Observation};
use crate::workload::{Request, RequestOutcome};

/// The active node and epoch of each redundancy group.
type ActiveRoleByGroup = BTreeMap<Name, ActiveRole>;

/// Checks that each epoch has one owner and that epochs only increase. Holds all committed owners and each member's
/// latest roles.
#[derive(Debug, Default)]
pub(super) struct OneOwnerPerEpoch {
    owners: BTreeMap<(Name, Epoch), NodeId>,
    /// The highest epoch of each redundancy group that appeared in a reply.
    highest_replied_epoch: BTreeMap<Name, Epoch>,
    cluster_generations: BTreeSet<u64>,
    last_applied: BTreeMap<NodeId, (LogLocation, ActiveRoleByGroup)>,
}

impl OneOwnerPerEpoch {
    fn record_owner(&mut self, group: &Name, role: ActiveRole) -> Result<(), String> {
        let ActiveRole { node, epoch } = role;
        let owner = *self.owners.entry((group.clone(), epoch)).or_insert(node);
        if owner == node && epoch.owner() == Some(node) {
            return Ok(());
        }
        Err(format!(
            "{group} under epoch {epoch} belongs to node {owner} and to node {node}"
        ))
    }

    /// Checks the redundancy group owners and epochs in the state of `member` after it applied `content`.
    fn check_applied(
        &mut self,
        member: NodeId,
        position: LogLocation,
        content: &AppliedContent,
        state: &ControlState,
    ) -> Result<(), String> {
        let after = state.roles();
        self.cluster_generations.insert(position.generation);
        if let Some((known, before)) = self.last_applied.get(&member)
            && known.generation == position.generation
            && known.index < position.index
        {
            check_epochs_increase(before, after)
                .map_err(|what| format!("node {member}: {what}"))?;
            if known.index + 1 == position.index {
                check_role_transition(before, content, after)
                    .map_err(|what| format!("node {member}: {what}"))?;
            }
        }
        for (group, role) in after {
            self.record_owner(group, *role)?;
        }
        self.last_applied.insert(member, (position, after.clone()));
        Ok(())
    }

    /// Checks the reply to a `TakeRole` request and records the owner that it names. The entry may never be observed as
    /// applied, because the committing member may crash.
    fn check_reply(&mut self, request: &Request, outcome: &ControlOutcome) -> Result<(), String> {
        let ControlCommand::TakeRole { group, node, epoch } = &request.command else {
            return Ok(());
        };
        let (node, epoch) = (*node, *epoch);
        let role = if let ControlOutcome::RoleRefused { current } = outcome
            && current.epoch >= epoch
        {
            *current
        } else if *outcome == ControlOutcome::RoleTaken {
            ActiveRole { node, epoch }
        } else {
            return Err(format!(
                "node {node} claimed {group} under epoch {epoch} and was told '{outcome}'"
            ));
        };
        self.record_owner(group, role)?;
        let highest = self
            .highest_replied_epoch
            .entry(group.clone())
            .or_insert(role.epoch);
        *highest = (*highest).max(role.epoch);
        Ok(())
    }

    /// Checks that no node ends with a lower epoch than any reply contained.
    fn check_final_state(&self, end: &FinalClusterState) -> Result<(), String> {
        if self.cluster_generations.len() > 1 {
            return Ok(());
        }
        for (group, replied) in &self.highest_replied_epoch {
            let nodes = end.members.iter();
            for node in nodes.filter(|member| member.kind == MemberKind::Node) {
                let has = node
                    .control_group_state
                    .roles()
                    .get(group)
                    .map(|role| role.epoch);
                if has < Some(*replied) {
                    return Err(format!(
                        "epoch {replied} of {group} was granted, but node {} ends with {has:?}",
                        node.id
                    ));
                }
            }
        }
        Ok(())
    }
}

/// Checks that no redundancy group loses its recorded owner, and that every change of owner raises the epoch.
fn check_epochs_increase(
    before: &ActiveRoleByGroup,
    after: &ActiveRoleByGroup,
) -> Result<(), String> {
    for (group, had) in before {
        let has = after.get(group);
        if has.is_none_or(|has| has != had && has.epoch <= had.epoch) {
            return Err(format!("{group} went from {had:?} to {has:?}"));
        }
    }
    Ok(())
}

/// Checks that a log entry changed the redundancy groups' owners only if it is a `TakeRole` with a higher epoch, and
/// then exactly as requested.
fn check_role_transition(
    before: &ActiveRoleByGroup,
    content: &AppliedContent,
    after: &ActiveRoleByGroup,
) -> Result<(), String> {
    let bytes = match content {
        AppliedContent::Command(bytes) => bytes,
        AppliedContent::RaftInternal => &Vec::new(),
        AppliedContent::Snapshot => return Ok(()),
    };
    let mut expected = before.clone();
    if let Ok(ControlCommand::TakeRole { group, node, epoch }) = ControlCommand::decode(bytes)
        && before.get(&group).is_none_or(|had| had.epoch < epoch)
    {
        expected.insert(group, ActiveRole { node, epoch });
    }
    if *after == expected {
        return Ok(());
    }
    Err(format!("roles are {after:?} instead of {expected:?}"))
}

impl Invariant for OneOwnerPerEpoch {
    fn name(&self) -> &'static str {
        "one_owner"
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
            } => self.check_applied(*member, *position, content, state),
            Observation::Replied {
                request,
                outcome: RequestOutcome::Committed(outcome),
                ..
            } => self.check_reply(request, outcome),
            Observation::Applied { .. }
            | Observation::Requested(_)
            | Observation::Replied { .. }
            | Observation::MessageSent { .. }
            | Observation::DiskRestored(_)
            | Observation::Stopped { .. } => Ok(()),
            Observation::Ended(end) => self.check_final_state(end),
        }
    }
}

//! Tells a witness about a node that joined while the witness was down.
//!
//! The log has the new member list, but a witness refuses the log from a leader that it does not know.
//! So each node also sends the committed list in its hello replies.

use proto::raft::HelloReply;
use raft_state::{ClusterGeneration, MemberRecord, Members};
use types::{MemberKind, MembershipVersion};

use crate::peers::local::LocalState;
use crate::plan::Member;
use crate::store::{decode, encode};

/// The `members` field of a hello reply to `requester`.
pub(super) fn members_for(local: &LocalState, requester: &Member) -> Vec<u8> {
    let view = local.roster.current();
    if requester.kind != MemberKind::Witness || view.list().is_empty() {
        return Vec::new();
    }
    let MembershipVersion { generation, index } = view.version();
    encode(&(generation, index, view.list().stripped())).unwrap_or_default()
}

/// On a witness in `cluster_generation`, adopts the list in `reply` if it is newer and has an unknown node or address.
pub(super) fn learn_members(
    local: &LocalState,
    cluster_generation: Option<ClusterGeneration>,
    reply: &HelloReply,
) {
    // Log positions of different cluster generations cannot be compared.
    if !local.is_witness()
        || cluster_generation.is_some_and(|own| own.to_wire() != reply.control_lineage)
    {
        return;
    }
    let Ok((generation, index, list)) = decode::<(u64, u64, Members)>(&reply.members) else {
        return;
    };
    let membership_version = MembershipVersion { generation, index };
    let view = local.roster.current();
    let is_unknown = |record: &MemberRecord| {
        view.get(record.id)
            .is_none_or(|known| known.addresses != record.addresses)
    };
    if membership_version > view.version()
        && list.get(local.member.id).is_some()
        && list.iter().any(is_unknown)
    {
        tracing::info!(from = reply.name, %membership_version, "learned a newer member list");
        local.roster.update(&list, membership_version);
    }
}

//! Informs a witness of a node that joined while the witness was down.
//!
//! The log has the new member list, but a witness refuses the log from an unknown leader. So each node also sends the
//! committed list in its hello replies.

use proto::raft::HelloReply;
use raft_state::{ClusterGeneration, ClusterMembers, MemberRecord};
use types::{MemberKind, MembershipVersion};

use crate::peers::local::LocalState;
use crate::plan::Member;
use crate::store::{decode, encode};

/// The encoded member list for a hello reply to `requester`; empty unless that is a witness and a list is committed.
pub(super) fn encode_members_for(local: &LocalState, requester: &Member) -> Vec<u8> {
    let view = local.member_list.current();
    if requester.kind != MemberKind::Witness || view.committed_list().is_empty() {
        return Vec::new();
    }
    let MembershipVersion { generation, index } = view.version();
    let list = view.committed_list().redacted_for_witness();
    encode(&(generation, index, list)).unwrap_or_default()
}

/// On a witness in `cluster_generation`, adopts the member list in the hello `reply` if it is newer and has an unknown
/// node or address.
pub(super) fn adopt_member_list(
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
    let Ok((generation, index, list)) = decode::<(u64, u64, ClusterMembers)>(&reply.members) else {
        return;
    };
    let membership_version = MembershipVersion { generation, index };
    let view = local.member_list.current();
    let is_unknown = |record: &MemberRecord| {
        view.get(record.id)
            .is_none_or(|known| known.addresses != record.addresses)
    };
    if membership_version > view.version()
        && list.get(local.member.id).is_some()
        && list.iter().any(is_unknown)
    {
        tracing::info!(from = reply.name, %membership_version, "learned a newer member list");
        local.member_list.update(&list, membership_version);
    }
}

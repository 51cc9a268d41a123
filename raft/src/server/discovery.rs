//! Tells a witness about a node that joined while the witness was down.
//!
//! The log has the new member list, but a witness refuses the log from a leader that it does not know.
//! So each node also sends the committed list in its hello replies.

use proto::raft::HelloReply;
use raft_state::{ControlLineage, MemberRecord, Members};
use types::{Edition, MemberKind};

use crate::peers::local::Local;
use crate::plan::Member;
use crate::store::{decode, encode};

/// The `members` field of a hello reply to `asker`.
pub(super) fn members_for(local: &Local, asker: &Member) -> Vec<u8> {
    let view = local.roster.now();
    if asker.kind != MemberKind::Witness || view.list().is_empty() {
        return Vec::new();
    }
    let Edition { generation, index } = view.edition();
    encode(&(generation, index, view.list().stripped())).unwrap_or_default()
}

/// On a witness in `lineage`, adopts the list in `answer` if it is newer and has an unknown node or address.
pub(super) fn learn_members(local: &Local, lineage: Option<ControlLineage>, answer: &HelloReply) {
    // Log positions of different lineages cannot be compared.
    if !local.is_witness() || lineage.is_some_and(|own| own.wire() != answer.control_lineage) {
        return;
    }
    let Ok((generation, index, list)) = decode::<(u64, u64, Members)>(&answer.members) else {
        return;
    };
    let (edition, view) = (Edition { generation, index }, local.roster.now());
    let is_unknown = |record: &MemberRecord| {
        view.get(record.id)
            .is_none_or(|known| known.addresses != record.addresses)
    };
    if edition > view.edition() && list.get(local.me.id).is_some() && list.iter().any(is_unknown) {
        tracing::info!(from = answer.name, %edition, "learned a newer member list");
        local.roster.follow(&list, edition);
    }
}

//! The current member list, which comes from `node.toml` until the control group commits one.
//!
//! A member that replays the log sees every past list. It ignores those older than the membership version in
//! `node.toml`, because they would make it reject a leader that joined later.

use std::sync::Arc;

use raft_state::{
    CertificateRecord, CertificateStatus, ClusterMembers, MemberRecord, MembershipState,
};
use runtime::watch;
use types::{Fingerprint, MembershipVersion, NodeId};

use super::removal::RemovalNotice;
use crate::plan::{Member, MemberKind};

/// The current member list, with the certificates that each member may present.
#[derive(Debug)]
pub(crate) struct SharedMemberList {
    /// The members listed in `node.toml`, used until a committed list is known.
    seed_members: Vec<Member>,
    seed_version: MembershipVersion,
    view: watch::Sender<MemberListSnapshot>,
}

/// An immutable snapshot of the member list.
#[derive(Clone, Debug)]
pub struct MemberListSnapshot {
    members: Vec<Member>,
    committed_list: ClusterMembers,
    version: MembershipVersion,
}

impl SharedMemberList {
    /// Creates a roster from `seed_members`, which are sorted by ID and were committed at the membership `version`.
    pub(crate) fn new(seed_members: Vec<Member>, version: MembershipVersion) -> Self {
        Self {
            view: watch::Sender::new(MemberListSnapshot {
                members: seed_members.clone(),
                committed_list: ClusterMembers::default(),
                version,
            }),
            seed_members,
            seed_version: version,
        }
    }

    /// Adopts the `list` committed at `version`, unless that is older than the current one. An unchanged list counts as
    /// an update only in a later cluster generation.
    pub(crate) fn update(&self, list: &ClusterMembers, version: MembershipVersion) {
        self.view.send_if_modified(|now| {
            let is_later = !list.is_empty() && version.generation > now.version.generation;
            let is_known = *list == now.committed_list && !is_later;
            if is_known || version < now.version {
                return false;
            }
            let members = if list.is_empty() {
                self.seed_members.clone()
            } else {
                list.iter().map(member_from_record).collect()
            };
            *now = MemberListSnapshot {
                members,
                committed_list: list.clone(),
                version,
            };
            true
        });
    }

    /// Lowers the membership version to the start of `generation`, so that every list committed there is adopted, even
    /// if its log is shorter than the previous generation's.
    pub(crate) fn reset_version_to_generation_start(&self, generation: u64) {
        let start = MembershipVersion {
            generation,
            index: 0,
        };
        self.view.send_if_modified(|now| {
            let is_ahead = now.version > start;
            if is_ahead {
                now.version = start;
            }
            is_ahead
        });
    }

    /// The membership version from `node.toml`, while the current list still has that version.
    pub(crate) fn initial_version_if_unchanged(&self) -> Option<MembershipVersion> {
        Some(self.seed_version).filter(|seed_version| *seed_version == self.view.get().version)
    }

    pub(crate) fn current(&self) -> Arc<MemberListSnapshot> {
        self.view.get()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<MemberListSnapshot> {
        self.view.subscribe()
    }
}

impl MemberListSnapshot {
    /// All members, including the local one, sorted by ID.
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    pub(crate) const fn version(&self) -> MembershipVersion {
        self.version
    }

    /// The committed list; empty while only `node.toml` names the members.
    pub(crate) const fn committed_list(&self) -> &ClusterMembers {
        &self.committed_list
    }

    /// The members that are nodes, not witnesses.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Member> {
        let members = self.members.iter();
        members.filter(|member| member.kind == MemberKind::Node)
    }

    /// The member with the ID `node`.
    pub fn get(&self, node: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.id == node)
    }

    /// The kind of the member `node`. An unknown ID counts as a witness, which has the fewest rights.
    pub(crate) fn kind_of(&self, node: NodeId) -> MemberKind {
        self.get(node).map_or(MemberKind::Witness, |it| it.kind)
    }

    /// The member that may bootstrap the control group: the node with the lowest ID.
    pub(crate) fn bootstrap_node(&self) -> Option<NodeId> {
        self.nodes().next().map(|lowest| lowest.id)
    }

    /// Whether `node` may join the Raft groups: it is listed and is not being removed.
    pub(crate) fn may_join(&self, node: NodeId) -> bool {
        if self.committed_list.is_empty() {
            return self.get(node).is_some();
        }
        let record = self.committed_list.get(node);
        record.is_some_and(|record| record.membership_state == MembershipState::Member)
    }

    /// Whether `certificate` is accepted for any member. Always `true` until a member list is committed.
    pub(crate) fn accepts_certificate(&self, certificate: CertificateRecord) -> bool {
        let may_present = |record: &MemberRecord| {
            let status = self.certificate_status(record.id, certificate);
            status == CertificateStatus::Known
        };
        self.committed_list.is_empty() || self.committed_list.iter().any(may_present)
    }

    /// How and when `node` was removed or replaced, if `certificate` belonged to that removed member.
    pub(crate) fn removal_notice_for(
        &self,
        node: NodeId,
        certificate: Fingerprint,
    ) -> Option<RemovalNotice> {
        let list = &self.committed_list;
        Some(list.removal_for_certificate(node, certificate)?.into())
    }

    /// Looks up the `certificate` of `node` in the committed list. An unlisted certificate counts as known if it may
    /// come from a renewal that this member has not applied yet.
    pub(crate) fn certificate_status(
        &self,
        node: NodeId,
        certificate: CertificateRecord,
    ) -> CertificateStatus {
        let list = &self.committed_list;
        let status = list.certificate_status(node, certificate.fingerprint);
        let is_unlisted = status == CertificateStatus::UnlistedCertificate;
        if is_unlisted && list.may_be_unrecorded_cert_renewal(node, certificate) {
            CertificateStatus::Known
        } else {
            status
        }
    }
}

pub(crate) fn member_from_record(record: &MemberRecord) -> Member {
    Member {
        id: record.id,
        name: record.name.clone(),
        kind: record.kind,
        addresses: record.addresses.clone(),
    }
}

#[cfg(test)]
mod tests {
    use raft_state::{CertificateUpdate, ControlCommand, ControlState, MembersCommand};

    use super::*;
    use crate::plan::MemberKind;

    fn member_record(id: u8) -> MemberRecord {
        MemberRecord {
            id: NodeId(id),
            name: format!("node-{id}").into(),
            kind: MemberKind::Node,
            addresses: Vec::new(),
            certificates: Vec::new(),
            software: String::new(),
            joined_unix_s: 0,
            membership_state: MembershipState::Member,
        }
    }

    fn member_list(ids: &[u8]) -> ClusterMembers {
        let mut state = ControlState::default();
        for id in ids {
            state.apply(&ControlCommand::Members(MembersCommand::SetMember {
                record: member_record(*id),
                certificate_update: CertificateUpdate::Add,
                now_unix_s: 0,
            }));
        }
        state.members().clone()
    }

    const fn membership_version(generation: u64, index: u64) -> MembershipVersion {
        MembershipVersion { generation, index }
    }

    #[test]
    fn member_list_with_an_older_version_is_ignored() {
        let seeds = [member_record(1), member_record(2)]
            .iter()
            .map(member_from_record)
            .collect();
        let roster = SharedMemberList::new(seeds, membership_version(1, 40));
        let known = || {
            let view = roster.current();
            let ids = view.members().iter().map(|member| member.id.0);
            (ids.collect::<Vec<_>>(), view.version())
        };
        roster.update(&member_list(&[1]), membership_version(1, 39));
        assert_eq!(known(), (vec![1, 2], membership_version(1, 40)));

        roster.update(&member_list(&[1, 2]), membership_version(1, 40));
        roster.update(&member_list(&[1, 2, 3]), membership_version(1, 50));
        assert_eq!(known(), (vec![1, 2, 3], membership_version(1, 50)));

        // A node that forced quorum continues from its own log index, which may be lower.
        roster.update(&member_list(&[1]), membership_version(2, 45));
        assert_eq!(known(), (vec![1], membership_version(2, 45)));
    }

    #[test]
    fn member_list_with_a_lower_index_is_adopted_after_switching_cluster_generation() {
        let seeds = [member_record(1)].iter().map(member_from_record).collect();
        let roster = SharedMemberList::new(seeds, membership_version(2, 40));
        roster.reset_version_to_generation_start(2);
        roster.update(&member_list(&[1, 2]), membership_version(2, 9));
        assert_eq!(roster.current().version(), membership_version(2, 9));
        assert_eq!(roster.current().members().len(), 2);
        roster.update(&member_list(&[1]), membership_version(2, 8));
        assert_eq!(roster.current().members().len(), 2, "it is old there");
        roster.reset_version_to_generation_start(3);
        assert_eq!(
            roster.current().version(),
            membership_version(2, 9),
            "it is behind"
        );
    }

    #[test]
    fn empty_member_list_never_counts_as_committed() {
        let roster = SharedMemberList::new(
            vec![member_from_record(&member_record(1))],
            MembershipVersion::default(),
        );
        roster.update(&ClusterMembers::default(), membership_version(2, 45));
        assert!(!roster.current().version().is_committed());
    }

    #[test]
    fn watchers_are_notified_of_new_member_lists_but_not_of_older_ones() {
        let seeds = [member_record(1)].iter().map(member_from_record).collect();
        let roster = SharedMemberList::new(seeds, membership_version(1, 40));
        let mut watched = roster.watch();
        let mut update = || {
            let has_changed = watched.has_changed().unwrap();
            let ids = watched.get_and_mark_seen();
            let ids = ids.members().iter().map(|member| member.id.0);
            has_changed.then(|| ids.collect::<Vec<_>>())
        };
        assert_eq!(update(), None);
        roster.update(&member_list(&[1, 2]), membership_version(1, 41));
        assert_eq!(update(), Some(vec![1, 2]));
        roster.update(&member_list(&[1, 2]), membership_version(1, 42));
        roster.update(&member_list(&[1]), membership_version(1, 39));
        assert_eq!(update(), None);
        // The same list in a later generation is an update, so that a forced quorum is recorded outside the store.
        roster.update(&member_list(&[1, 2]), membership_version(2, 42));
        assert_eq!(update(), Some(vec![1, 2]));
        assert_eq!(roster.current().version(), membership_version(2, 42));
        // A member that rejoins under its old name gets a new node ID.
        roster.update(&member_list(&[1]), membership_version(2, 43));
        roster.update(&member_list(&[1, 3]), membership_version(2, 44));
        assert_eq!(update(), Some(vec![1, 3]));
    }
}

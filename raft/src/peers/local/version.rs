//! Which members this one talks to at the committed cluster version, and the migration of an older log.
//!
//! A log below the oldest supported version is replayed as it is, and the first proposal then raises the version. That
//! needs a quorum, so a node that starts alone forwards with its stored configuration and migrates later.

use std::sync::atomic::Ordering;

use raft_state::ControlState;
use types::{ClusterVersion, NodeId};

use super::LocalState;
use crate::protocol::version::{ProtocolTooOld, check_protocol_version};

impl LocalState {
    pub(crate) fn record_cluster_version(&self, state: &ControlState) {
        let version = state
            .cluster_version()
            .min(ClusterVersion::NEWEST_SUPPORTED);
        self.cluster_version.store(version.0, Ordering::Relaxed);
        // A new cluster is also below that version, until its first entries are applied.
        if version < ClusterVersion::OLDEST_SUPPORTED && state.config().is_some() {
            self.has_old_log.store(true, Ordering::Relaxed);
        }
    }

    fn cluster_version(&self) -> ClusterVersion {
        ClusterVersion(self.cluster_version.load(Ordering::Relaxed))
    }

    /// Refuses a member whose build does not support the cluster version, or shares no version with this build.
    pub(crate) fn check_protocol(&self, protocol: u32) -> Result<(), ProtocolTooOld> {
        let required = self.cluster_version().max(ClusterVersion::OLDEST_SUPPORTED);
        check_protocol_version(protocol, required)
    }

    /// Whether the oldest supported version must be committed before any other command.
    pub(crate) fn needs_migration(&self) -> bool {
        self.has_old_log.load(Ordering::Relaxed)
            && self.cluster_version() < ClusterVersion::OLDEST_SUPPORTED
    }

    /// Whether `node` may get Raft requests. A member of an old cluster may still run a build that accepts any newer
    /// sender, and would vote for a migration that it cannot read. So it must first pass the version check of a hello.
    pub(crate) fn may_send_raft_requests_to(&self, node: NodeId) -> bool {
        !self.has_old_log.load(Ordering::Relaxed) || self.peer_status.lock().contains_key(&node)
    }
}

#[cfg(test)]
mod tests {
    use proto::raft::HelloReply;
    use raft_state::ControlCommand;
    use types::Revision;

    use super::*;
    use crate::peers::local::tests::pair_with_witness;

    #[test]
    fn old_log_is_migrated_only_with_members_that_passed_the_version_check() {
        let (local, [b, witness]) = (pair_with_witness(NodeId(1)), [NodeId(2), NodeId(3)]);
        let mut state = ControlState::default();
        local.record_cluster_version(&state);
        assert!(!local.needs_migration() && local.may_send_raft_requests_to(b));

        state.apply(&ControlCommand::SetConfig {
            base: Revision(0),
            text: "config".to_owned(),
            author: "admin".to_owned(),
            at_unix_ms: 1,
        });
        local.record_cluster_version(&state);
        assert!(local.needs_migration() && !local.may_send_raft_requests_to(witness));
        assert!(local.check_protocol(16).is_err() && local.check_protocol(17).is_ok());

        local.record_peer_status(witness, &HelloReply::default());
        state.apply(&ControlCommand::RaiseClusterVersion(ClusterVersion::V17));
        local.record_cluster_version(&state);
        assert!(!local.needs_migration());
        assert!(local.may_send_raft_requests_to(witness) && !local.may_send_raft_requests_to(b));
    }
}

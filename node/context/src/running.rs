//! The configuration that the node runs, and when a committed one replaces it.

use std::sync::Arc;

use plan::Operational;
use plan::firewall::FetchedAddresses;
use raft_state::{ClusterGeneration, ConfigRecord, ControlState};
use types::Revision;

/// A committed and validated configuration.
#[derive(Clone, Debug)]
pub struct RunningConfig {
    pub revision: Revision,
    /// The committed configuration text, with its author and time.
    pub commit_record: Arc<ConfigRecord>,
    /// The cluster generation of the last forced quorum before this commit; `None` if there was none. Revisions are
    /// comparable only within one such generation, because two nodes that both force a quorum continue from the same
    /// number.
    pub last_forced_quorum_generation: Option<ClusterGeneration>,
    /// The revision that this node has rolled back locally for lack of confirmation, until the cluster commits the
    /// rollback.
    pub locally_rolled_back_revision: Option<Revision>,
    pub leases: config::valid::UplinkLeases,
    /// The addresses from the host names and URLs of address-sets.
    pub fetched_addresses: Arc<FetchedAddresses>,
    /// The validated configuration, and this router with `leases`.
    pub valid: Arc<Operational>,
}

impl RunningConfig {
    /// Whether `state` holds a configuration that should replace the running one.
    ///
    /// Once this node has caught up with the Raft log, any different configuration replaces it, because this node may
    /// have committed an equal or higher revision while isolated. Before that, `state` may be old, so only a higher
    /// revision of the same cluster generation does.
    pub fn is_replaced_by(&self, state: &ControlState, has_caught_up: bool) -> bool {
        let Some(record) = state.config() else {
            return false;
        };
        if has_caught_up {
            *record != *self.commit_record
        } else {
            self.descends_from_same_forced_quorum(state) && record.revision > self.revision
        }
    }

    /// Whether the running configuration must change because the newest commit in `state` was not confirmed in time.
    pub fn must_revert_unconfirmed_commit(
        &self,
        state: &ControlState,
        has_caught_up: bool,
    ) -> bool {
        // The running text lacks the credentials that the unconfirmed commit has revoked.
        let stamp = |it: &ConfigRecord| (it.revision, it.at_unix_ms);
        let is_done = self.locally_rolled_back_revision.is_some()
            && previous_config(state).map(stamp) == Some(stamp(&self.commit_record));
        !is_done
            && (state.config() == Some(&*self.commit_record)
                || self.is_replaced_by(state, has_caught_up))
    }

    /// Whether the running configuration is `revision` or a later entry in the history of `state`.
    pub fn has_reached_revision(&self, revision: Revision, state: &ControlState) -> bool {
        self.revision >= revision
            && state.history().get(self.revision) == Some(&*self.commit_record)
    }

    pub fn descends_from_same_forced_quorum(&self, state: &ControlState) -> bool {
        last_forced_quorum_generation(state) == self.last_forced_quorum_generation
    }
}

/// The cluster generation (lifetime of the control Raft group) that the last forced quorum began, if there was one.
pub fn last_forced_quorum_generation(state: &ControlState) -> Option<ClusterGeneration> {
    let forced_quorums = state.forced_quorums().iter();
    forced_quorums.map(|it| it.cluster_generation).max()
}

/// The configuration that a rollback of the newest commit returns to.
pub fn previous_config(state: &ControlState) -> Option<&ConfigRecord> {
    let revision = Revision(state.revision().0.checked_sub(1)?);
    state.history().get(revision)
}

//! Tracks whether this member's store or incarnation is outdated, after a restore or in a cloned machine.

use std::time::Duration;

use raft_state::Incarnation;
use types::NodeId;

use super::LocalState;
use crate::error::StoreError;
use crate::group::{ControlGroup, MemberId};
use crate::store::{KvStore, StoreContent};

/// Which part of this member, its store or its incarnation, is older than the other members' record of it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum OutdatedStoreOrIncarnation {
    /// The store was restored from a backup: a later incarnation has run since.
    Store,
    /// The number of the running incarnation (process run) is too low: a clone of this machine has a higher one, or no
    /// member was reachable when the number was chosen.
    Incarnation,
}

impl LocalState {
    /// Adjusts the Raft vote that was read from the store before this incarnation starts; see
    /// [`StoreContent::raise_term_if_sole_voter_or_isolated`].
    pub(crate) fn adjust_stored_vote_at_startup(
        &self,
        recovered: &mut StoreContent<ControlGroup>,
        store: &mut impl KvStore,
    ) -> Result<(), StoreError> {
        let local_id = MemberId {
            node: self.member.id,
            incarnation: self.incarnation,
        };
        recovered.raise_term_if_sole_voter_or_isolated(
            store,
            local_id,
            self.store_unverified_at_startup && !self.is_witness(),
        )
    }

    /// Whether the local store has no record of `last_active`, an incarnation of this member that voted or published
    /// sessions. The store then lacks that incarnation's votes and acknowledgements.
    pub(crate) fn store_predates_incarnation(&self, last_active: Incarnation) -> bool {
        let suspected = self.suspected_store_rollback;
        let is_hidden = suspected.is_some_and(|range| range.contains(last_active));
        let is_later = last_active
            > self
                .last_incarnation_using_store
                .unwrap_or(self.incarnation);
        last_active != self.incarnation && (is_later || is_hidden)
    }

    /// Whether the store has yet to be checked for a restore from backup. A new store, or a cluster of two members,
    /// needs no check.
    pub(crate) fn needs_store_rollback_check(&self) -> bool {
        self.last_incarnation_using_store.is_some()
            && self.member_list.current().members().len() > 2
            && !*self.rollback_checked.get()
    }

    /// Records that `incarnation` of `node` has voted or published sessions, and returns the newest such incarnation.
    /// The record lasts across generations, so that a store from before that incarnation is still detected.
    pub(crate) fn record_active_incarnation(
        &self,
        node: NodeId,
        incarnation: Option<Incarnation>,
    ) -> Option<Incarnation> {
        let mut last_active = self.last_active_incarnations.lock();
        let newest = incarnation.max(last_active.get(&node).copied())?;
        last_active.insert(node, newest);
        Some(newest)
    }

    /// Marks the rollback check as complete: another node has replied about this member's incarnations, or an operator
    /// has forced quorum.
    pub(crate) fn complete_store_rollback_check(&self) {
        self.rollback_checked.send(true);
    }

    /// Waits until the rollback check is complete. Cancel safe.
    pub(crate) async fn wait_for_store_rollback_check(&self) {
        let mut checked = self.rollback_checked.subscribe();
        // The wait cannot fail, because `self` owns the sender.
        let _checked = checked.wait_for(|checked| *checked).await;
    }

    /// Waits up to `timeout` for the rollback check. Returns whether the store and the incarnation are confirmed as
    /// current. Cancel safe.
    pub(crate) async fn wait_until_confirmed_up_to_date(&self, timeout: Duration) -> bool {
        let check = self.wait_for_store_rollback_check();
        let checked = !self.needs_store_rollback_check()
            || tokio::time::timeout(timeout, check).await.is_ok();
        checked && self.outdated.get().is_none()
    }

    /// Records that the store or the running incarnation is outdated.
    pub(crate) fn mark_outdated(&self, what: OutdatedStoreOrIncarnation) {
        self.outdated.send(Some(what));
    }

    /// Waits until the store or the running incarnation is marked as outdated, and returns which. Cancel safe.
    pub(crate) async fn wait_until_outdated(&self) -> OutdatedStoreOrIncarnation {
        let mut mark = self.outdated.subscribe();
        let known = mark.wait_for(Option::is_some).await;
        let known = known.ok().and_then(|mark| *mark);
        known.unwrap_or(OutdatedStoreOrIncarnation::Incarnation)
    }

    /// Waits until the store is not marked as outdated. Cancel safe.
    pub(crate) async fn wait_until_store_is_current(&self) {
        let mut mark = self.outdated.subscribe();
        // The wait cannot fail, because `self` owns the sender.
        let _current = mark
            .wait_for(|mark| *mark != Some(OutdatedStoreOrIncarnation::Store))
            .await;
    }

    /// Clears the outdated mark of the store, after its content has been replaced.
    pub(crate) fn clear_store_outdated_flag(&self) {
        self.outdated.send_if_modified(|mark| {
            let was_outdated = *mark == Some(OutdatedStoreOrIncarnation::Store);
            *mark = mark.filter(|_| !was_outdated);
            was_outdated
        });
    }
}

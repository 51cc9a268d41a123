//! Tracks whether this member's store or incarnation is outdated, after a restore or in a cloned
//! machine.

use std::time::Duration;

use raft_state::Incarnation;
use types::NodeId;

use super::Local;
use crate::error::StoreError;
use crate::group::{ControlGroup, MemberId};
use crate::store::{KvStore, Recovered};

/// What is older than the other members' record of it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Outdated {
    /// The member that the store belongs to.
    Store,
    /// This life: it has a double, or nobody told it which number comes next.
    Life,
}

impl Local {
    /// Prepares the stored vote for this incarnation; see [`Recovered::begin`].
    pub(crate) fn prepare_vote(
        &self,
        recovered: &mut Recovered<ControlGroup>,
        store: &mut impl KvStore,
    ) -> Result<(), StoreError> {
        let me = MemberId {
            node: self.me.id,
            incarnation: self.incarnation,
        };
        recovered.begin(store, me, self.silence && !self.is_witness())
    }

    /// Whether `in_force`, a life of this member's number that has voted or told of sessions, is unknown to this
    /// disk: then what was promised in it is forgotten here.
    pub(crate) fn has_not_seen(&self, in_force: Incarnation) -> bool {
        let is_hidden = self.doubt.is_some_and(|doubt| doubt.hides(in_force));
        let is_later = in_force > self.follows.unwrap_or(self.incarnation);
        in_force != self.incarnation && (is_later || is_hidden)
    }

    /// Whether it is still open if the store here is older than the last life of this number. With two members
    /// it is of no account: as in `start`.
    pub(crate) fn may_be_of_the_past(&self) -> bool {
        self.follows.is_some()
            && self.roster.now().members().len() > 2
            && !*self.heard_of_lives.borrow()
    }

    /// That `life` of `node` is in force; the newest one that ever was. Whoever comes back with a disk of before it has
    /// forgotten what it promised, whoever has forgotten that life as well.
    pub(crate) fn was_in_force(
        &self,
        node: NodeId,
        life: Option<Incarnation>,
    ) -> Option<Incarnation> {
        let mut in_force = self.in_force.lock();
        let newest = life.max(in_force.get(&node).copied())?;
        in_force.insert(node, newest);
        Some(newest)
    }

    /// That is settled: another node knows of no later life, or an operator has said that what is here counts.
    pub(crate) fn is_of_now(&self) {
        self.heard_of_lives.send_replace(true);
    }

    /// Waits until that is settled. Cancel safe.
    pub(crate) async fn settled(&self) {
        let mut settled = self.heard_of_lives.subscribe();
        // The sender lives as long as this.
        let _settled = settled.wait_for(|settled| *settled).await;
    }

    /// The same, up to `patience`. Whether what is here is the newest: if not, it is about to be given up. Cancel safe.
    pub(crate) async fn settles(&self, patience: Duration) -> bool {
        let settled = !self.may_be_of_the_past()
            || tokio::time::timeout(patience, self.settled()).await.is_ok();
        settled && self.past.borrow().is_none()
    }

    /// Something here turned out to be of the past.
    pub(crate) fn outlived(&self, what: Outdated) {
        self.past.send_replace(Some(what));
    }

    /// Returns what is of the past here, as soon as something is. Cancel safe.
    pub(crate) async fn past(&self) -> Outdated {
        let mut past = self.past.subscribe();
        let known = past.wait_for(Option::is_some).await;
        known.ok().and_then(|past| *past).unwrap_or(Outdated::Life)
    }

    /// Waits until the store that is here is not about to be given up. Cancel safe.
    pub(crate) async fn gives_up_nothing(&self) {
        let mut past = self.past.subscribe();
        // The sender lives as long as this.
        let _so_it_is = past.wait_for(|past| *past != Some(Outdated::Store)).await;
    }

    /// The store that was of the past is given up.
    pub(crate) fn begins_anew(&self) {
        self.past.send_if_modified(|past| {
            let is_over = *past == Some(Outdated::Store);
            *past = past.filter(|_| !is_over);
            is_over
        });
    }
}

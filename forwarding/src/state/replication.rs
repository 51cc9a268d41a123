//! Encodes a shard's session changes for replication and retries refused batches.

use raft_state::PackedChanges;
use session::table::{OwnerAndEpoch, SessionTable};
use types::{Epoch, GroupId, NodeId, PerGroup, SessionChange};

pub(crate) const MAX_BATCH_CHANGES: usize = 1024;
/// The number of changes taken from the table at a time, which stay in the CPU cache until they are encoded.
const CHANGES_PER_STEP: usize = 32;

/// The outbound replication state of one shard.
#[derive(Debug, Default)]
pub(crate) struct Replication {
    /// For each redundancy group, the last epoch in which this node was active. Session changes are stamped with it.
    last_epochs: PerGroup<Option<Epoch>>,
    /// A batch of session changes that the event queue refused, and that must be retried.
    unsent: PackedChanges,
    /// A reusable buffer for the changes of one step; otherwise empty.
    taken: Vec<SessionChange>,
}

impl Replication {
    pub(crate) fn set_active_epoch(&mut self, group: GroupId, epoch: Epoch) {
        self.last_epochs[group] = Some(epoch);
    }

    /// Passes the next batch of session changes to `offer`: a previously refused batch, or else a new one from `table`.
    /// Returns `false` if `offer` refuses it.
    pub(crate) fn publish(
        &mut self,
        table: &mut SessionTable,
        owner: NodeId,
        offer: impl FnOnce(PackedChanges) -> Result<(), PackedChanges>,
    ) -> bool {
        if self.unsent.is_empty() && self.has_ever_been_active() {
            let stamps = PerGroup::from_fn(|group| OwnerAndEpoch {
                owner,
                epoch: self.last_epochs[group].unwrap_or(Epoch::NONE),
            });
            let count = table.unpublished_change_count().min(MAX_BATCH_CHANGES);
            self.unsent = PackedChanges::with_capacity(count);
            while self.unsent.len() < MAX_BATCH_CHANGES
                && table.take_changes(&stamps, CHANGES_PER_STEP, &mut self.taken) > 0
            {
                self.taken.iter().for_each(|it| self.unsent.push(it));
                self.taken.clear();
            }
        }
        if !self.unsent.is_empty()
            && let Err(refused) = offer(std::mem::take(&mut self.unsent))
        {
            self.unsent = refused;
            return false;
        }
        true
    }

    pub(crate) fn has_unpublished_changes(&self, table: &SessionTable) -> bool {
        !self.unsent.is_empty()
            || (self.has_ever_been_active() && table.unpublished_change_count() > 0)
    }

    pub(crate) const fn changes_awaiting_retry_count(&self) -> usize {
        self.unsent.len()
    }

    fn has_ever_been_active(&self) -> bool {
        self.last_epochs.any(Option::is_some)
    }
}

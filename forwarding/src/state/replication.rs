//! Batches a shard's session changes for replication and retries refused batches.

use session::table::{OwnerAndEpoch, SessionTable};
use types::{Epoch, GroupId, NodeId, PerGroup, SessionChange};

pub(crate) const MAX_BATCH_CHANGES: usize = 1024;

/// The outbound replication state of one shard.
#[derive(Debug, Default)]
pub(crate) struct Replication {
    /// For each redundancy group, the last epoch in which this node was active. Session changes are stamped with it.
    last_epochs: PerGroup<Option<Epoch>>,
    /// A batch of session changes that the event queue refused, and that must be retried.
    unsent: Vec<SessionChange>,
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
        offer: impl FnOnce(Vec<SessionChange>) -> Result<(), Vec<SessionChange>>,
    ) -> bool {
        if self.unsent.is_empty() && self.has_ever_been_active() {
            let stamps = PerGroup::from_fn(|group| OwnerAndEpoch {
                owner,
                epoch: self.last_epochs[group].unwrap_or(Epoch::NONE),
            });
            self.unsent =
                Vec::with_capacity(table.unpublished_change_count().min(MAX_BATCH_CHANGES));
            table.take_changes(&stamps, MAX_BATCH_CHANGES, &mut self.unsent);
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

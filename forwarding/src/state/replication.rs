//! Batches a shard's session changes for replication and retries refused batches.

use session::table::{OwnerStamp, SessionTable};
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
    pub(crate) fn activate(&mut self, group: GroupId, epoch: Epoch) {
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
        if self.unsent.is_empty() && self.was_active() {
            let stamps = PerGroup::from_fn(|group| OwnerStamp {
                owner,
                epoch: self.last_epochs[group].unwrap_or(Epoch::NONE),
            });
            self.unsent = Vec::with_capacity(table.pending_changes().min(MAX_BATCH_CHANGES));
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

    /// Whether there are session changes for [`Self::publish`] to send.
    pub(crate) fn has_unpublished_changes(&self, table: &SessionTable) -> bool {
        !self.unsent.is_empty() || (self.was_active() && table.pending_changes() > 0)
    }

    /// The number of session changes in the batch that awaits a retry.
    pub(crate) const fn unsent_count(&self) -> usize {
        self.unsent.len()
    }

    fn was_active(&self) -> bool {
        self.last_epochs.any(Option::is_some)
    }
}

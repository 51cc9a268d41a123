//! Compares the table with the committed state and repairs differences.
//!
//! Digests identify the shards that differ. The caller lists their sessions ([`SessionTable::list_for_audit`]) and
//! submits persistent differences for repair. A session that has changed in the meantime is left alone.
//!
//! On the standby the log is authoritative. The active node republishes the sessions that it opened or ended, and
//! installs those that it should have inherited.

use types::{Epoch, Instant, SessionId, SessionRecord, ShardSet};

use super::install::InstallOutcome;
use super::session::Session;
use super::{SessionTable, Slot};

/// The ID and version of a session in the table, as listed for an audit.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct AuditEntry {
    /// The session's ID.
    pub id: SessionId,
    /// The epoch and version of the session's latest record.
    pub epoch_and_version: (Epoch, u32),
}

/// A difference in one session between the local table and the state committed in Raft, which is to be repaired.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct SessionMismatch {
    /// The session's ID.
    pub id: SessionId,
    /// The epoch and version in this table at the time of the comparison; `None` if the session was absent.
    pub local_version: Option<(Epoch, u32)>,
    /// The session's record as committed in Raft; `None` if there is none.
    pub committed_record: Option<SessionRecord>,
}

/// The outcome of a [`SessionMismatch`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RepairOutcome {
    /// Nothing was done, because the table has changed since the comparison or there is no difference.
    Outdated,
    /// The committed record was added as a new session, whose NAT mapping the caller must reserve.
    Added(Slot),
    /// The committed record replaced another version of the same session.
    Replaced(Slot),
    /// The session was removed, because the cluster has no record of it.
    Removed,
    /// The table's version of the session is kept, and will be published to the cluster again.
    Republished,
    /// The session's removal will be published again.
    RemovalRepublished,
    /// The committed session was not installed, because the table is full.
    TableFull,
}

impl SessionTable {
    /// Appends the sessions of the digest `shards` to `out`, scanning `limit` slots starting at `from`. Returns the
    /// next slot, or `None` at the end. Sessions with unpublished changes are omitted.
    pub fn list_for_audit(
        &self,
        shards: &ShardSet,
        from: u32,
        limit: u32,
        out: &mut Vec<AuditEntry>,
    ) -> Option<u32> {
        let slot_count = self.sessions.slot_count();
        let until = from.saturating_add(limit).min(slot_count);
        for index in from..until {
            let Some(session) = self.sessions.get(index) else {
                continue;
            };
            let (id, epoch_and_version) = (session.id(), session.epoch_and_version());
            let is_published =
                epoch_and_version.0 != Epoch::NONE && !self.changes.is_pending(index);
            if is_published && shards.contains_session(id) {
                out.push(AuditEntry {
                    id,
                    epoch_and_version,
                });
            }
        }
        (until < slot_count).then_some(until)
    }

    /// Repairs one difference between the table and the committed state. Records that it removes from the table are
    /// appended to `gone`.
    pub fn repair(
        &mut self,
        repair: &SessionMismatch,
        now: Instant,
        gone: &mut Vec<SessionRecord>,
    ) -> RepairOutcome {
        let index = self.find(repair.id);
        let session = index.and_then(|slot| self.get(slot));
        let held = session.map(Session::epoch_and_version);
        let waits = index.is_some_and(|Slot(index)| self.changes.is_pending(index));
        let committed = repair.committed_record.as_ref();
        if held != repair.local_version
            || waits
            || held == committed.map(SessionRecord::epoch_and_version)
        {
            return RepairOutcome::Outdated;
        }
        if self.owns(repair.id) {
            self.repair_as_active(index, committed, now, gone)
        } else {
            self.repair_as_standby(index, committed, now, gone)
        }
    }

    fn repair_as_standby(
        &mut self,
        index: Option<Slot>,
        committed: Option<&SessionRecord>,
        now: Instant,
        gone: &mut Vec<SessionRecord>,
    ) -> RepairOutcome {
        // The committed record may be older, if this node's last changes were never committed.
        let removed = index.and_then(|Slot(index)| self.remove_without_publishing(index));
        let was_held = removed.is_some();
        gone.extend(removed);
        let Some(record) = committed else {
            return RepairOutcome::Removed;
        };
        // Install it as new even if it existed, because its NAT mapping is released with the record above.
        match self.insert_replicated_session(record, now, gone) {
            InstallOutcome::Added(slot) => RepairOutcome::Added(slot),
            InstallOutcome::TableFull => RepairOutcome::TableFull,
            // The keys belong to a session of a higher epoch. The active node will end one of the two.
            InstallOutcome::Stale | InstallOutcome::Updated(_) | InstallOutcome::Removed => {
                if was_held {
                    RepairOutcome::Removed
                } else {
                    RepairOutcome::Outdated
                }
            }
        }
    }

    fn repair_as_active(
        &mut self,
        index: Option<Slot>,
        committed: Option<&SessionRecord>,
        now: Instant,
        gone: &mut Vec<SessionRecord>,
    ) -> RepairOutcome {
        let is_older = |it: &Session, record: &SessionRecord| {
            it.epoch_and_version() < record.epoch_and_version()
        };
        match (index, committed) {
            (None, None) => RepairOutcome::Outdated,
            (Some(slot), Some(record)) if self.get(slot).is_some_and(|it| is_older(it, record)) => {
                repair_outcome(self.update_existing(slot, record, now, gone))
            }
            (Some(Slot(index)), Some(_) | None) => {
                self.changes.mark_changed(index);
                RepairOutcome::Republished
            }
            // The record has this node's current epoch, so the session was here and has ended.
            (None, Some(record)) if self.ownership(record.id).epoch == Some(record.epoch) => {
                self.changes.queue_removal(record);
                RepairOutcome::RemovalRepublished
            }
            (None, Some(record)) => {
                repair_outcome(self.insert_replicated_session(record, now, gone))
            }
        }
    }
}

const fn repair_outcome(installed: InstallOutcome) -> RepairOutcome {
    match installed {
        InstallOutcome::Added(slot) => RepairOutcome::Added(slot),
        InstallOutcome::Updated(slot) => RepairOutcome::Replaced(slot),
        InstallOutcome::TableFull => RepairOutcome::TableFull,
        // The session has just ended here, or its keys belong to another session. Its removal will be published.
        InstallOutcome::Removed | InstallOutcome::Stale => RepairOutcome::RemovalRepublished,
    }
}

#[cfg(test)]
mod tests;

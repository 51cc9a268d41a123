//! Performs the disk writes of startup, or defers them while the disk is full or read-only.
//!
//! A member must sync its incarnation before it uses it in either group. If it cannot, it runs the configuration from a
//! copy of its store, and starts both groups when the writes have succeeded.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use tokio::sync::oneshot;

use super::control_store_path;
use crate::error::{StartError, StoreError};
use crate::group::ControlGroup;
use crate::peers::local::LocalState;
use crate::plan::{ClusterStartupConfig, StoreKind};
use crate::startup::assembly::{DelayedStoreContentReceiver, can_restore_from_peer};
use crate::store::{
    DiskStore, KvStore, ReopeningStore, StoreContent, SuspectedRollback, check_disk_writable,
    ensure_startup_space, is_disk_fault, last_incarnation, mark_store_outdated,
    open_or_replace_damaged_store, read_store_without_writing, record_incarnation, reserve_space,
    unwritable_error,
};

/// The location and settings of the control group's store.
pub(super) struct StoreOpener {
    data_dir: PathBuf,
    path: PathBuf,
    kind: StoreKind,
    is_restorable: bool,
}

impl StoreOpener {
    pub(super) fn from_plan(plan: &ClusterStartupConfig) -> Self {
        Self {
            data_dir: plan.data_dir.clone(),
            path: control_store_path(plan),
            kind: plan.store,
            is_restorable: can_restore_from_peer(plan),
        }
    }

    /// Opens the control group's store, and returns it with its content. If the disk is unwritable, returns only the
    /// content, read from a copy.
    pub(super) fn open_or_read_if_unwritable(
        &self,
        local: &LocalState,
    ) -> Result<(Option<DiskStore>, StoreContent<ControlGroup>), StartError> {
        let fault = match self.open(local) {
            Ok((store, recovered)) => return Ok((Some(store), recovered)),
            Err(error) if is_disk_fault(&error) && self.path.is_dir() => error,
            Err(error) => return Err(error),
        };
        match read_store_without_writing(&self.path, self.kind) {
            Ok(recovered) => Ok((None, recovered)),
            Err(error) => {
                let error: &(dyn std::error::Error + 'static) = &error;
                tracing::error!(
                    error,
                    "the disk is unwritable, and a copy of the store cannot be read"
                );
                Err(fault)
            }
        }
    }

    /// Opens the store and records this incarnation. A damaged store is quarantined if another node can restore it.
    fn open(
        &self,
        local: &LocalState,
    ) -> Result<(DiskStore, StoreContent<ControlGroup>), StartError> {
        let (path, incarnation) = (&self.path, local.incarnation);
        let unusable = |source| StartError::DataDir {
            path: self.data_dir.clone(),
            source,
        };
        ensure_startup_space(&self.data_dir)?;
        check_disk_writable(path)?;
        match local.suspected_store_rollback {
            Some(suspected) => suspected.save(path).map_err(unusable)?,
            None => SuspectedRollback::clear(path).map_err(unusable)?,
        }
        let (mut store, mut recovered) =
            open_or_replace_damaged_store(path, self.kind, incarnation, !self.is_restorable)?;
        // Once the store records this incarnation, the next start could no longer detect that it was outdated.
        if let Some(owner) = recovered.initialized_by
            && local.is_store_outdated
            && recovered.is_sole_voter(local.member.id)
        {
            mark_store_outdated(path, owner).map_err(unusable)?;
        }
        // In this order: see `store::incarnation`.
        record_incarnation(path, incarnation)
            .and_then(|()| record_incarnation(&self.data_dir, incarnation))
            .map_err(unusable)?;
        *local.latest_cluster_generation.lock() = store.latest_cluster_generation();
        local.adjust_stored_vote_at_startup(&mut recovered, &mut store)?;
        reserve_space(&self.data_dir);
        Ok((store, recovered))
    }

    /// Wraps the store from [`StoreOpener::open_or_read_if_unwritable`] so that it can be reopened. If it is not `opened`, also returns a
    /// channel that delivers its content once the disk is writable.
    pub(super) fn into_reopening_store(
        self,
        opened: Option<DiskStore>,
        local: Arc<LocalState>,
    ) -> (ReopeningStore, Option<DelayedStoreContentReceiver>) {
        let (path, kind) = (self.path.clone(), self.kind);
        if let Some(store) = opened {
            return (ReopeningStore::new(path, kind, store), None);
        }
        let (sender, deferred) = oneshot::channel();
        let mut sender = Some(sender);
        let checked = last_incarnation(&path).ok().flatten();
        let open = move || {
            // The rollback checks of this start apply only to the store that it found.
            let found = last_incarnation(&self.path)
                .map_err(|error| unwritable_error(&self.path, &error))?;
            if found != checked && found != Some(local.incarnation) {
                let replaced = io::Error::other(
                    "it is missing or was replaced; mount it again, or restart this member",
                );
                return Err(unwritable_error(&self.path, &replaced));
            }
            let (store, recovered) = self.open(&local).map_err(|error| {
                if let StartError::Store(full @ StoreError::NoSpace { .. }) = error {
                    return full;
                }
                unwritable_error(&self.path, &error)
            })?;
            if let Some(sender) = sender.take() {
                let _shutting_down = sender.send(recovered);
            }
            Ok(store)
        };
        (
            ReopeningStore::with_deferred_open(path, kind, open),
            Some(deferred),
        )
    }
}

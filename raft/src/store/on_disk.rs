//! The durable store: an engine, a ledger of checksums and a watermark of acknowledged writes.
//!
//! ```text
//!   write   check space ─► ledger (checksums, head) ─► engine, one batch
//!   sync    sync engine ─► watermark ─► the caller may acknowledge
//!   open    lock ─► finish replacement ─► engine ─► verify records ─► verify head against watermark
//! ```

use std::io;
use std::path::{Path, PathBuf};

use raft_state::ClusterGeneration;
use types::ClusterVersion;

use super::classify_error::{
    call_engine_catching_panics, damaged_error, engine_closed_error, io_error, is_disk_fault,
};
use super::codec::decode;
use super::directory::StoreLock;
use super::engine::{Engine, EngineError, KeyValueChange};
use super::incarnation::{last_incarnation, record_incarnation};
use super::keyspace::{DiskSpace, KvStore, StoreChange, StoreKey};
use super::latest_cluster_generation::LatestGenerationFile;
use super::ledger::{ChecksumLedger, SummaryRecord};
use super::reserve::{MIN_FREE_AFTER_START_BYTES, MIN_FREE_TO_OPEN_BYTES};
use super::watermark::SyncedWriteCountFile;
use super::{directory, files, ledger, version};
use crate::error::StoreError;
use crate::plan::StoreKind;

/// Free disk space that must remain after a write. The storage engines need it to relocate data.
pub(super) const MIN_FREE_BYTES: u64 = 16 << 20;
/// A store up to this size on disk is never rebuilt to reclaim space.
const MIN_STORE_BYTES_FOR_REBUILD: u64 = 16 << 20;
/// The store is rebuilt when its size on disk exceeds its live data by this factor.
const MAX_SPACE_AMPLIFICATION: u64 = 8;

/// The durable store: a directory with the storage engine's files, and a file that records how many writes were
/// acknowledged (the watermark).
#[derive(Debug)]
pub(crate) struct DiskStore {
    path: PathBuf,
    kind: StoreKind,
    /// The storage engine. `None` after a rebuild failed while it replaced the directory.
    engine: Option<Box<dyn Engine>>,
    ledger: ChecksumLedger,
    watermark: SyncedWriteCountFile,
    generation_marker: LatestGenerationFile,
    cluster_version: ClusterVersion,
    has_unsynced_vote: bool,
    /// The first write error, never cleared. After it the disk's content is unknown, so writes are refused.
    failure: Option<String>,
    pub(super) min_free_disk_bytes: u64,
    /// Size on disk above which the store is rebuilt if most of its space is unused.
    pub(super) min_bytes_for_rebuild: u64,
    _lock: StoreLock,
}

struct VerifiedStore {
    engine: Box<dyn Engine>,
    ledger: ChecksumLedger,
    watermark: SyncedWriteCountFile,
    /// The stored cluster generation, and whether the store has any log entry or snapshot.
    cluster_generation: (Option<ClusterGeneration>, bool),
}

impl DiskStore {
    /// Opens or creates the store in `path`. A store written by another engine is refused and left unchanged. An
    /// oversized store is rebuilt.
    pub(crate) fn open(path: &Path, kind: StoreKind) -> Result<Self, StoreError> {
        let io = |source| io_error(path, source);
        let lock = directory::lock_store(path).map_err(io)?;
        let lock = lock.ok_or_else(|| StoreError::InUse { path: path.into() })?;
        // The store directory may not exist yet, so measure free space at the lock file next to it.
        let (free, _) = files::free_and_total_bytes(&lock.path).map_err(io)?;
        check_free_space(path, free, MIN_FREE_TO_OPEN_BYTES)?;
        if !directory::recover_interrupted_replacement(path).map_err(io)? {
            let ledger = ChecksumLedger::default();
            build_staged_store(path, kind, &ledger.initial_records(), &ledger)?;
            directory::install_staged_store(path).map_err(io)?;
        }
        let cluster_version = version::check_version_marker(path)?;
        let found = call_engine_catching_panics(path, || StoreKind::detect(path))?;
        if found != kind {
            return Err(StoreError::WrongEngine {
                path: path.to_owned(),
                found,
                wanted: kind,
            });
        }
        let opened = open_and_verify(path, kind)?;
        let (cluster_generation, has_data) = opened.cluster_generation;
        let generation_marker = LatestGenerationFile::open(path, cluster_generation, has_data);
        let mut store = Self {
            path: path.to_owned(),
            kind,
            engine: Some(opened.engine),
            ledger: opened.ledger,
            watermark: opened.watermark,
            generation_marker: generation_marker.map_err(io)?,
            cluster_version,
            has_unsynced_vote: false,
            failure: None,
            min_free_disk_bytes: MIN_FREE_BYTES,
            min_bytes_for_rebuild: MIN_STORE_BYTES_FOR_REBUILD,
            _lock: lock,
        };
        // A killed process may have left writes in the page cache. They are readable, so make them durable.
        store.sync()?;
        let synced = store.watermark.sync_and_switch_slot();
        synced.map_err(|source| store.record_failure(io(source)))?;
        match store.compact_if_needed() {
            // The store is still usable, only oversized.
            Err(error) if store.engine.is_some() => {
                tracing::warn!(%error, "cannot rebuild the store");
                Ok(store)
            }
            result => result.map(|_| store),
        }
    }

    /// The number of writes so far, and the checksum of the content.
    pub(super) const fn summary_record(&self) -> SummaryRecord {
        self.ledger.summary()
    }

    /// Copies the live records into a new sibling directory, which then replaces the store's directory.
    pub(super) fn rebuild(&mut self) -> Result<(), StoreError> {
        // A rebuild may use the reserved space, because it frees more than it takes.
        self.check_space(self.ledger.total_bytes(), MIN_FREE_TO_OPEN_BYTES)?;
        self.sync()?;
        let records = self.with_engine(|engine| engine.scan())?;
        let content: Vec<KeyValueChange> = records
            .into_iter()
            .map(|(key, value)| KeyValueChange {
                key,
                value: Some(value),
            })
            .collect();
        if let Err(error) = build_staged_store(&self.path, self.kind, &content, &self.ledger) {
            // If this fails, the next open removes the partial directory.
            let _left = files::remove_directory(&directory::staging_path(&self.path));
            return Err(error);
        }
        self.copy_metadata_files_to_staging()?;
        // An engine caches its directory path, so close it before the directory is renamed.
        self.engine = None;
        let moved = directory::install_staged_store(&self.path)
            .map_err(|source| io_error(&self.path, source))
            .and_then(|()| open_and_verify(&self.path, self.kind));
        match moved {
            Ok(opened) => {
                self.engine = Some(opened.engine);
                self.watermark = opened.watermark;
                Ok(())
            }
            Err(error) => Err(self.record_failure(error)),
        }
    }

    /// Copies the incarnation and cluster version files to the staging directory of the rebuilt store.
    fn copy_metadata_files_to_staging(&self) -> Result<(), StoreError> {
        let staging = directory::staging_path(&self.path);
        last_incarnation(&self.path)
            .and_then(|last| last.map_or(Ok(()), |last| record_incarnation(&staging, last)))
            .and_then(|()| version::write_version_marker(&staging, self.cluster_version))
            .map_err(|source| io_error(&self.path, source))
    }

    /// Fails with `NoSpace` if writing `bytes` would leave less than `reserve` bytes free on the disk.
    fn check_space(&self, bytes: u64, reserve: u64) -> Result<(), StoreError> {
        let room = DiskSpace {
            min_free_bytes: reserve,
            ..self.disk_space()?
        };
        check_free_space(&self.path, room.free_bytes, room.bytes_needed_for(bytes))
    }

    /// Writes `changes`, unless less than `reserve` bytes would remain free on the disk.
    fn write_keeping_bytes_free(
        &mut self,
        changes: &[StoreChange],
        reserve: u64,
    ) -> Result<(), StoreError> {
        self.check_usable()?;
        let bytes: usize = changes.iter().map(StoreChange::size_on_disk).sum();
        // Check before writing: the engines do not handle a full disk well.
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        self.check_space(bytes, reserve)?;
        let recorded = self.generation_marker.update_for_changes(changes);
        recorded.map_err(|source| self.record_failure(io_error(&self.path, source)))?;
        let versions = changes.iter().filter_map(version::version_set_by_change);
        if self.cluster_version < ClusterVersion::NEWEST_SUPPORTED
            && let Some(raised) = versions.max()
            && raised > self.cluster_version
        {
            let marked = version::write_version_marker(&self.path, raised);
            marked.map_err(|source| self.record_failure(io_error(&self.path, source)))?;
            self.cluster_version = raised;
        }
        let raw = self.ledger.apply_changes(changes);
        let mut changes = changes.iter();
        self.has_unsynced_vote |=
            changes.any(|change| matches!(change, StoreChange::Put(StoreKey::Vote, _)));
        self.with_engine_mut(|engine| engine.apply(&raw))
    }

    fn check_usable(&self) -> Result<(), StoreError> {
        self.failure.as_ref().map_or(Ok(()), |reason| {
            let source = io::Error::other(format!("it failed before: {reason}"));
            Err(io_error(&self.path, source))
        })
    }

    /// Records `error` as fatal, so that later writes are refused, and returns it.
    fn record_failure(&mut self, error: StoreError) -> StoreError {
        self.failure.get_or_insert_with(|| error.to_string());
        error
    }

    fn with_engine<T>(
        &self,
        call: impl FnOnce(&dyn Engine) -> Result<T, EngineError>,
    ) -> Result<T, StoreError> {
        let engine = self.engine.as_deref();
        call_engine_catching_panics(&self.path, || call(engine.ok_or_else(engine_closed_error)?))
    }

    fn with_engine_mut(
        &mut self,
        call: impl FnOnce(&mut dyn Engine) -> Result<(), EngineError>,
    ) -> Result<(), StoreError> {
        let engine = self.engine.as_deref_mut();
        call_engine_catching_panics(&self.path, || call(engine.ok_or_else(engine_closed_error)?))
            .map_err(|error| self.record_failure(error))
    }
}

impl KvStore for DiskStore {
    fn write(&mut self, changes: &[StoreChange]) -> Result<(), StoreError> {
        self.write_keeping_bytes_free(changes, self.min_free_disk_bytes)
    }

    fn write_using_reserved_space(&mut self, changes: &[StoreChange]) -> Result<(), StoreError> {
        self.write_keeping_bytes_free(changes, MIN_FREE_AFTER_START_BYTES)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.check_usable()?;
        self.with_engine_mut(|engine| engine.sync())?;
        let mut confirmed = self.watermark.record_durable_writes(self.ledger.summary());
        // Sync the watermark too: a lost vote could be granted twice, and elections are rare.
        if std::mem::take(&mut self.has_unsynced_vote) && confirmed.is_ok() {
            confirmed = self.watermark.sync_and_switch_slot();
        }
        confirmed.map_err(|source| self.record_failure(io_error(&self.path, source)))
    }

    fn check_writable(&mut self) -> Result<(), StoreError> {
        self.check_usable()?;
        match self.watermark.check_writable() {
            Err(source) if is_disk_fault(&source) => Err(io_error(&self.path, source)),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    fn latest_cluster_generation(&self) -> Option<ClusterGeneration> {
        self.generation_marker.latest()
    }

    fn get(&self, key: StoreKey) -> Result<Option<Vec<u8>>, StoreError> {
        let key = key.to_bytes();
        let Some(checksummed) = self.with_engine(|engine| engine.get(&key))? else {
            return Ok(None);
        };
        let changed = || format!("{} does not match its checksum", ledger::describe_key(&key));
        let (value, _) = ledger::verify_record(&key, &checksummed)
            .ok_or_else(|| self.damaged_error(changed()))?;
        Ok(Some(value.to_vec()))
    }

    fn log_entries(&self) -> Result<Vec<(u64, Vec<u8>)>, StoreError> {
        let mut entries = Vec::new();
        for (key, checksummed) in self.with_engine(|engine| engine.scan())? {
            if let Some(index) = StoreKey::entry_index(&key) {
                let changed = || format!("entry {index} does not match its checksum");
                let (value, _) = ledger::verify_record(&key, &checksummed)
                    .ok_or_else(|| self.damaged_error(changed()))?;
                entries.push((index, value.to_vec()));
            }
        }
        Ok(entries)
    }

    fn damaged_error(&self, reason: String) -> StoreError {
        damaged_error(&self.path, reason)
    }

    fn disk_space(&self) -> Result<DiskSpace, StoreError> {
        measure_disk_space(&self.path, self.min_free_disk_bytes)
    }

    fn compact_if_needed(&mut self) -> Result<bool, StoreError> {
        let usage = |path: &Path| files::disk_usage(path).map_err(|source| io_error(path, source));
        let (bytes, live) = (usage(&self.path)?, self.ledger.total_bytes());
        let limit = live.saturating_mul(MAX_SPACE_AMPLIFICATION);
        let wasteful = bytes > limit.max(self.min_bytes_for_rebuild);
        if wasteful {
            self.rebuild()?;
            let left = usage(&self.path)?;
            tracing::info!(
                store = %self.path.display(),
                bytes_before = bytes,
                bytes_after = left,
                given_back = bytes.saturating_sub(left),
                "the store was rebuilt"
            );
        }
        Ok(wasteful)
    }
}

pub(super) fn measure_disk_space(
    path: &Path,
    min_free_bytes: u64,
) -> Result<DiskSpace, StoreError> {
    let (free_bytes, total_bytes) =
        files::free_and_total_bytes(path).map_err(|error| io_error(path, error))?;
    Ok(DiskSpace {
        free_bytes,
        total_bytes,
        min_free_bytes,
    })
}

/// Returns `NoSpace` for the store at `path` if fewer than `needed_bytes` are free.
pub(super) fn check_free_space(
    path: &Path,
    free_bytes: u64,
    needed_bytes: u64,
) -> Result<(), StoreError> {
    if free_bytes < needed_bytes {
        return Err(StoreError::NoSpace {
            path: path.to_owned(),
            free_bytes,
            needed_bytes,
        });
    }
    Ok(())
}

/// Opens an existing store directory and verifies its records against their checksums and the watermark.
fn open_and_verify(path: &Path, kind: StoreKind) -> Result<VerifiedStore, StoreError> {
    let to_damaged = |reason| damaged_error(path, reason);
    let watermark = call_engine_catching_panics(path, || SyncedWriteCountFile::open(path))?;
    let (engine, records) = call_engine_catching_panics(path, || {
        let engine = kind.open(path)?;
        let records = engine.scan()?;
        Ok((engine, records))
    })?;
    if let Some(unsupported) = ledger::unsupported_format(&records) {
        return Err(StoreError::NewerFormat(unsupported));
    }
    let ledger = ChecksumLedger::verify_and_load(&records).map_err(to_damaged)?;
    watermark
        .check_no_write_is_lost(ledger.summary())
        .map_err(to_damaged)?;
    let value = |key: StoreKey| {
        let key = key.to_bytes();
        let checksummed = records.iter().find(|(found, _)| **found == *key);
        checksummed.and_then(|(_, checksummed)| ledger::verify_record(&key, checksummed))
    };
    let cluster_generation = value(StoreKey::ClusterGeneration).and_then(|(it, _)| decode(it).ok());
    let mut keys = records.iter().map(|(key, _)| key);
    let has_entries = keys.any(|key| StoreKey::entry_index(key).is_some());
    let has_data = has_entries || value(StoreKey::Snapshot).is_some();
    Ok(VerifiedStore {
        cluster_generation: (cluster_generation, has_data),
        engine,
        ledger,
        watermark,
    })
}

/// Builds a complete store in the staging directory of `path`, and reads it back to verify it.
fn build_staged_store(
    path: &Path,
    kind: StoreKind,
    content: &[KeyValueChange],
    ledger: &ChecksumLedger,
) -> Result<(), StoreError> {
    let staging = directory::staging_path(path);
    let io = |source| io_error(&staging, source);
    files::remove_directory(&staging).map_err(io)?;
    files::create_private_directory(&staging).map_err(io)?;
    let records = call_engine_catching_panics(&staging, || {
        let mut engine = kind.open(&staging)?;
        engine.apply(content)?;
        engine.sync()?;
        engine.scan()
    })?;
    if ChecksumLedger::verify_and_load(&records).as_ref() != Ok(ledger) {
        let reason = "the rebuilt store differs from the original";
        return Err(damaged_error(&staging, reason.to_owned()));
    }
    SyncedWriteCountFile::create(&staging, ledger.summary()).map_err(io)?;
    files::sync_directory(&staging).map_err(io)
}

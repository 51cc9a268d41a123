//! The durable store: an engine, a ledger of checksums and a watermark of acknowledged writes.
//!
//! ```text
//!   write   check space ─► ledger (checksums, head) ─► engine, one batch
//!   sync    sync engine ─► watermark ─► the caller may acknowledge
//!   open    lock ─► finish replacement ─► engine ─► verify records ─► verify head against watermark
//! ```

use std::io;
use std::path::{Path, PathBuf};

use raft_state::ControlLineage;
use types::ClusterVersion;

use super::classify_error::{damaged, gone, guarded, io_error, is_disk_fault};
use super::engine::{Engine, EngineError, Raw};
use super::folder::Lock;
use super::incarnation::{last_incarnation, note_incarnation};
use super::keyspace::{Change, Headroom, Key, KvStore};
use super::latest_lineage::Reached;
use super::ledger::{Head, Ledger};
use super::reserve::{START_BYTES, START_WRITE_BYTES};
use super::watermark::Watermark;
use super::{files, folder, ledger, version};
use crate::error::StoreError;
use crate::plan::StoreKind;

/// Free space that must be left beside a write: the engines need room to move what they hold.
pub(super) const RESERVE_BYTES: u64 = 16 << 20;
/// Below this size nobody minds what the store takes up.
const SMALL_BYTES: u64 = 16 << 20;
/// How many times its live data a store may take up, before it is built anew.
const WASTE_FACTOR: u64 = 8;

/// A folder with an engine's files and the watermark.
#[derive(Debug)]
pub(crate) struct DiskStore {
    path: PathBuf,
    kind: StoreKind,
    /// Absent after a replacement that failed half-way.
    engine: Option<Box<dyn Engine>>,
    ledger: Ledger,
    watermark: Watermark,
    reached: Reached,
    /// The cluster version in the marker file.
    version: ClusterVersion,
    /// A vote was written since the last [`KvStore::sync`].
    has_voted: bool,
    /// Set by the first failure and never cleared: after it nobody knows what the disk holds.
    failed: Option<String>,
    /// Free space that must be left beside a write.
    pub(super) reserve_bytes: u64,
    /// Size from which on the store is built anew if most of it is waste.
    pub(super) small_bytes: u64,
    _lock: Lock,
}

/// What is found in a folder, when it is sound.
struct Opened {
    engine: Box<dyn Engine>,
    ledger: Ledger,
    watermark: Watermark,
    /// The lineage that it is in, and whether it holds something of it.
    lineage: (Option<ControlLineage>, bool),
}

impl DiskStore {
    /// Opens the store in `path`, or makes it. One that another library wrote is refused as it is, and
    /// one that takes up too much of the disk is built anew.
    pub(crate) fn open(path: &Path, kind: StoreKind) -> Result<Self, StoreError> {
        let lock = folder::lock(path)
            .map_err(|source| io_error(path, source))?
            .ok_or_else(|| StoreError::InUse {
                path: path.to_owned(),
            })?;
        // The folder itself may be yet to be made; the lock is beside it.
        let (free, _) = files::room(lock.path()).map_err(|source| io_error(path, source))?;
        enough(path, free, START_BYTES)?;
        if !folder::settle(path).map_err(|source| io_error(path, source))? {
            let ledger = Ledger::default();
            build(path, kind, &ledger.first(), &ledger)?;
            folder::move_in(path).map_err(|source| io_error(path, source))?;
        }
        let version = version::check_marker(path)?;
        let found = guarded(path, || StoreKind::found_in(path))?;
        if found != kind {
            return Err(StoreError::OtherKind {
                path: path.to_owned(),
                found,
                wanted: kind,
            });
        }
        let opened = open_folder(path, kind)?;
        let (lineage, holds) = opened.lineage;
        let reached = Reached::open(path, lineage, holds);
        let mut store = Self {
            path: path.to_owned(),
            kind,
            engine: Some(opened.engine),
            ledger: opened.ledger,
            watermark: opened.watermark,
            reached: reached.map_err(|source| io_error(path, source))?,
            version,
            has_voted: false,
            failed: None,
            reserve_bytes: RESERVE_BYTES,
            small_bytes: SMALL_BYTES,
            _lock: lock,
        };
        // What a process that was killed left in the kernel's memory can be read, and so must stay.
        store.sync()?;
        let settled = store.watermark.settle();
        settled.map_err(|source| store.fails(io_error(path, source)))?;
        match store.rebuild_if_wasteful() {
            // It is as good as before, only large.
            Err(error) if store.engine.is_some() => {
                tracing::warn!(%error, "cannot rebuild the store");
                Ok(store)
            }
            result => result.map(|_| store),
        }
    }

    /// The number of writes so far, and the checksum of the content.
    pub(super) const fn head(&self) -> Head {
        self.ledger.head()
    }

    /// Builds the store anew beside itself, and puts it in its own place.
    pub(super) fn rebuild(&mut self) -> Result<(), StoreError> {
        // It may use the reserve, because it gives back more than it takes.
        self.check_space(self.ledger.bytes(), START_BYTES)?;
        self.sync()?;
        let records = self.on_engine(|engine| engine.scan())?;
        let content: Vec<Raw> = records
            .into_iter()
            .map(|(key, value)| Raw {
                key,
                value: Some(value),
            })
            .collect();
        if let Err(error) = build(&self.path, self.kind, &content, &self.ledger) {
            // Whatever is left of it goes when the store is opened again, at the latest.
            let _left = files::remove_folder(&folder::building_site(&self.path));
            return Err(error);
        }
        self.copy_markers()?;
        // An engine keeps the name of its folder in mind: so it is closed before the folder moves.
        self.engine = None;
        let moved = folder::move_in(&self.path)
            .map_err(|source| io_error(&self.path, source))
            .and_then(|()| open_folder(&self.path, self.kind));
        match moved {
            Ok(opened) => {
                self.engine = Some(opened.engine);
                self.watermark = opened.watermark;
                Ok(())
            }
            Err(error) => Err(self.fails(error)),
        }
    }

    /// Copies the last incarnation and the cluster version to the new store's folder.
    fn copy_markers(&self) -> Result<(), StoreError> {
        let site = folder::building_site(&self.path);
        last_incarnation(&self.path)
            .and_then(|last| last.map_or(Ok(()), |last| note_incarnation(&site, last)))
            .and_then(|()| version::write_marker(&site, self.version))
            .map_err(|source| io_error(&self.path, source))
    }

    /// Refuses `bytes` of content that would leave less than `reserve` on the disk.
    fn check_space(&self, bytes: u64, reserve: u64) -> Result<(), StoreError> {
        let room = Headroom {
            needed: reserve,
            ..self.headroom()?
        };
        enough(&self.path, room.free, room.needed_for(bytes))
    }

    /// Writes `changes` if `reserve` bytes are left then.
    fn write_beside(&mut self, changes: &[Change], reserve: u64) -> Result<(), StoreError> {
        self.usable()?;
        let bytes: usize = changes.iter().map(Change::bytes).sum();
        // Refused before anything is written: the engines do not take a full disk well.
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        self.check_space(bytes, reserve)?;
        let followed = self.reached.follow(changes);
        followed.map_err(|source| self.fails(io_error(&self.path, source)))?;
        if self.version < ClusterVersion::NEWEST
            && let Some(raised) = changes.iter().filter_map(version::of_change).max()
            && raised > self.version
        {
            let marked = version::write_marker(&self.path, raised);
            marked.map_err(|source| self.fails(io_error(&self.path, source)))?;
            self.version = raised;
        }
        let raw = self.ledger.write(changes);
        let mut changes = changes.iter();
        self.has_voted |= changes.any(|change| matches!(change, Change::Put(Key::Vote, _)));
        self.change_engine(|engine| engine.apply(&raw))
    }

    fn usable(&self) -> Result<(), StoreError> {
        self.failed.as_ref().map_or(Ok(()), |reason| {
            let source = io::Error::other(format!("it failed before: {reason}"));
            Err(io_error(&self.path, source))
        })
    }

    /// Remembers that `error` ended the use of this store.
    fn fails(&mut self, error: StoreError) -> StoreError {
        self.failed.get_or_insert_with(|| error.to_string());
        error
    }

    fn on_engine<T>(
        &self,
        call: impl FnOnce(&dyn Engine) -> Result<T, EngineError>,
    ) -> Result<T, StoreError> {
        let engine = self.engine.as_deref();
        guarded(&self.path, || call(engine.ok_or_else(gone)?))
    }

    fn change_engine(
        &mut self,
        call: impl FnOnce(&mut dyn Engine) -> Result<(), EngineError>,
    ) -> Result<(), StoreError> {
        let engine = self.engine.as_deref_mut();
        guarded(&self.path, || call(engine.ok_or_else(gone)?)).map_err(|error| self.fails(error))
    }
}

impl KvStore for DiskStore {
    fn write(&mut self, changes: &[Change]) -> Result<(), StoreError> {
        self.write_beside(changes, self.reserve_bytes)
    }

    fn write_at_start(&mut self, changes: &[Change]) -> Result<(), StoreError> {
        self.write_beside(changes, START_WRITE_BYTES)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.usable()?;
        self.change_engine(|engine| engine.sync())?;
        let mut confirmed = self.watermark.confirm(self.ledger.head());
        // Elections are rare, and a vote that is forgotten may be given twice.
        if std::mem::take(&mut self.has_voted) && confirmed.is_ok() {
            confirmed = self.watermark.settle();
        }
        confirmed.map_err(|source| self.fails(io_error(&self.path, source)))
    }

    fn check_writable(&mut self) -> Result<(), StoreError> {
        self.usable()?;
        match self.watermark.check_writable() {
            Err(source) if is_disk_fault(&source) => Err(io_error(&self.path, source)),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    fn latest_lineage(&self) -> Option<ControlLineage> {
        self.reached.latest()
    }

    fn get(&self, key: Key) -> Result<Option<Vec<u8>>, StoreError> {
        let key = key.to_bytes();
        let Some(sealed) = self.on_engine(|engine| engine.get(&key))? else {
            return Ok(None);
        };
        let changed = || format!("{} does not match its checksum", ledger::name(&key));
        let (value, _) = ledger::open(&key, &sealed).ok_or_else(|| self.damaged(changed()))?;
        Ok(Some(value.to_vec()))
    }

    fn entries(&self) -> Result<Vec<(u64, Vec<u8>)>, StoreError> {
        let mut entries = Vec::new();
        for (key, sealed) in self.on_engine(|engine| engine.scan())? {
            if let Some(index) = Key::entry_index(&key) {
                let changed = || format!("entry {index} does not match its checksum");
                let (value, _) =
                    ledger::open(&key, &sealed).ok_or_else(|| self.damaged(changed()))?;
                entries.push((index, value.to_vec()));
            }
        }
        Ok(entries)
    }

    fn damaged(&self, reason: String) -> StoreError {
        damaged(&self.path, reason)
    }

    fn headroom(&self) -> Result<Headroom, StoreError> {
        let (free, total) =
            files::room(&self.path).map_err(|source| io_error(&self.path, source))?;
        Ok(Headroom {
            free,
            total,
            needed: self.reserve_bytes,
        })
    }

    fn rebuild_if_wasteful(&mut self) -> Result<bool, StoreError> {
        let bytes = files::bytes_in(&self.path).map_err(|source| io_error(&self.path, source))?;
        let wasteful =
            bytes > self.small_bytes && bytes > self.ledger.bytes().saturating_mul(WASTE_FACTOR);
        if wasteful {
            self.rebuild()?;
            let left =
                files::bytes_in(&self.path).map_err(|source| io_error(&self.path, source))?;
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

/// Refuses on behalf of the store `path` if fewer than `needed_bytes` are free.
fn enough(path: &Path, free_bytes: u64, needed_bytes: u64) -> Result<(), StoreError> {
    if free_bytes < needed_bytes {
        return Err(StoreError::NoSpace {
            path: path.to_owned(),
            free_bytes,
            needed_bytes,
        });
    }
    Ok(())
}

/// Opens a folder that is in its place, and compares all that it holds with what it should hold.
fn open_folder(path: &Path, kind: StoreKind) -> Result<Opened, StoreError> {
    let blame = |reason| damaged(path, reason);
    let watermark = guarded(path, || Watermark::open(path))?;
    let (engine, records) = guarded(path, || {
        let engine = kind.open(path)?;
        let records = engine.scan()?;
        Ok((engine, records))
    })?;
    if let Some(unsupported) = ledger::unsupported(&records) {
        return Err(StoreError::Unsupported(unsupported));
    }
    let ledger = Ledger::read(&records).map_err(blame)?;
    watermark.check(ledger.head()).map_err(blame)?;
    let value = |key: Key| {
        let key = key.to_bytes();
        let sealed = records.iter().find(|(found, _)| **found == *key);
        sealed.and_then(|(_, sealed)| ledger::open(&key, sealed))
    };
    let lineage = value(Key::Lineage).map(|(value, _)| Change::Put(Key::Lineage, value.to_vec()));
    let lineage = lineage.and_then(|lineage| lineage.lineage());
    let has_entries = records
        .iter()
        .any(|(key, _)| Key::entry_index(key).is_some());
    let holds = has_entries || value(Key::Snapshot).is_some();
    Ok(Opened {
        lineage: (lineage, holds),
        engine,
        ledger,
        watermark,
    })
}

/// Builds a complete store at the building site of `path`, and reads it once.
fn build(path: &Path, kind: StoreKind, content: &[Raw], ledger: &Ledger) -> Result<(), StoreError> {
    let site = folder::building_site(path);
    let io = |source| io_error(&site, source);
    files::remove_folder(&site).map_err(io)?;
    files::create_private_folder(&site).map_err(io)?;
    let records = guarded(&site, || {
        let mut engine = kind.open(&site)?;
        engine.apply(content)?;
        engine.sync()?;
        engine.scan()
    })?;
    if Ledger::read(&records).as_ref() != Ok(ledger) {
        return Err(damaged(
            &site,
            "the rebuilt store differs from the original".to_owned(),
        ));
    }
    Watermark::create(&site, ledger.head()).map_err(io)?;
    files::sync_folder(&site).map_err(io)
}

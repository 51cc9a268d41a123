//! A file that records how many writes were acknowledged as durable.
//!
//! An engine silently drops what looks like an incomplete tail. A store with fewer writes than the
//! watermark has lost acknowledged data. The file is written after the data is synced and before
//! the acknowledgement, so it is never ahead of the data.
//!
//! Ordinary updates are not synced, so an acknowledgement costs one disk wait, not two. They survive a killed process.
//! After a power loss the watermark may be seconds old, which weakens the check but causes no false alarm.
//!
//! The file has two slots in separate blocks. One is written and synced on open and with each vote.
//! The other takes all updates in between, and a power loss may damage it.
//!
//! # Failure modes
//!
//! The ledger verifies content, so a wrong watermark never admits wrong data. It could only admit a
//! store that lost its newest writes, allowing a double vote or a lost commit.
//!
//! - A slot with a bad checksum is ignored. This covers bit flips, torn blocks and unrelated files.
//! - If the watermark is *ahead* of the store, as another store's may be, the store counts as
//!   damaged and other members restore it.
//! - If both slots are invalid, the store counts as damaged.
//! - If one slot is invalid, the other is used, the path is logged and the slot is rewritten. This
//!   must not prevent startup: one power loss could affect both nodes in a rack. The valid slot
//!   covers at least the last open or vote. Data is lost only if the engine also drops a synced
//!   tail at the same time.
//! - An *older* copy of the whole file is accepted. Restoring single files of a store is therefore
//!   unsupported.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use raft_state::Checksum;

use super::engine::EngineError;
use super::files;
use super::ledger::SummaryRecord;

const WATERMARK_FILE: &str = "watermark";
/// The distance between the two slots of the watermark file, so that they lie in different disk blocks.
const SLOT_SPACING_BYTES: u64 = 4096;
const CHECKSUM_BYTES: usize = 8;
const SLOT_BYTES: usize = SummaryRecord::ENCODED_LEN + CHECKSUM_BYTES;

/// The open watermark file, which records how many writes were acknowledged as durable.
#[derive(Debug)]
pub(super) struct SyncedWriteCountFile {
    file: File,
    path: PathBuf,
    confirmed_head: SummaryRecord,
    /// Which of the watermark file's two slots the next update is written to: 0 or 1.
    next_slot: u64,
}

impl SyncedWriteCountFile {
    /// Creates the watermark file, with `head` in both slots, in a store directory that is being built.
    pub(super) fn create(directory: &Path, head: SummaryRecord) -> io::Result<()> {
        let path = directory.join(WATERMARK_FILE);
        let file = File::create(&path)?;
        for slot in [0, 1] {
            write_slot(&file, slot, head)?;
        }
        files::sync_file(&file, &path)
    }

    /// Opens the watermark file. Returns `EngineError::Damaged` if it is missing, is a directory, or has no valid slot.
    pub(super) fn open(directory: &Path) -> Result<Self, EngineError> {
        let path = directory.join(WATERMARK_FILE);
        let wrong =
            |what: &str| EngineError::Damaged(format!("its watermark {} {what}", path.display()));
        let file = match File::options().read(true).write(true).open(&path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(wrong("is missing"));
            }
            Err(error) if error.kind() == io::ErrorKind::IsADirectory => {
                return Err(wrong("is a directory"));
            }
            Err(error) => return Err(error.into()),
        };
        let slots = (read_slot(&file, 0)?, read_slot(&file, 1)?);
        let (confirmed_head, next_slot) = match slots {
            (None, None) => return Err(wrong("cannot be read: both slots are damaged")),
            (Some(first), None) => (first, 1),
            (Some(first), Some(second)) if first.write_count > second.write_count => (first, 1),
            (Some(_) | None, Some(second)) => (second, 0),
        };
        if slots.0.is_none() || slots.1.is_none() {
            tracing::warn!(
                path = %path.display(),
                place = next_slot,
                confirmed = confirmed_head.write_count,
                "one of the watermark's two slots is damaged, possibly by a power loss; using \
                 the other slot and rewriting the damaged one"
            );
        }
        Ok(Self {
            file,
            path,
            confirmed_head,
            next_slot,
        })
    }

    /// Checks that the disk is writable by opening the watermark file for writing. After an error, ext4 refuses this
    /// even if its mount flags say `rw`.
    pub(super) fn check_writable(&self) -> io::Result<()> {
        File::options().write(true).open(&self.path).map(drop)
    }

    /// Records that all writes up to `head` are durable. The file itself is not synced.
    pub(super) fn record_durable_writes(&mut self, head: SummaryRecord) -> io::Result<()> {
        if head != self.confirmed_head {
            write_slot(&self.file, self.next_slot, head)?;
            self.confirmed_head = head;
        }
        Ok(())
    }

    /// Syncs the watermark to disk, and switches to the file's other slot so that later updates do not overwrite the
    /// synced value.
    pub(super) fn sync_and_switch_slot(&mut self) -> io::Result<()> {
        write_slot(&self.file, self.next_slot, self.confirmed_head)?;
        files::sync_data(&self.file, &self.path)?;
        self.next_slot = 1 - self.next_slot;
        Ok(())
    }

    /// Checks that a store whose write count and checksum are `head` contains every acknowledged write. The error
    /// describes the mismatch.
    pub(super) fn check_no_write_is_lost(&self, head: SummaryRecord) -> Result<(), String> {
        if head.write_count < self.confirmed_head.write_count {
            return Err(format!(
                "it contains {} of {} confirmed writes",
                head.write_count, self.confirmed_head.write_count
            ));
        }
        if head.write_count == self.confirmed_head.write_count
            && head.sum_of_record_checksums != self.confirmed_head.sum_of_record_checksums
        {
            return Err("its content differs from the confirmed writes".to_owned());
        }
        Ok(())
    }
}

fn write_slot(file: &File, slot: u64, head: SummaryRecord) -> io::Result<()> {
    let mut bytes = head.to_bytes().to_vec();
    bytes.extend_from_slice(&slot_checksum(&head.to_bytes()).to_be_bytes());
    file.write_all_at(&bytes, slot * SLOT_SPACING_BYTES)
}

fn slot_checksum(head: &[u8]) -> u64 {
    Checksum::of(&(WATERMARK_FILE, head)).0
}

fn read_slot(file: &File, slot: u64) -> io::Result<Option<SummaryRecord>> {
    let mut bytes = [0; SLOT_BYTES];
    match file.read_exact_at(&mut bytes, slot * SLOT_SPACING_BYTES) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        Err(error) => return Err(error),
    }
    let Some((head, stored)) = bytes.split_first_chunk::<{ SummaryRecord::ENCODED_LEN }>() else {
        return Ok(None);
    };
    Ok((slot_checksum(head).to_be_bytes() == *stored).then(|| SummaryRecord::from_bytes(*head)))
}

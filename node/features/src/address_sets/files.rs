//! Stores the addresses of each list and host name in a file, so that they are available when the node starts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use config::fetched::copy;
use runtime::actor::{Actor, Event};
use runtime::files::{self, ReadAccess};
use runtime::{MailboxSender, watch};
use types::Instant;

use super::state::{AddressSetState, FetchedAddressList, FetchedListsBySource, SourceKey};
use super::{AddressSetMessage, AddressSets};

pub(super) const ADDRESS_SETS_DIRECTORY: &str = "address-sets";
const DOWNLOADED_LISTS_DIRECTORY: &str = "lists";
const RESOLVED_HOST_NAMES_DIRECTORY: &str = "hosts";
const BLOCK_LISTS_DIRECTORY: &str = "domains";
const TEMPORARY_FILE_NAME: &str = "new";
/// The maximum size of a stored address list file; the largest valid list is smaller.
const MAX_FILE_BYTES: u64 = 80 << 20;
const WRITE_RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The version and checksum of the file stored for each list and host name.
type StoredFileVersions = BTreeMap<SourceKey, (u64, u64)>;

fn address_file_path(directory: &Path, key: &SourceKey) -> PathBuf {
    match key {
        SourceKey::List(set) => directory.join(DOWNLOADED_LISTS_DIRECTORY).join(set),
        SourceKey::Host(name) => directory.join(RESOLVED_HOST_NAMES_DIRECTORY).join(name),
        SourceKey::BlockList(name) => directory.join(BLOCK_LISTS_DIRECTORY).join(name),
    }
}

/// The key of each stored list. The set that uses it may have been renamed while the node was down.
pub(super) fn stored_lists(directory: &Path) -> Vec<SourceKey> {
    let files = fs::read_dir(directory.join(DOWNLOADED_LISTS_DIRECTORY));
    let names = files.into_iter().flatten().flatten();
    let names = names.filter_map(|it| it.file_name().into_string().ok());
    names.map(SourceKey::List).collect()
}

/// Reads the stored addresses of each list and host name in `keys`, skipping missing or damaged files.
pub(super) fn read_address_files<'a>(
    directory: &Path,
    keys: impl Iterator<Item = &'a SourceKey>,
) -> FetchedListsBySource {
    let mut copies = FetchedListsBySource::new();
    for key in keys.collect::<BTreeSet<_>>() {
        let path = address_file_path(directory, key);
        match read_address_file(&path) {
            Ok(copy) => drop(copies.insert(key.clone(), copy)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                tracing::warn!(%error, path = %path.display(), "cannot read the copy of an address-set");
            }
        }
    }
    copies
}

fn read_address_file(path: &Path) -> io::Result<FetchedAddressList> {
    let metadata = fs::metadata(path)?;
    if !metadata.is_file() || metadata.len() > MAX_FILE_BYTES {
        return Err(io::Error::other("it is too large or not a regular file"));
    }
    let (origin, ranges) =
        copy::read_address_set_file(&fs::read(path)?).map_err(io::Error::other)?;
    Ok(FetchedAddressList::new(
        origin,
        ranges.into_iter().collect(),
    ))
}

/// An actor that writes changed address lists to disk and deletes unused files, so that a slow disk delays no other
/// actor.
pub(super) struct AddressFileWriter {
    directory: PathBuf,
    state: watch::Receiver<AddressSetState>,
    actor_mailbox: MailboxSender<AddressSetMessage>,
    /// The version and checksum of each file on disk. `None` until the first write, because the addresses may have
    /// changed since they were loaded.
    stored_versions: Option<StoredFileVersions>,
    retry_at: Option<Instant>,
}

impl AddressFileWriter {
    pub(super) fn new(sets: &AddressSets, actor_mailbox: MailboxSender<AddressSetMessage>) -> Self {
        Self {
            directory: sets.directory.clone(),
            state: sets.state.subscribe(),
            actor_mailbox,
            stored_versions: None,
            retry_at: None,
        }
    }
}

impl Actor for AddressFileWriter {
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        self.state.changed().await.ok()
    }

    fn deadline(&self) -> Option<Instant> {
        self.retry_at
    }

    async fn handle(&mut self, _: Event<()>, now: Instant) {
        let state = self.state.get_and_mark_seen();
        let version = |(key, it): (&SourceKey, &FetchedAddressList)| {
            (key.clone(), (it.fetch_info.version, it.checksum))
        };
        let is_stored = self.stored_versions == Some(state.copies.iter().map(version).collect());
        if self.retry_at.map_or(is_stored, |at| now < at) {
            return;
        }
        let directory = self.directory.clone();
        let mut done = self.stored_versions.take().unwrap_or_default();
        let write = move || {
            (
                sync_address_files(&directory, &state.copies, &mut done),
                done,
            )
        };
        let written = tokio::task::spawn_blocking(write).await;
        let (result, done) =
            written.unwrap_or_else(|error| (Err(error.into()), StoredFileVersions::new()));
        self.stored_versions = Some(done);
        self.retry_at = result.is_err().then(|| now + WRITE_RETRY_INTERVAL);
        let describe = |error| format!("cannot write to {}: {error}", self.directory.display());
        let written = AddressSetMessage::FilesWritten(result.err().map(describe));
        let _stopping = self.actor_mailbox.send(written).await;
    }
}

fn sync_address_files(
    directory: &Path,
    copies: &FetchedListsBySource,
    stored: &mut StoredFileVersions,
) -> io::Result<()> {
    stored.retain(|key, _| copies.contains_key(key));
    let path_of = |key: &SourceKey| address_file_path(directory, key);
    let (temporary, mut result) = (directory.join(TEMPORARY_FILE_NAME), Ok(()));
    for (key, copy) in copies {
        let (path, version) = (path_of(key), (copy.fetch_info.version, copy.checksum));
        let is_stored = match stored.get(key) {
            Some(known) => *known == version,
            None => read_address_file(&path).is_ok_and(|it| it.header() == copy.header()),
        };
        if !is_stored && let Err(error) = write_address_file(&temporary, &path, copy) {
            let _may_not_exist = fs::remove_file(&temporary);
            // The file is not read again, since it is known to be outdated.
            stored.insert(key.clone(), (0, 0));
            result = Err(error);
        } else {
            stored.insert(key.clone(), version);
        }
    }
    // The file of a renamed set must outlast the write of its successor.
    let used: BTreeSet<_> = copies.keys().map(path_of).collect();
    let folders = [
        DOWNLOADED_LISTS_DIRECTORY,
        RESOLVED_HOST_NAMES_DIRECTORY,
        BLOCK_LISTS_DIRECTORY,
    ]
    .map(|it| fs::read_dir(directory.join(it)));
    for file in folders.into_iter().flatten().flatten().flatten() {
        if !used.contains(&file.path()) {
            let _never_read_again = fs::remove_file(file.path());
        }
    }
    result
}

fn write_address_file(temporary: &Path, path: &Path, copy: &FetchedAddressList) -> io::Result<()> {
    let directory = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    fs::create_dir_all(directory)?;
    // Only the owner may read the file, because the URL may contain a secret.
    files::recreate_and_sync(temporary, ReadAccess::Owner, |file| {
        copy::write_address_set_file(file, &copy.fetch_info, copy.ranges.ranges())
    })?;
    Ok(files::rename(temporary, path)?)
}

#[cfg(test)]
mod tests {
    use super::super::state::tests::{LIST_URL, list_key, single_address_copy};
    use super::*;

    #[test]
    fn address_list_file_is_updated_and_a_failed_write_keeps_the_old_file() {
        let home = tempfile::tempdir().unwrap();
        let (directory, mut stored) = (
            home.path().join(ADDRESS_SETS_DIRECTORY),
            StoredFileVersions::new(),
        );
        let on_disk = || read_address_files(&directory, [list_key()].iter()).remove(&list_key());
        let holds = |key| on_disk().is_some_and(|it| it.ranges.contains(key));
        let copies =
            |key| FetchedListsBySource::from([(list_key(), single_address_copy(LIST_URL, 1, key))]);
        sync_address_files(&directory, &copies(1), &mut stored).unwrap();
        assert!(holds(1));

        fs::create_dir(directory.join(TEMPORARY_FILE_NAME)).unwrap();
        sync_address_files(&directory, &copies(2), &mut stored).unwrap_err();
        assert!(holds(1));
        fs::remove_dir(directory.join(TEMPORARY_FILE_NAME)).unwrap();
        sync_address_files(&directory, &copies(2), &mut stored).unwrap();
        assert!(holds(2));

        fs::write(address_file_path(&directory, &list_key()), "TSET").unwrap();
        assert!(on_disk().is_none());
        sync_address_files(&directory, &FetchedListsBySource::new(), &mut stored).unwrap();
        assert!(!address_file_path(&directory, &list_key()).exists());
    }
}

//! Keeps each copy in a file, so that a node starts with it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use config::fetched::copy;

use super::AddressSets;
use super::state::{Copies, Key, SetCopy};

/// The name in the data directory.
pub(super) const DIRECTORY: &str = "address-sets";
const LISTS: &str = "lists";
const HOSTS: &str = "hosts";
const TEMPORARY: &str = "new";
/// More than the largest list takes.
const MAX_FILE_BYTES: u64 = 80 << 20;
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The version and checksum of each file.
type Stored = BTreeMap<Key, (u64, u64)>;

fn path(directory: &Path, key: &Key) -> PathBuf {
    match key {
        Key::List(set) => directory.join(LISTS).join(set),
        Key::Host(name) => directory.join(HOSTS).join(name),
    }
}

/// Reads the copies of `keys`, and skips those that are missing or damaged.
pub(super) fn read<'a>(directory: &Path, keys: impl Iterator<Item = &'a Key>) -> Copies {
    let mut copies = Copies::new();
    for key in keys {
        let path = path(directory, key);
        match read_one(&path) {
            Ok(copy) => drop(copies.insert(key.clone(), copy)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                tracing::warn!(%error, path = %path.display(), "cannot read the copy of an address-set");
            }
        }
    }
    copies
}

fn read_one(path: &Path) -> io::Result<SetCopy> {
    let metadata = fs::metadata(path)?;
    if !metadata.is_file() || metadata.len() > MAX_FILE_BYTES {
        return Err(io::Error::other("it is too large or not a regular file"));
    }
    let (origin, ranges) = copy::read(&fs::read(path)?).map_err(io::Error::other)?;
    Ok(SetCopy::new(origin, ranges.into_iter().collect()))
}

/// Writes changed copies, and deletes the files of dropped ones. It never returns.
pub(super) async fn keep(sets: &AddressSets) {
    let mut changes = sets.state.subscribe();
    // Unknown at first, because a copy may have changed since it was read.
    let mut stored = None;
    loop {
        let copies = changes.get_and_update().copies.clone();
        let versions = copies
            .iter()
            .map(|(key, it)| (key.clone(), (it.origin.version, it.checksum)));
        let wanted: Stored = versions.collect();
        if stored.as_ref() == Some(&wanted) {
            drop(copies);
            sets.state
                .send_if_modified(|it| it.file_error.take().is_some());
            let _the_sender_is_in_sets = changes.changed().await;
            continue;
        }
        let (directory, mut done) = (sets.directory.clone(), stored.unwrap_or_default());
        let write = move || (update(&directory, &copies, &mut done), done);
        let written = tokio::task::spawn_blocking(write).await;
        let (result, done) = written.unwrap_or_else(|error| (Err(error.into()), Stored::new()));
        stored = Some(done);
        let error = result
            .err()
            .map(|error| format!("cannot write to {}: {error}", sets.directory.display()));
        sets.state
            .send_modify(|it| it.file_error.clone_from(&error));
        if error.is_some() {
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}

fn update(directory: &Path, copies: &Copies, stored: &mut Stored) -> io::Result<()> {
    stored.retain(|key, _| copies.contains_key(key));
    let used: BTreeSet<_> = copies.keys().map(|it| path(directory, it)).collect();
    let folders = [LISTS, HOSTS].map(|it| fs::read_dir(directory.join(it)));
    for file in folders.into_iter().flatten().flatten().flatten() {
        if !used.contains(&file.path()) {
            let _never_read_again = fs::remove_file(file.path());
        }
    }
    let mut result = Ok(());
    for (key, copy) in copies {
        let (path, version) = (path(directory, key), (copy.origin.version, copy.checksum));
        let is_stored = match stored.get(key) {
            Some(known) => *known == version,
            None => read_one(&path).is_ok_and(|it| it.header() == copy.header()),
        };
        if !is_stored && let Err(error) = write(&directory.join(TEMPORARY), &path, copy) {
            let _may_not_exist = fs::remove_file(directory.join(TEMPORARY));
            // The file is not read again, since it is known to be outdated.
            stored.insert(key.clone(), (0, 0));
            result = Err(error);
        } else {
            stored.insert(key.clone(), version);
        }
    }
    result
}

fn write(temporary: &Path, path: &Path, copy: &SetCopy) -> io::Result<()> {
    let directory = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    fs::create_dir_all(directory)?;
    let _may_not_exist = fs::remove_file(temporary);
    // The URL may hold a key.
    let mut file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(temporary)?;
    copy::write(&mut file, &copy.origin, copy.ranges.ranges())?;
    file.sync_all()?;
    fs::rename(temporary, path)?;
    File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::super::state::tests::{URL, copy, list};
    use super::*;

    #[test]
    fn files_follow_the_copies_and_a_failed_write_keeps_the_old_one() {
        let home = tempfile::tempdir().unwrap();
        let (directory, mut stored) = (home.path().join(DIRECTORY), Stored::new());
        let on_disk = || read(&directory, [list()].iter()).remove(&list());
        let holds = |key| on_disk().is_some_and(|it| it.ranges.contains(key));
        let copies = |key| Copies::from([(list(), copy(URL, 1, key))]);
        update(&directory, &copies(1), &mut stored).unwrap();
        assert!(holds(1));

        fs::create_dir(directory.join(TEMPORARY)).unwrap();
        update(&directory, &copies(2), &mut stored).unwrap_err();
        assert!(holds(1));
        fs::remove_dir(directory.join(TEMPORARY)).unwrap();
        update(&directory, &copies(2), &mut stored).unwrap();
        assert!(holds(2));

        fs::write(path(&directory, &list()), "TSET").unwrap();
        assert!(on_disk().is_none());
        update(&directory, &Copies::new(), &mut stored).unwrap();
        assert!(!path(&directory, &list()).exists());
    }
}

//! Keeps each copy in a file, so that a node starts with it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use config::fetched::copy;
use runtime::actor::{Actor, Event};
use runtime::files::{self, Readers};
use runtime::{MailboxSender, watch};
use types::Instant;

use super::state::{Copies, Key, SetCopy, State};
use super::{AddressSets, Message};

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

/// Writes changed copies, and deletes the files of dropped ones. A slow disk delays no other actor.
pub(super) struct Writer {
    directory: PathBuf,
    state: watch::Receiver<State>,
    owner: MailboxSender<Message>,
    /// Unknown at first, because a copy may have changed since it was read.
    stored: Option<Stored>,
    retry_at: Option<Instant>,
}

impl Writer {
    pub(super) fn new(sets: &AddressSets, owner: MailboxSender<Message>) -> Self {
        Self {
            directory: sets.directory.clone(),
            state: sets.state.subscribe(),
            owner,
            stored: None,
            retry_at: None,
        }
    }
}

impl Actor for Writer {
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        self.state.changed().await.ok()
    }

    fn deadline(&self) -> Option<Instant> {
        self.retry_at
    }

    async fn handle(&mut self, _: Event<()>, now: Instant) {
        let state = self.state.get_and_update();
        let version = |(key, it): (&Key, &SetCopy)| (key.clone(), (it.origin.version, it.checksum));
        let is_stored = self.stored == Some(state.copies.iter().map(version).collect());
        if self.retry_at.map_or(is_stored, |at| now < at) {
            return;
        }
        let directory = self.directory.clone();
        let mut done = self.stored.take().unwrap_or_default();
        let write = move || (update(&directory, &state.copies, &mut done), done);
        let written = tokio::task::spawn_blocking(write).await;
        let (result, done) = written.unwrap_or_else(|error| (Err(error.into()), Stored::new()));
        (self.stored, self.retry_at) = (Some(done), result.is_err().then(|| now + RETRY_INTERVAL));
        let describe = |error| format!("cannot write to {}: {error}", self.directory.display());
        let error = result.err().map(describe);
        let _stopping = self.owner.send(Message::Written(error)).await;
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
    // The URL may hold a key.
    files::write_new(temporary, Readers::Owner, |file| {
        copy::write(file, &copy.origin, copy.ranges.ranges())
    })?;
    Ok(files::rename(temporary, path)?)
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

//! A simulated disk that can be slow or full, and loses unsynced writes in a crash.
//!
//! A crash keeps a prefix of the unsynced writes, and each write is atomic. A log-structured store
//! behaves the same way after it discards a torn write.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use raft::StoreError;
use raft::test_support::{KvStore, StoreChange, StoreKey};
use raft_state::Incarnation;

use crate::clock::Millis;
use crate::random::Random;

/// The simulated disk of one member. Clones share the contents, which persist across the member's restarts.
#[derive(Clone, Debug)]
pub struct Disk(Arc<Mutex<DiskContent>>);

#[derive(Debug)]
struct DiskContent {
    /// The synced contents, which survive any crash.
    durable: BTreeMap<StoreKey, Vec<u8>>,
    /// The contents that reads return, including unsynced writes.
    visible: BTreeMap<StoreKey, Vec<u8>>,
    unsynced: VecDeque<Vec<StoreChange>>,
    /// The incarnation (process run) that last opened the store, recorded before any other write.
    incarnation: Option<Incarnation>,
    /// The latest backup of the disk.
    backup: Option<DiskBackup>,
    /// Whether an outdated Raft store was quarantined (set aside unused) on this disk.
    has_quarantined_store: bool,
    /// The minimum and maximum duration of a sync.
    sync_latency: (Millis, Millis),
    full: bool,
    random: Random,
}

#[derive(Clone, Debug)]
struct DiskBackup {
    durable: BTreeMap<StoreKey, Vec<u8>>,
    incarnation: Option<Incarnation>,
}

/// The sync latency range of a healthy disk.
const HEALTHY_SYNC_LATENCY_RANGE: (Millis, Millis) = (Millis(0), Millis(3));

impl Disk {
    /// An empty disk.
    pub fn new(random: Random) -> Self {
        Self(Arc::new(Mutex::new(DiskContent {
            durable: BTreeMap::new(),
            visible: BTreeMap::new(),
            unsynced: VecDeque::new(),
            incarnation: None,
            backup: None,
            has_quarantined_store: false,
            sync_latency: HEALTHY_SYNC_LATENCY_RANGE,
            full: false,
            random,
        })))
    }

    /// Simulates a power failure, which loses a random number of the newest unsynced writes. Returns that number.
    pub fn crash_and_count_lost_writes(&self) -> usize {
        let mut content = self.0.lock();
        let unsynced = u64::try_from(content.unsynced.len()).unwrap_or(u64::MAX);
        let kept = content.random.between(0, unsynced);
        for _ in 0..kept {
            content.sync_oldest_write();
        }
        let lost = content.unsynced.len();
        content.unsynced.clear();
        content.visible = content.durable.clone();
        lost
    }

    /// Sets the minimum and maximum duration of a sync.
    pub fn set_sync_latency(&self, least: Millis, most: Millis) {
        self.0.lock().sync_latency = (least, most);
    }

    /// Sets whether writes fail for lack of space.
    pub fn set_full(&self, full: bool) {
        self.0.lock().full = full;
    }

    /// Restores normal latency and free space. Lost data stays lost.
    pub fn clear_slow_and_full_faults(&self) {
        let mut content = self.0.lock();
        content.sync_latency = HEALTHY_SYNC_LATENCY_RANGE;
        content.full = false;
    }

    /// Whether the disk has unsynced writes, which a crash could lose.
    pub fn has_unsynced_writes(&self) -> bool {
        !self.0.lock().unsynced.is_empty()
    }

    /// Whether the disk has an unsynced Raft vote.
    pub fn has_unsynced_vote(&self) -> bool {
        let is_vote = |change: &StoreChange| matches!(change, StoreChange::Put(StoreKey::Vote, _));
        let content = self.0.lock();
        let mut unsynced = content.unsynced.iter().flatten();
        unsynced.any(is_vote)
    }

    /// Whether the disk has an unsynced log entry.
    pub fn has_unsynced_entry(&self) -> bool {
        let is_entry =
            |change: &StoreChange| matches!(change, StoreChange::Put(StoreKey::Entry(_), _));
        let content = self.0.lock();
        let mut unsynced = content.unsynced.iter().flatten();
        unsynced.any(is_entry)
    }

    /// Whether the log entry at `index` is synced and survives any crash.
    pub fn is_entry_durable(&self, index: u64) -> bool {
        self.0.lock().durable.contains_key(&StoreKey::Entry(index))
    }

    /// Replaces the disk with an empty one.
    pub fn replace_with_empty(&self) {
        let mut content = self.0.lock();
        content.clear();
        content.has_quarantined_store = false;
    }

    /// Takes a backup of the synced contents.
    pub fn take_backup(&self) {
        let mut content = self.0.lock();
        let (durable, incarnation) = (content.durable.clone(), content.incarnation);
        content.backup = Some(DiskBackup {
            durable,
            incarnation,
        });
    }

    /// Whether a backup of the disk exists. If `earlier` is set, it must be from an earlier incarnation, since a
    /// restore within one incarnation cannot be detected.
    pub fn has_backup(&self, earlier: bool) -> bool {
        let content = self.0.lock();
        let mut copy = content.backup.iter();
        copy.any(|copy| !earlier || copy.incarnation < content.incarnation)
    }

    /// Replaces the contents with the backup, if there is one.
    pub fn restore_backup(&self) {
        let mut content = self.0.lock();
        if let Some(copy) = content.backup.clone() {
            content.clear();
            content.visible.clone_from(&copy.durable);
            content.durable = copy.durable;
            content.incarnation = copy.incarnation;
        }
    }

    /// Opens the store for the incarnation `starting`, and returns the incarnation that last used it. A store last used
    /// before the incarnation `expected` is quarantined unless `accept_outdated` is set.
    pub(crate) fn open_and_get_last_incarnation(
        &self,
        starting: Incarnation,
        expected: Option<Incarnation>,
        accept_outdated: bool,
    ) -> Option<Incarnation> {
        let mut content = self.0.lock();
        if content.incarnation.is_some() && content.incarnation < expected && !accept_outdated {
            content.clear();
            content.has_quarantined_store = true;
        }
        content.incarnation.replace(starting)
    }

    /// Whether an outdated Raft store was quarantined (set aside unused) on this disk.
    pub fn has_rejected_outdated_store(&self) -> bool {
        self.0.lock().has_quarantined_store
    }

    /// Whether any value stored on the disk contains the bytes `needle`.
    pub fn stores_byte_sequence(&self, needle: &[u8]) -> bool {
        let content = self.0.lock();
        content
            .visible
            .values()
            .any(|value| contains_bytes(value, needle))
    }
}

/// Whether `haystack` contains `needle`.
pub(crate) fn contains_bytes(haystack: &[u8], needle: &[u8]) -> bool {
    haystack
        .windows(needle.len())
        .any(|window| window == needle)
}

impl DiskContent {
    fn clear(&mut self) {
        self.unsynced.clear();
        self.durable.clear();
        self.visible.clear();
        self.incarnation = None;
    }

    fn sync_oldest_write(&mut self) {
        for change in self.unsynced.pop_front().into_iter().flatten() {
            apply_change(&mut self.durable, change);
        }
    }
}

fn apply_change(map: &mut BTreeMap<StoreKey, Vec<u8>>, change: StoreChange) {
    match change {
        StoreChange::Put(key, value) => drop(map.insert(key, value)),
        StoreChange::Delete(key) => drop(map.remove(&key)),
    }
}

impl KvStore for Disk {
    fn write(&mut self, changes: &[StoreChange]) -> Result<(), StoreError> {
        let mut content = self.0.lock();
        if content.full {
            return Err(StoreError::NoSpace {
                path: "(simulated)".into(),
                free_bytes: 0,
                needed_bytes: 1,
            });
        }
        for change in changes {
            apply_change(&mut content.visible, change.clone());
        }
        content.unsynced.push_back(changes.to_vec());
        Ok(())
    }

    async fn simulate_sync_latency(&mut self) {
        let pause = {
            let mut content = self.0.lock();
            let (least, most) = content.sync_latency;
            content.random.between(least.0, most.0)
        };
        if pause > 0 {
            tokio::time::sleep(Millis(pause).duration()).await;
        }
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        let mut content = self.0.lock();
        while !content.unsynced.is_empty() {
            content.sync_oldest_write();
        }
        Ok(())
    }

    fn get(&self, key: StoreKey) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.0.lock().visible.get(&key).cloned())
    }

    fn log_entries(&self) -> Result<Vec<(u64, Vec<u8>)>, StoreError> {
        let content = self.0.lock();
        let entry = |(key, value): (&StoreKey, &Vec<u8>)| {
            let index = StoreKey::entry_index(&key.to_bytes())?;
            Some((index, value.clone()))
        };
        Ok(content.visible.iter().filter_map(entry).collect())
    }

    fn damaged_error(&self, reason: String) -> StoreError {
        StoreError::Damaged {
            path: "(simulated)".into(),
            reason,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crash_keeps_synced_writes_and_a_prefix_of_unsynced_ones() {
        let put = |value| [StoreChange::Put(StoreKey::Vote, vec![value])];
        for seed in 0..20 {
            let mut disk = Disk::new(Random::new(seed));
            disk.write(&put(1)).unwrap();
            disk.sync().unwrap();
            disk.write(&put(2)).unwrap();
            disk.write(&put(3)).unwrap();
            let lost = disk.crash_and_count_lost_writes();
            let left = disk.get(StoreKey::Vote).unwrap().unwrap();
            assert_eq!(left, [3 - u8::try_from(lost).unwrap()]);
        }
    }

    #[test]
    fn backup_holds_synced_data_and_is_detected_by_its_incarnation() {
        let put = |value| [StoreChange::Put(StoreKey::Vote, vec![value])];
        let mut disk = Disk::new(Random::new(1));
        let incarnations = [1, 2, 3].map(Incarnation);
        assert_eq!(
            disk.open_and_get_last_incarnation(incarnations[0], None, false),
            None
        );
        disk.write(&put(1)).unwrap();
        disk.sync().unwrap();
        disk.write(&put(2)).unwrap();
        disk.take_backup();
        disk.sync().unwrap();
        assert_eq!(
            disk.open_and_get_last_incarnation(incarnations[1], Some(incarnations[0]), false),
            Some(incarnations[0])
        );

        disk.restore_backup();
        assert_eq!(disk.get(StoreKey::Vote).unwrap(), Some(vec![1]));
        assert_eq!(
            disk.open_and_get_last_incarnation(incarnations[2], Some(incarnations[1]), true),
            Some(incarnations[0])
        );
        assert!(disk.get(StoreKey::Vote).unwrap().is_some());

        disk.restore_backup();
        assert_eq!(
            disk.open_and_get_last_incarnation(incarnations[2], Some(incarnations[1]), false),
            None
        );
        assert!(disk.get(StoreKey::Vote).unwrap().is_none());
    }
}

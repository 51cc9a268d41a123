//! Tests the retention of purged configuration entries.

use super::*;
use crate::store::log::{LogStore, StoreContent};
use crate::store::{KvStore, MemoryStore};

fn log_id(index: u64) -> LogId<ControlGroup> {
    LogId::<ControlGroup>::new(LeaderId::new_committed(1, 1), index)
}

/// The log entry at `index` that commits revision `index + 1`.
fn commit_entry(index: u64) -> Entry<ControlGroup> {
    let mut entry = Entry::<ControlGroup>::new_blank(log_id(index));
    entry.payload = EntryPayload::Normal(ControlCommand::SetConfig {
        base: Revision(index),
        text: format!("on {index}"),
        author: "root".to_owned(),
        at_unix_ms: 1,
    });
    entry
}

/// A store with `commits` configuration entries, and the log read from it.
fn store_with_commits(commits: u64) -> (MemoryStore, Log<ControlGroup>) {
    let mut store = MemoryStore::default();
    let entries = (0..commits).map(|index| {
        StoreChange::Put(
            StoreKey::Entry(index),
            encode_entry::<ControlGroup>(&commit_entry(index)).unwrap(),
        )
    });
    store.write(&entries.collect::<Vec<_>>()).unwrap();
    let log = StoreContent::<ControlGroup>::read(&store).unwrap().log;
    (store, log)
}

fn retained_indexes(log: &Log<ControlGroup>) -> Vec<u64> {
    log.unreplicated.entries.keys().copied().collect()
}

#[test]
fn unreplicated_commits_stay_in_the_store_after_a_purge() {
    let (mut store, mut log) = store_with_commits(20);
    log.unreplicated.first_unreplicated = 5;
    store.write(&log.purge_up_to(9)).unwrap();
    assert_eq!(retained_indexes(&log), [5, 6, 7, 8, 9]);
    assert_eq!(log.commands().count(), 15);

    let indexes: Vec<u64> = store
        .log_entries()
        .unwrap()
        .into_iter()
        .map(|(index, _)| index)
        .collect();
    assert_eq!(indexes, (5..20).collect::<Vec<_>>());

    log.unreplicated.first_unreplicated = 8;
    assert_eq!(log.purge_up_to(9), [5, 6, 7].map(entry_deletion_change));
    assert_eq!(retained_indexes(&log), [8, 9]);
    log.unreplicated.first_unreplicated = u64::MAX;
    assert_eq!(log.purge_up_to(19).len(), 2 + 10);
    assert_eq!(log.indexes().count(), 0);
}

#[test]
fn unreplicated_commits_are_counted_only_once_their_size_reaches_the_limit() {
    let store = LogStore::<ControlGroup>::in_memory();
    store
        .log
        .write()
        .entries
        .extend((0..10).map(|index| (index, commit_entry(index))));
    let limit = 4 * MIN_BYTES_COUNTED_PER_COMMIT;
    assert_eq!(
        store.unreplicated_commit_count_if_over_limit(limit),
        Some(10)
    );
    assert_eq!(
        store.unreplicated_commit_count_if_over_limit(10 * MIN_BYTES_COUNTED_PER_COMMIT + 1),
        None
    );
    store.log.write().purge_up_to(3);
    assert_eq!(
        store.unreplicated_commit_count_if_over_limit(limit),
        Some(10),
        "purged or not"
    );
    store.mark_replicated(6);
    assert_eq!(store.unreplicated_commit_count_if_over_limit(limit), None);
    assert_eq!(
        store.unreplicated_commit_count_if_over_limit(3 * MIN_BYTES_COUNTED_PER_COMMIT),
        Some(3)
    );
    store.mark_replicated(u64::MAX);
    assert_eq!(store.unreplicated_commit_count_if_over_limit(1), None);
}

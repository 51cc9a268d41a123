//! Tests the retention of purged configuration entries.

use super::*;
use crate::store::log::{LogStore, Recovered};
use crate::store::{KvStore, MemoryStore};

fn id(index: u64) -> LogId<ControlGroup> {
    LogId::<ControlGroup>::new(LeaderId::new_committed(1, 1), index)
}

/// The commit that makes revision `index + 1`.
fn commit(index: u64) -> Entry<ControlGroup> {
    let mut entry = Entry::<ControlGroup>::new_blank(id(index));
    entry.payload = EntryPayload::Normal(ControlCommand::SetConfig {
        base: Revision(index),
        text: format!("on {index}"),
        author: "root".to_owned(),
        at_unix_ms: 1,
    });
    entry
}

/// A store with so many commits in its log, and its log.
fn log(commits: u64) -> (MemoryStore, Log<ControlGroup>) {
    let mut store = MemoryStore::default();
    let entries = (0..commits).map(|index| {
        Change::Put(
            Key::Entry(index),
            encode_entry::<ControlGroup>(&commit(index)).unwrap(),
        )
    });
    store.write(&entries.collect::<Vec<_>>()).unwrap();
    let log = Recovered::<ControlGroup>::read(&store).unwrap().log;
    (store, log)
}

fn kept(log: &Log<ControlGroup>) -> Vec<u64> {
    log.unshared.entries.keys().copied().collect()
}

#[test]
fn what_no_other_node_has_outlasts_the_log_and_a_restart() {
    let (mut store, mut log) = log(20);
    log.unshared.begin = 5;
    store.write(&log.forget(9)).unwrap();
    assert_eq!(kept(&log), [5, 6, 7, 8, 9]);
    assert_eq!(log.commands().count(), 15);

    let indexes: Vec<u64> = store
        .entries()
        .unwrap()
        .into_iter()
        .map(|(index, _)| index)
        .collect();
    assert_eq!(indexes, (5..20).collect::<Vec<_>>());

    log.unshared.begin = 8;
    assert_eq!(log.forget(9), [5, 6, 7].map(delete));
    assert_eq!(kept(&log), [8, 9]);
    log.unshared.begin = u64::MAX;
    assert_eq!(log.forget(19).len(), 2 + 10);
    assert_eq!(log.indexes().count(), 0);
}

#[test]
fn it_is_full_when_so_many_bytes_wait_for_another_node() {
    let store = LogStore::<ControlGroup>::in_memory();
    store
        .log
        .write()
        .entries
        .extend((0..10).map(|index| (index, commit(index))));
    let room = 4 * LEAST_BYTES;
    assert_eq!(store.is_full_beyond(room), Some(10));
    assert_eq!(store.is_full_beyond(10 * LEAST_BYTES + 1), None);
    store.log.write().forget(3);
    assert_eq!(store.is_full_beyond(room), Some(10), "purged or not");
    store.is_shared(6);
    assert_eq!(store.is_full_beyond(room), None);
    assert_eq!(store.is_full_beyond(3 * LEAST_BYTES), Some(3));
    store.is_shared(u64::MAX);
    assert_eq!(store.is_full_beyond(1), None);
}

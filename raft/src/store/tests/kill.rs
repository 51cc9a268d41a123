//! Acknowledged writes survive a killed process.
//!
//! The test runs itself as a child that writes and prints each acknowledgement. The parent kills it
//! and opens the store.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use super::{STORE_KINDS, SeededRng, temp_dir_preferring_tmpfs};
use crate::plan::StoreKind;
use crate::store::DiskStore;
use crate::store::keyspace::{KvStore, StoreChange, StoreKey};

/// Environment variable with the store's path. It marks the process as the child to be killed.
const STORE_PATH_ENV: &str = "TANDEM_TEST_STORE";
const KILL_ROUNDS: u64 = 60;
/// Number of entries to retain; older ones are deleted.
const RETAINED_ENTRIES: u64 = 200;

fn entry_value(index: u64) -> Vec<u8> {
    let length = if index.is_multiple_of(50) {
        30_000
    } else {
        200
    };
    SeededRng(index + 1).random_bytes(length)
}

fn last_written_index(store: &DiskStore) -> u64 {
    let vote = store.get(StoreKey::Vote).unwrap();
    vote.map_or(0, |vote| u64::from_be_bytes(vote.try_into().unwrap()))
}

/// The child process of the other tests in this module. Does nothing in a normal test run.
#[test]
fn child_process_writes_to_the_store_until_killed() {
    let Some(store_path) = std::env::var_os(STORE_PATH_ENV) else {
        return;
    };
    let store_path = Path::new(&store_path);
    let kind = STORE_KINDS
        .into_iter()
        .find(|kind| store_path.ends_with(format!("{kind:?}")))
        .unwrap();
    let mut output = std::io::stdout().lock();
    writeln!(output, "\nopening 0").unwrap();
    let mut store = DiskStore::open(store_path, kind).unwrap();
    let mut last = last_written_index(&store);
    let mut rng = SeededRng(last + 1);
    loop {
        let upto = last + 1 + rng.random_below(8);
        let mut batch = vec![StoreChange::Put(
            StoreKey::Vote,
            upto.to_be_bytes().to_vec(),
        )];
        for index in last + 1..=upto {
            batch.push(StoreChange::Put(StoreKey::Entry(index), entry_value(index)));
            batch.extend(
                index
                    .checked_sub(RETAINED_ENTRIES)
                    .map(StoreKey::Entry)
                    .map(StoreChange::Delete),
            );
        }
        store.write(&batch).unwrap();
        if rng.random_below(40) == 0 {
            store.rebuild().unwrap();
        }
        store.sync().unwrap();
        last = upto;
        writeln!(output, "confirmed {last}").unwrap();
    }
}

/// Runs the child until it has printed more than `lines` progress lines, kills it, and returns the last index it
/// acknowledged.
fn last_index_acked_before_kill(store_path: &Path, lines: u64) -> u64 {
    let me = std::env::current_exe().unwrap();
    let mut process = Command::new(me)
        .args(["--exact", "--nocapture", "--test-threads=1"])
        .arg("store::tests::kill::child_process_writes_to_the_store_until_killed")
        .env(STORE_PATH_ENV, store_path)
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let mut child_output = BufReader::new(process.stdout.take().unwrap()).lines();
    let mut confirmed = 0;
    let mut seen = 0;
    let mut killed = false;
    while let Some(Ok(line)) = child_output.next() {
        let mut words = line.split(' ');
        if let (Some("opening" | "confirmed"), Some(number)) = (words.next(), words.next())
            && let Ok(number) = number.parse()
        {
            confirmed = number;
            seen += 1;
        }
        if seen > lines && !killed {
            // Lines that the child prints before it dies also count.
            process.kill().unwrap();
            killed = true;
        }
    }
    process.wait().unwrap();
    assert!(killed, "the process ended on its own after {seen} lines");
    confirmed
}

fn check_writes_survive_kill(kind: StoreKind) {
    let directory = temp_dir_preferring_tmpfs();
    let store_path = directory.path().join(format!("{kind:?}"));
    let mut rng = SeededRng(41);
    let mut acknowledged = 0;
    for round in 0..KILL_ROUNDS {
        // In every fourth round, the child is killed while it opens the store.
        let lines = if round % 4 == 0 {
            0
        } else {
            rng.random_below(40)
        };
        acknowledged = last_index_acked_before_kill(&store_path, lines).max(acknowledged);
        if round % 4 == 1 {
            continue; // Killed again before anybody has looked.
        }
        let store = DiskStore::open(&store_path, kind).unwrap();
        let found = last_written_index(&store);
        assert!(
            found >= acknowledged,
            "{kind:?}, round {round}: {found} of {acknowledged}"
        );
        let first = found.saturating_sub(RETAINED_ENTRIES) + 1;
        let expected = (first..=found).map(|index| (index, entry_value(index)));
        assert!(
            store.log_entries().unwrap().into_iter().eq(expected),
            "{kind:?}, round {round}"
        );
    }
    assert!(acknowledged > KILL_ROUNDS, "{acknowledged}");
}

#[test]
fn sled_keeps_acknowledged_writes_when_the_process_is_killed() {
    check_writes_survive_kill(StoreKind::Sled);
}

#[test]
fn redb_keeps_acknowledged_writes_when_the_process_is_killed() {
    check_writes_survive_kill(StoreKind::Redb);
}

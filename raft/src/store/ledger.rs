//! Integrity checks of the store's content.
//!
//! Each record has a checksum. A summary record, written with every change, holds the sum of all checksums and the
//! number of writes. This detects changed, missing and stale records that the engine does not notice.

use std::collections::BTreeMap;

use raft_state::Checksum;

use super::engine::{KeyValueChange, KeyValuePair};
use super::keyspace::{StoreChange, StoreKey};
use crate::error::UnsupportedFormat;

/// The key of the summary record, which holds the store's write count and total checksum. No other key starts with `#`.
const SUMMARY_KEY: &[u8] = b"#head";
/// The format version of the store's checksummed records.
const FORMAT_VERSION: u8 = 2;
const CHECKSUM_BYTES: usize = 8;

/// The store's summary record: the number of writes and the sum of all records' checksums.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct SummaryRecord {
    pub(super) write_count: u64,
    pub(super) sum_of_record_checksums: Checksum,
}

impl SummaryRecord {
    pub(super) const ENCODED_LEN: usize = 16;

    pub(super) fn to_bytes(self) -> [u8; Self::ENCODED_LEN] {
        (u128::from(self.write_count) << 64 | u128::from(self.sum_of_record_checksums.0))
            .to_be_bytes()
    }

    pub(super) fn from_bytes(bytes: [u8; Self::ENCODED_LEN]) -> Self {
        let [write_count, sum] = [0, 8].map(|at| {
            let bytes = bytes.get(at..at + 8).and_then(|half| half.try_into().ok());
            bytes.map_or(0, u64::from_be_bytes)
        });
        Self {
            write_count,
            sum_of_record_checksums: Checksum(sum),
        }
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct RecordChecksumAndSize {
    checksum: Checksum,
    bytes: u64,
}

/// The checksum and size of every record in the store, kept in memory to detect corrupt, missing and stale records.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct ChecksumLedger {
    records: BTreeMap<Vec<u8>, RecordChecksumAndSize>,
    summary: SummaryRecord,
    total_bytes: u64,
}

impl ChecksumLedger {
    /// The initial content of a new store: only the summary record (write count and total checksum).
    pub(super) fn initial_records(&self) -> Vec<KeyValueChange> {
        vec![self.encoded_summary_record()]
    }

    /// Verifies all `records` against their own checksums and the total in the summary record, and builds the ledger.
    /// The error describes the damage.
    pub(super) fn verify_and_load(records: &[KeyValuePair]) -> Result<Self, String> {
        let mut ledger = Self::default();
        let mut head = None;
        for (key, checksummed) in records {
            let (value, sum) = verify_record(key, checksummed)
                .ok_or_else(|| format!("{} does not match its checksum", describe_key(key)))?;
            if key == SUMMARY_KEY {
                head = Some(read_summary_record(value)?);
            } else {
                ledger.insert(key.clone(), sum, value.len());
            }
        }
        let head = head.ok_or("its head record is missing")?;
        if head.sum_of_record_checksums != ledger.summary.sum_of_record_checksums {
            return Err("records are missing or stale".to_owned());
        }
        ledger.summary = head;
        Ok(ledger)
    }

    /// Updates the ledger with `changes`, and returns the checksummed records to write, including the updated summary
    /// record.
    pub(super) fn apply_changes(&mut self, changes: &[StoreChange]) -> Vec<KeyValueChange> {
        let mut raw: Vec<_> = changes.iter().map(|it| self.apply_change(it)).collect();
        self.summary.write_count += 1;
        raw.push(self.encoded_summary_record());
        raw
    }

    pub(super) const fn summary(&self) -> SummaryRecord {
        self.summary
    }

    pub(super) const fn total_bytes(&self) -> u64 {
        self.total_bytes
    }

    fn apply_change(&mut self, change: &StoreChange) -> KeyValueChange {
        match change {
            StoreChange::Put(key, value) => {
                let key = key.to_bytes();
                let (checksummed, sum) = append_checksum(&key, value);
                self.insert(key.clone(), sum, value.len());
                KeyValueChange {
                    key,
                    value: Some(checksummed),
                }
            }
            StoreChange::Delete(key) => {
                let key = key.to_bytes();
                self.remove(&key);
                KeyValueChange { key, value: None }
            }
        }
    }

    fn insert(&mut self, key: Vec<u8>, checksum: Checksum, length: usize) {
        self.remove(&key);
        let bytes = u64::try_from(key.len() + length).unwrap_or(u64::MAX);
        self.summary.sum_of_record_checksums += checksum;
        self.total_bytes = self.total_bytes.saturating_add(bytes);
        self.records
            .insert(key, RecordChecksumAndSize { checksum, bytes });
    }

    fn remove(&mut self, key: &[u8]) {
        if let Some(record) = self.records.remove(key) {
            self.summary.sum_of_record_checksums -= record.checksum;
            self.total_bytes = self.total_bytes.saturating_sub(record.bytes);
        }
    }

    fn encoded_summary_record(&self) -> KeyValueChange {
        let mut value = vec![FORMAT_VERSION];
        value.extend_from_slice(&self.summary.to_bytes());
        KeyValueChange {
            key: SUMMARY_KEY.to_vec(),
            value: Some(append_checksum(SUMMARY_KEY, &value).0),
        }
    }
}

/// The format version in the store's summary record, if that record is intact and this build does not support the
/// version.
pub(super) fn unsupported_format(records: &[KeyValuePair]) -> Option<UnsupportedFormat> {
    let (_, checksummed) = records.iter().find(|(key, _)| key == SUMMARY_KEY)?;
    let found = *verify_record(SUMMARY_KEY, checksummed)?.0.first()?;
    (found != FORMAT_VERSION).then_some(UnsupportedFormat {
        format: "ledger",
        found: found.into(),
        supported: FORMAT_VERSION.into(),
    })
}

/// Verifies the record stored under `key`, and returns its value and checksum; `None` on a mismatch.
pub(super) fn verify_record<'a>(key: &[u8], checksummed: &'a [u8]) -> Option<(&'a [u8], Checksum)> {
    let (value, stored) = checksummed.split_last_chunk::<CHECKSUM_BYTES>()?;
    let sum = Checksum::of(&(key, value));
    (sum.0.to_be_bytes() == *stored).then_some((value, sum))
}

fn append_checksum(key: &[u8], value: &[u8]) -> (Vec<u8>, Checksum) {
    let sum = Checksum::of(&(key, value));
    ([value, sum.0.to_be_bytes().as_slice()].concat(), sum)
}

fn read_summary_record(value: &[u8]) -> Result<SummaryRecord, String> {
    match value.split_first() {
        Some((&FORMAT_VERSION, head)) => head
            .try_into()
            .map(SummaryRecord::from_bytes)
            .map_err(|_| "its head record has the wrong length".to_owned()),
        Some((format, _)) => Err(format!(
            "it has format {format}, this version knows format {FORMAT_VERSION}"
        )),
        None => Err("its head record is empty".to_owned()),
    }
}

pub(super) fn describe_key(key: &[u8]) -> String {
    StoreKey::entry_index(key).map_or_else(
        || format!("the record {}", key.escape_ascii()),
        |index| format!("entry {index}"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ledger, and the records that an engine would hold, after writing `batches`.
    fn ledger_after_writes(batches: &[&[StoreChange]]) -> (ChecksumLedger, Vec<KeyValuePair>) {
        let mut ledger = ChecksumLedger::default();
        let mut held: BTreeMap<Vec<u8>, Vec<u8>> = BTreeMap::new();
        let mut apply = |batch: Vec<KeyValueChange>| {
            for KeyValueChange { key, value } in batch {
                match value {
                    Some(value) => drop(held.insert(key, value)),
                    None => drop(held.remove(&key)),
                }
            }
        };
        apply(ledger.initial_records());
        for batch in batches {
            apply(ledger.apply_changes(batch));
        }
        (ledger, held.into_iter().collect())
    }

    fn put_entry(index: u64, value: u8) -> StoreChange {
        StoreChange::Put(StoreKey::Entry(index), vec![value; 20])
    }

    #[test]
    fn checksum_ledger_loaded_from_records_equals_the_one_that_wrote_them() {
        let (ledger, records) = ledger_after_writes(&[
            &[put_entry(1, 1), put_entry(2, 2), put_entry(1, 3)],
            &[
                StoreChange::Delete(StoreKey::Entry(2)),
                StoreChange::Delete(StoreKey::Vote),
            ],
        ]);
        assert_eq!(
            ChecksumLedger::verify_and_load(&records),
            Ok(ledger.clone())
        );
        assert_eq!(
            (ledger.summary().write_count, ledger.total_bytes()),
            (2, 9 + 20)
        );
    }

    #[test]
    fn corrupted_record_is_named_in_the_error() {
        let (_, mut records) =
            ledger_after_writes(&[&[put_entry(1, 1), StoreChange::Put(StoreKey::Vote, vec![2])]]);
        for (at, name) in [(1, "entry 1"), (2, "the record vote")] {
            let sound = records.clone();
            records[at].1[0] ^= 1;
            let reason = ChecksumLedger::verify_and_load(&records).unwrap_err();
            assert_eq!(reason, format!("{name} does not match its checksum"));
            records = sound;
        }
    }

    #[test]
    fn missing_stale_extra_or_misplaced_record_is_detected() {
        let (_, before) = ledger_after_writes(&[&[put_entry(1, 1), put_entry(2, 2)]]);
        let (_, sound) =
            ledger_after_writes(&[&[put_entry(1, 1), put_entry(2, 2)], &[put_entry(2, 3)]]);
        let lost: Vec<KeyValuePair> = sound.iter().take(2).cloned().collect();
        let mut old = sound.clone();
        old[2].clone_from(&before[2]);
        let mut more = sound.clone();
        more.push((
            StoreKey::Entry(3).to_bytes(),
            append_checksum(&StoreKey::Entry(3).to_bytes(), b"x").0,
        ));
        for wrong in [&lost, &old, &more] {
            let reason = ChecksumLedger::verify_and_load(wrong).unwrap_err();
            assert_eq!(reason, "records are missing or stale");
        }
        let mut moved = sound.clone();
        moved[1].1.clone_from(&sound[2].1);
        assert_eq!(
            ChecksumLedger::verify_and_load(&moved).unwrap_err(),
            "entry 1 does not match its checksum"
        );
    }

    #[test]
    fn store_without_a_summary_record_or_with_an_unknown_format_is_refused() {
        let (_, mut records) = ledger_after_writes(&[&[put_entry(1, 1)]]);
        records[0].1 = append_checksum(SUMMARY_KEY, &[9; 17]).0;
        let reason = ChecksumLedger::verify_and_load(&records).unwrap_err();
        assert_eq!(reason, "it has format 9, this version knows format 2");
        assert_eq!(unsupported_format(&records).unwrap().format, "ledger");
        let reason = ChecksumLedger::verify_and_load(&records[1..]).unwrap_err();
        assert_eq!(reason, "its head record is missing");
        assert!(ChecksumLedger::verify_and_load(&[]).is_err());
    }
}

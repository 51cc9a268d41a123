//! Keeps the state of the uplinks in a file, so that a session and a delegated prefix survive a restart of both nodes.

use std::collections::BTreeMap;
use std::io::{self};
use std::time::Duration;

use anyhow::{Context as _, bail};
use context::NodeContext;
use context::state_file::{Format, StateFile};
use runtime::watch;
use types::{Giid, Instant};

use super::records::{Record, Records, StoredState, Version};

const FILE_NAME: &str = "uplinks.state";
const MAGIC: &[u8] = b"tandem-uplinks";
const FORMAT_VERSION: u8 = 1;
/// The shortest time between two writes, so that a provider's packets cannot keep the disk busy.
const MIN_WRITE_INTERVAL: Duration = Duration::from_millis(200);
/// A file that seems older than this was written with a wrong clock.
const MAX_PLAUSIBLE_AGE: Duration = Duration::from_hours(367 * 24);

pub(super) fn open(node: &NodeContext, records: watch::Receiver<Records>) -> StateFile<Records> {
    let format = Format {
        encode: |records, clock| Ok(encode(records, clock.now(), clock.unix_millis())?),
        decode: |bytes, clock| decode(bytes, clock.now(), clock.unix_millis()),
        differs: |one, other| versions_of(one) != versions_of(other),
        min_write_interval: MIN_WRITE_INTERVAL,
    };
    StateFile::open(
        node.bootstrap.data_directory.join(FILE_NAME),
        format,
        records,
        node.clock,
    )
}

fn versions_of(records: &Records) -> Vec<(Giid, Version)> {
    records
        .iter()
        .map(|(giid, it)| (*giid, it.state.version))
        .collect()
}

fn encode(records: &Records, now: Instant, unix_ms: u64) -> io::Result<Vec<u8>> {
    let states: BTreeMap<_, _> = records
        .iter()
        .map(|(giid, it)| (giid, it.state_at(now)))
        .collect();
    let mut bytes = [MAGIC, &[FORMAT_VERSION]].concat();
    postcard::to_extend(&(unix_ms, states), &mut bytes).map_err(io::Error::other)?;
    bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
    Ok(bytes)
}

/// Reads the records, and shortens their lifetimes by the file's age on the wall clock if that is plausible.
fn decode(bytes: &[u8], now: Instant, unix_ms: u64) -> anyhow::Result<Records> {
    let (body, checksum) = bytes.split_last_chunk().context("the file is truncated")?;
    if crc32fast::hash(body).to_be_bytes() != *checksum {
        bail!("the checksum is wrong");
    }
    let Some([FORMAT_VERSION, content @ ..]) = body.strip_prefix(MAGIC) else {
        bail!("the format is not supported");
    };
    let (written_ms, states): (u64, BTreeMap<Giid, StoredState>) = postcard::from_bytes(content)?;
    let age = Duration::from_millis(unix_ms.saturating_sub(written_ms));
    let age = if age < MAX_PLAUSIBLE_AGE {
        age
    } else {
        Duration::ZERO
    };
    let record_of = |state: StoredState| Record {
        state: state.aged(age),
        stored_at: now,
        ..Record::default()
    };
    Ok(states
        .into_iter()
        .map(|(giid, it)| (giid, record_of(it)))
        .collect())
}

#[cfg(test)]
mod tests {
    use types::NodeId;

    use super::super::records::tests::standby_record;
    use super::*;

    #[test]
    fn format_is_stable_and_any_damage_is_detected() {
        let records = Records::from([(Giid(2), standby_record(NodeId(1), 7))]);
        let bytes = encode(&records, Instant::START, 100).unwrap();
        let (body, _) = bytes.split_last_chunk::<4>().unwrap();
        assert_eq!(
            body,
            b"tandem-uplinks\x01\x64\x01\x02\x07\x01\x00\x01\xc0\x00\x02\x01\x00"
        );
        assert_eq!(decode(&bytes, Instant::START, 0).unwrap(), records);
        for position in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[position] ^= 1;
            assert!(decode(&damaged, Instant::START, 0).is_err());
            assert!(decode(&bytes[..position], Instant::START, 0).is_err());
        }
    }
}

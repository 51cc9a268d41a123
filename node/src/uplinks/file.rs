//! Keeps the state of the uplinks in a file, so that a session and a delegated prefix survive a restart of both nodes.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail};
use runtime::actor::{Actor, Event};
use runtime::files::{self, ReadAccess};
use runtime::{Clock, watch};
use types::{Giid, Instant};

use super::records::{Record, Records, StoredState, Version};

const FILE_NAME: &str = "uplinks.state";
const MAGIC: &[u8] = b"tandem-uplinks";
const FORMAT_VERSION: u8 = 1;
const WRITE_RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The shortest time between two writes, so that a provider's packets cannot keep the disk busy.
const MIN_WRITE_INTERVAL: Duration = Duration::from_millis(200);
/// A file that seems older than this was written with a wrong clock.
const MAX_PLAUSIBLE_AGE: Duration = Duration::from_hours(367 * 24);

/// The actor that rewrites the file whenever the state of an uplink has a new version.
pub(super) struct StateFile {
    path: PathBuf,
    clock: Clock,
    records: watch::Receiver<Records>,
    written_versions: Vec<(Giid, Version)>,
    is_outdated: bool,
    next_write_at: Instant,
    error: watch::Sender<Option<String>>,
}

impl StateFile {
    /// Returns the writer and the stored records. Without a usable file, the peer or the provider supplies them.
    pub(super) fn open(
        data_directory: &Path,
        records: watch::Receiver<Records>,
        clock: Clock,
    ) -> (Self, Records) {
        let path = data_directory.join(FILE_NAME);
        let stored = match files::read_bytes(&path) {
            Ok(bytes) => decode(&bytes, clock.now(), clock.unix_millis()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Records::new()),
            Err(error) => Err(error.into()),
        };
        let stored = stored.unwrap_or_else(|error| {
            tracing::warn!(file = %path.display(), %error, "cannot read the state of the uplinks; starting without it");
            Records::new()
        });
        let file = Self {
            written_versions: versions_of(&stored),
            is_outdated: false,
            next_write_at: Instant::START,
            error: watch::Sender::default(),
            path,
            clock,
            records,
        };
        (file, stored)
    }

    pub(super) fn watch_error(&self) -> watch::Receiver<Option<String>> {
        self.error.subscribe()
    }

    async fn write(&mut self) -> anyhow::Result<()> {
        let (path, records) = (self.path.clone(), self.records.get());
        let bytes = encode(&records, self.clock.now(), self.clock.unix_millis())?;
        tokio::task::spawn_blocking(move || files::replace(&path, &bytes, ReadAccess::Owner))
            .await??;
        (self.written_versions, self.is_outdated) = (versions_of(&records), false);
        Ok(())
    }
}

impl Actor for StateFile {
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        self.records.changed().await.ok()
    }

    fn deadline(&self) -> Option<Instant> {
        self.is_outdated.then_some(self.next_write_at)
    }

    async fn handle(&mut self, event: Event<()>, now: Instant) {
        if event == Event::Message(()) {
            self.is_outdated |= versions_of(&self.records.get()) != self.written_versions;
        }
        if self.is_outdated && now >= self.next_write_at {
            let error = self.write().await.err().map(|it| format!("{it:#}"));
            self.next_write_at = now
                + if error.is_some() {
                    WRITE_RETRY_INTERVAL
                } else {
                    MIN_WRITE_INTERVAL
                };
            self.error.send_if_changed(error);
        }
    }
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

//! Exchanges copies with the peer.
//!
//! Each node keeps a request for the peer's index open, and reads the copies that are newer than its own. It asks
//! only while a set is fetched, which needs cluster version 17.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use config::fetched::copy::{self, CHUNK_RANGES, Origin};

use super::state::{Header, Index, Key, MAX_TOTAL_RANGES, SetCopy};
use super::{AddressSetTask, AddressSets};
use crate::peer::rpc::{PeerClient, Request, is_reachable};

/// How long the peer holds a request for an unchanged index.
const HOLD_TIME: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(3);
/// The pause between two requests for the index.
const PAUSE: Duration = Duration::from_millis(200);

impl AddressSets {
    /// Answers [`Request::AddressSetIndex`].
    pub(crate) async fn index(&self, known: Option<u64>) -> Option<(u64, Index)> {
        let mut changes = self.state.subscribe();
        let next = async {
            loop {
                let index = changes.get_and_update().index();
                let mut hasher = DefaultHasher::new();
                index.hash(&mut hasher);
                if known != Some(hasher.finish()) {
                    return Some((hasher.finish(), index));
                }
                changes.changed().await.ok()?;
            }
        };
        tokio::time::timeout(HOLD_TIME, next).await.ok()?
    }

    /// Answers [`Request::AddressSetRanges`].
    pub(crate) fn chunk(&self, checksum: u64, first: usize) -> Option<Bytes> {
        let copy = self.find(checksum)?;
        let rest = copy.ranges.ranges().get(first..)?;
        Some(copy::encode_ranges(rest.chunks(CHUNK_RANGES).next()?).into())
    }

    fn find(&self, checksum: u64) -> Option<SetCopy> {
        let state = self.state.get();
        let mut copies = state.copies.values();
        copies.find(|it| it.checksum == checksum).cloned()
    }
}

/// Follows the peer's copies. It never returns.
pub(super) async fn pull(task: &AddressSetTask) {
    let (state, mut known) = (&task.sets.state, None);
    loop {
        task.wait_for_sources().await;
        let request = Request::AddressSetIndex(known);
        match task.peer.call(request, TIMEOUT).await {
            Ok(None) => {}
            Ok(Some((digest, index))) => {
                known = Some(digest);
                state.send_modify(|it| it.peer = Some(index));
            }
            Err(_) => {
                known = None;
                // A peer that runs but does not answer counts as one without copies.
                let peer = task.peer.site.peer();
                let peer = peer.filter(|it| is_reachable(&task.peer.cluster, it.name.as_str()));
                state.send_if_modified(|it| {
                    it.peer = peer.map(|_| Index::default());
                    false
                });
            }
        }
        let mut newer = Vec::new();
        // No task waits for the differences.
        state.send_if_modified(|state| {
            state.compare(task.clock.now());
            let offered = state.peer.iter().flat_map(|it| &it.copies);
            let wanted = offered.filter(|(key, header)| state.wants(key, header));
            newer.extend(wanted.map(|(key, header)| (key.clone(), header.clone())));
            false
        });
        for (key, header) in newer {
            if let Err(error) = take(task, &key, header).await {
                tracing::debug!(%error, %key, "cannot read the peer's copy");
                break;
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn take(task: &AddressSetTask, key: &Key, header: Header) -> Result<()> {
    let origin = Origin {
        version: header.version,
        fetched_unix_ms: header.fetched_unix_ms,
        url: header.url.clone(),
    };
    let copy = match task.sets.find(header.checksum) {
        Some(same) => SetCopy { origin, ..same },
        None => transfer(&task.peer, &header, origin).await?,
    };
    task.sets.state.send_modify(|state| {
        state.offer(key, copy);
        state.differences.remove(key);
    });
    Ok(())
}

async fn transfer(peer: &PeerClient, header: &Header, origin: Origin) -> Result<SetCopy> {
    ensure!(header.ranges <= MAX_TOTAL_RANGES, "it is too large");
    let (checksum, mut ranges) = (header.checksum, Vec::with_capacity(header.ranges));
    while ranges.len() < header.ranges {
        let first = ranges.len();
        let request = Request::AddressSetRanges { checksum, first };
        let chunk: Option<Bytes> = peer.call(request, TIMEOUT).await?;
        let chunk = chunk.filter(|it| !it.is_empty());
        copy::decode_ranges(&chunk.context("it has been replaced")?, &mut ranges)?;
    }
    let build = move || SetCopy::new(origin, ranges.into_iter().collect());
    let copy = tokio::task::spawn_blocking(build).await?;
    ensure!(copy.checksum == checksum, "its checksum is wrong");
    Ok(copy)
}

//! Exchanges copies with the peer.
//!
//! Each node fetches the peer's index, and then the copies that are newer than its own. The request carries a digest of
//! the sender's index, so it also announces a change.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use config::fetched::copy::{self, CHUNK_RANGES, Origin};
use runtime::{MailboxSender, watch};

use super::state::{Header, Index, MAX_TOTAL_RANGES, SetCopy, State};
use super::{AddressSets, Message};
use crate::peer::replicator::{Outcome, Stream};
use crate::peer::rpc::{PeerClient, Request};

const TIMEOUT: Duration = Duration::from_secs(3);
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

impl AddressSets {
    /// Answers [`Request::AddressSetIndex`].
    pub(crate) fn index(&self, peer_digest: u64) -> Index {
        self.peer_digest.send_if_changed(peer_digest);
        self.state.get().index()
    }

    /// Answers [`Request::AddressSetRanges`].
    pub(crate) fn chunk(&self, checksum: u64, first: usize) -> Option<Bytes> {
        let copy = self.state.get().find(checksum)?;
        let rest = copy.ranges.ranges().get(first..)?;
        Some(copy::encode_ranges(rest.chunks(CHUNK_RANGES).next()?).into())
    }
}

pub(super) struct CopyStream {
    pub(super) state: watch::Receiver<State>,
    pub(super) peer_digest: watch::Receiver<u64>,
    pub(super) owner: MailboxSender<Message>,
    pub(super) peer: PeerClient,
}

impl Stream for CopyStream {
    const ACTOR: &'static str = "address-set replication";
    const LABEL: &'static str = "address-sets";
    const PAUSE: Duration = Duration::from_millis(200);

    /// Sources need cluster version 17, so no older peer gets a request.
    fn refresh_interval(&self) -> Option<Duration> {
        (!self.state.get().sources.is_empty()).then_some(REFRESH_INTERVAL)
    }

    async fn changed(&mut self) -> Result<(), watch::Closed> {
        // Cancel safe: both branches only wait.
        tokio::select! {
            result = self.state.changed() => result,
            result = self.peer_digest.changed() => result,
        }
    }

    async fn exchange(&mut self) -> Outcome {
        let digest = BuildHasherDefault::<DefaultHasher>::new().hash_one(self.state.get().index());
        let request = Request::AddressSetIndex(digest);
        let Ok(index) = self.peer.call::<Index>(request, TIMEOUT).await else {
            // A peer that runs but does not answer counts as one without copies.
            let index = self.peer.reachable_peer().map(|_| Index::default());
            let _stopping = self.owner.send(Message::PeerIndex(index)).await;
            return Outcome::Failed;
        };
        let offered = index.copies.clone();
        let _stopping = self.owner.send(Message::PeerIndex(Some(index))).await;
        for (key, header) in offered {
            if !self.state.get().wants(&key, &header) {
                continue;
            }
            match self.read(&header).await {
                Ok(copy) => drop(self.owner.send(Message::PeerCopy(key, copy)).await),
                Err(error) => {
                    tracing::debug!(%error, %key, "cannot read the peer's copy");
                    return Outcome::Failed;
                }
            }
        }
        Outcome::Complete
    }

    async fn peer_lost(&mut self) {
        let _stopping = self.owner.send(Message::PeerIndex(None)).await;
    }
}

impl CopyStream {
    /// Transfers the peer's copy, unless this node has one with the same addresses.
    async fn read(&self, header: &Header) -> Result<SetCopy> {
        let origin = Origin {
            version: header.version,
            fetched_unix_ms: header.fetched_unix_ms,
            url: header.url.clone(),
        };
        if let Some(same) = self.state.get().find(header.checksum) {
            return Ok(SetCopy { origin, ..same });
        }
        ensure!(header.ranges <= MAX_TOTAL_RANGES, "it is too large");
        let (checksum, mut ranges) = (header.checksum, Vec::with_capacity(header.ranges));
        while ranges.len() < header.ranges {
            let first = ranges.len();
            let request = Request::AddressSetRanges { checksum, first };
            let chunk: Option<Bytes> = self.peer.call(request, TIMEOUT).await?;
            let chunk = chunk.filter(|it| !it.is_empty());
            copy::decode_ranges(&chunk.context("it has been replaced")?, &mut ranges)?;
        }
        let build = move || SetCopy::new(origin, ranges.into_iter().collect());
        let copy = tokio::task::spawn_blocking(build).await?;
        ensure!(copy.checksum == checksum, "its checksum is wrong");
        Ok(copy)
    }
}

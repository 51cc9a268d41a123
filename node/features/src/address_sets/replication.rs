//! Replicates fetched address lists and resolved host names between the nodes.
//!
//! Each node requests the peer's index, and then the copies that are newer than its own. The request carries a digest
//! of the sender's index, so it also announces a change.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use config::fetched::copy::{self, FetchInfo, MAX_RANGES_PER_MESSAGE_OR_WRITE};
use context::Setup;
use context::peer::replicator::{ExchangeOutcome, ReplicationStream};
use context::peer::{PeerCall, PeerClient};
use runtime::{MailboxSender, watch};

use super::state::{
    AddressListHeader, AddressListIndex, AddressSetState, FetchedAddressList, MAX_TOTAL_RANGES,
};
use super::{AddressSetMessage, AddressSets};

const PEER_RPC_TIMEOUT: Duration = Duration::from_secs(3);
const PEER_INDEX_REFRESH_INTERVAL: Duration = Duration::from_secs(5);

/// Fetches the peer's index, and announces the digest of the sender's.
const INDEX: PeerCall<u64, AddressListIndex> = PeerCall::new(10);
/// Fetches one chunk of the copy that has a checksum, starting at a range number.
const RANGES: PeerCall<(u64, usize), Option<Bytes>> = PeerCall::new(11);

pub(super) fn start(
    setup: &mut Setup<'_>,
    sets: &AddressSets,
    actor_mailbox: MailboxSender<AddressSetMessage>,
) {
    setup
        .peer_handlers
        .answer(INDEX, sets, |sets, peer_digest| {
            sets.peer_index_digest.send_if_changed(peer_digest);
            sets.state.get().fetched_list_index()
        });
    setup
        .peer_handlers
        .answer(RANGES, sets, |sets, (checksum, first)| {
            let copy = sets.state.get().find_by_checksum(checksum)?;
            let rest = copy.ranges.ranges().get(first..)?;
            Some(copy::encode_ranges(rest.chunks(MAX_RANGES_PER_MESSAGE_OR_WRITE).next()?).into())
        });
    setup.stream(AddressSetReplication {
        state: sets.state.subscribe(),
        peer_index_digest: sets.peer_index_digest.subscribe(),
        actor_mailbox,
        peer: setup.node.peer.clone(),
    });
}

struct AddressSetReplication {
    state: watch::Receiver<AddressSetState>,
    peer_index_digest: watch::Receiver<u64>,
    actor_mailbox: MailboxSender<AddressSetMessage>,
    peer: PeerClient,
}

impl ReplicationStream for AddressSetReplication {
    const ACTOR_NAME: &'static str = "address-set replication";
    const METRIC_LABEL: &'static str = "address-sets";
    const MIN_EXCHANGE_INTERVAL: Duration = Duration::from_millis(200);

    /// The interval for polling the peer, or `None` if no set has a URL or host name.
    fn refresh_interval(&self) -> Option<Duration> {
        (!self.state.get().source_settings.is_empty()).then_some(PEER_INDEX_REFRESH_INTERVAL)
    }

    async fn changed(&mut self) -> Result<(), watch::Closed> {
        // Cancel safe: both branches only wait.
        tokio::select! {
            result = self.state.changed() => result,
            result = self.peer_index_digest.changed() => result,
        }
    }

    async fn exchange(&mut self) -> ExchangeOutcome {
        let digest = BuildHasherDefault::<DefaultHasher>::new()
            .hash_one(self.state.get().fetched_list_index());

        let Ok(index) = self.peer.call(INDEX, digest, PEER_RPC_TIMEOUT).await else {
            // A peer that runs but does not answer counts as one without copies.
            let index = self
                .peer
                .reachable_peer()
                .map(|_| AddressListIndex::default());
            self.notify(AddressSetMessage::PeerIndex(index)).await;
            return ExchangeOutcome::Failed;
        };
        let offered = index.copies.clone();
        self.notify(AddressSetMessage::PeerIndex(Some(index))).await;
        for (key, header) in offered {
            if !self.state.get().should_replace_local_list(&key, &header) {
                continue;
            }
            match self.fetch_from_peer(&header).await {
                Ok(copy) => self.notify(AddressSetMessage::PeerCopy(key, copy)).await,
                Err(error) => {
                    tracing::debug!(%error, %key, "cannot read the peer's copy");
                    return ExchangeOutcome::Failed;
                }
            }
        }
        ExchangeOutcome::Complete
    }

    async fn peer_lost(&mut self) {
        self.notify(AddressSetMessage::PeerIndex(None)).await;
    }
}

impl AddressSetReplication {
    async fn notify(&self, message: AddressSetMessage) {
        let _stopping = self.actor_mailbox.send(message).await;
    }

    /// Downloads the peer's address list that `header` describes, unless this node has one with the same checksum.
    async fn fetch_from_peer(&self, header: &AddressListHeader) -> Result<FetchedAddressList> {
        let fetch_info = FetchInfo {
            version: header.version,
            fetched_unix_ms: header.fetched_unix_ms,
            url: header.url.clone(),
        };
        if let Some(same) = self.state.get().find_by_checksum(header.checksum) {
            return Ok(FetchedAddressList { fetch_info, ..same });
        }
        ensure!(header.range_count <= MAX_TOTAL_RANGES, "it is too large");
        let (checksum, mut ranges) = (header.checksum, Vec::with_capacity(header.range_count));
        while ranges.len() < header.range_count {
            let first = ranges.len();
            let chunk = self
                .peer
                .call(RANGES, (checksum, first), PEER_RPC_TIMEOUT)
                .await?;
            let chunk = chunk.filter(|it| !it.is_empty());
            copy::decode_ranges(&chunk.context("it has been replaced")?, &mut ranges)?;
        }
        let build = move || FetchedAddressList::new(fetch_info, ranges.into_iter().collect());
        let copy = tokio::task::spawn_blocking(build).await?;
        ensure!(copy.checksum == checksum, "its checksum is wrong");
        Ok(copy)
    }
}

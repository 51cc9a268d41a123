//! Request types and client for management calls to the peer node.

use std::time::Duration;

use alarms::VersionVector;
use archive::ReplicaPosition;
use ops::RelayedCall;
use raft::Cluster;
use raft::test_support::RpcFailure;
use raft_state::VersionedEncoding;
use runtime::trace::EXPORTED_SPAN_TARGET;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tracing::{Instrument as _, Span};

use crate::process::site::{NodeIdentity, Peer};

/// Maximum number of journal entries in one reply to the peer, kept small because heartbeats share the link.
pub(crate) const MAX_JOURNAL_BATCH: usize = 500;

/// A request to the peer. Each variant documents its response; append new variants at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Relays an operator's API call. Reply: [`ops::RelayedReply`].
    Relay(RelayedCall),
    /// Validates a configuration on the peer. Reply: `Option<String>`, the reason for rejecting it.
    ValidateConfig(String),
    /// An unused variant that preserves the wire numbers of the later ones. It gets no reply.
    Reserved,
    /// Fetches the peer's metric samples that the sender lacks. Reply: [`archive::FrameBatch`].
    Metrics(ReplicaPosition),
    /// An encoded WebSocket session replication message. Reply: the encoded response.
    Sessions(bytes::Bytes),
    /// Fetches the journal entries newer than this version vector. Reply: `Vec<`[`alarms::Entry`]`>`.
    Journal(VersionVector),
    /// Replicates DHCP lease changes. Reply: `Option<`[`dhcp::Acknowledgement`]`>`.
    Leases(dhcp::LeaseUpdate),
    /// Waits until the peer has applied this revision. Reply: `bool`, false after a timeout.
    Applied(types::Revision),
    /// Replicates the sender's multicast memberships and routes. Reply: `()`.
    Multicast(multicast::Snapshot),
    /// Deletes the listed sessions that the peer owns. Reply: the number deleted, and the IDs of which it holds a
    /// replica.
    DeleteSessions(Vec<types::SessionId>),
    /// Fetches the peer's index of address sets, and announces the digest of the sender's. Reply: `AddressListIndex`.
    AddressSetIndex(u64),
    /// Fetches a chunk of the address set with `checksum`, starting at range number `first`. Reply: `Option<Bytes>`.
    AddressSetRanges { checksum: u64, first: usize },
    /// Replicates what the active node knows about its paths to peer routers. Reply: `()`.
    PeerPaths(Vec<types::peering::PeerPathRecord>),
    /// Replicates the sender's BFD sessions with routing neighbours. Reply: `()`.
    BfdSessions(Vec<bfd::NeighborCheckpoint>),
    /// The sender's encoded records of the PPPoE and IPv6 uplinks. Reply: `Bytes`, the peer's records.
    Uplinks(bytes::Bytes),
    /// Fetches the peer's own view of its uplinks. Reply: `Vec<u8>`, an encoded [`proto::ops::UplinksReply`].
    ShowUplinks,
    /// The sender's encoded records of the tunnels. Reply: `Bytes`, the peer's records.
    Tunnels(bytes::Bytes),
    /// Fetches the traffic per client that the peer has forwarded. Reply: `ClientTrafficTable`.
    ClientTraffic,
    /// The prefixes that the sender has learned through tunnels, as JSON. Reply: `()`.
    TunnelNetworks(bytes::Bytes),
    /// The sender's generated HTTPS certificates. Reply: those of the peer.
    WebCertificates(ops::web::CertificateRecords),
    /// The ended logins that the sender knows. Reply: those of the peer.
    Logouts(access::Logouts),
    /// Makes the peer fetch the sender's new journal entries. Reply: `()`, once it has merged them.
    FetchJournal,
}

impl Request {
    /// The tracing span for this request on one `side` of the call, `client` or `server`. Periodic requests have none.
    pub(crate) fn span(&self, side: &str) -> Span {
        if matches!(self, Self::Relay(_)) {
            tracing::info_span!(target: EXPORTED_SPAN_TARGET, "peer.relay", otel.kind = side)
        } else if matches!(self, Self::ValidateConfig(_)) {
            tracing::info_span!(target: EXPORTED_SPAN_TARGET, "peer.validate", otel.kind = side)
        } else {
            Span::none()
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Envelope<T>(pub(crate) T);

impl<T: Serialize + DeserializeOwned> VersionedEncoding for Envelope<T> {
    const VERSION: u8 = 1;
}

pub(crate) fn encode_peer_message<T: Serialize + DeserializeOwned>(content: T) -> Option<Vec<u8>> {
    Envelope(content).encode().ok()
}

/// A member is considered unreachable after this long without a Raft message.
pub(crate) const RAFT_SILENCE_UNTIL_UNREACHABLE: Duration = Duration::from_secs(2);

/// Whether the control group has recently received a message from the member `name`.
pub(crate) fn is_reachable(cluster: &Cluster, name: &str) -> bool {
    let status = cluster.control.status();
    let mut members = status.members.iter();
    let found = members.find(|member| member.name.as_str() == name);
    let last_seen_ago = found.and_then(|member| member.last_seen_ago);
    last_seen_ago.is_some_and(|ago| ago < RAFT_SILENCE_UNTIL_UNREACHABLE)
}

#[derive(Clone)]
pub(crate) struct PeerClient {
    pub(crate) site: NodeIdentity,
    pub(crate) cluster: Cluster,
}

impl PeerClient {
    pub(crate) fn reachable_peer(&self) -> Option<Peer> {
        let peer = self.site.peer();
        peer.filter(|it| is_reachable(&self.cluster, it.name.as_str()))
    }

    /// Sends a request to the peer and decodes the reply. Fails at once if the peer is unreachable.
    pub(crate) async fn call<T: Serialize + DeserializeOwned>(
        &self,
        request: Request,
        timeout: Duration,
    ) -> Result<T, RpcFailure> {
        let span = request.span("client");
        let (peer, rpc) = (self.reachable_peer(), &self.cluster.peer_rpc);
        let (Some(peer), Some(rpc), Some(request)) = (peer, rpc, encode_peer_message(request))
        else {
            return Err(RpcFailure::NotSent("the peer is unreachable".to_owned()));
        };
        let call = rpc.call(peer.id, request.into(), timeout);
        let reply = call.instrument(span).await?;
        let Envelope(reply) =
            Envelope::decode(&reply).map_err(|error| RpcFailure::Broken(error.to_string()))?;
        Ok(reply)
    }
}

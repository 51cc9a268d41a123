//! Sends calls to the other node.

use std::time::Duration;

use raft::Cluster;
use raft::test_support::RpcFailure;
use tracing::Instrument as _;
use types::NodeId;

use super::call::{Payload, PeerCall, decode, encode};
use crate::identity::{NodeIdentity, Peer};

/// A member is considered unreachable after this long without a Raft message.
pub const RAFT_SILENCE_UNTIL_UNREACHABLE: Duration = Duration::from_secs(2);

/// Whether the control group has recently received a message from the member `name`.
pub fn is_reachable(cluster: &Cluster, name: &str) -> bool {
    let status = cluster.control.status();
    let mut members = status.members.iter();
    let found = members.find(|member| member.name.as_str() == name);
    let last_seen_ago = found.and_then(|member| member.last_seen_ago);
    last_seen_ago.is_some_and(|ago| ago < RAFT_SILENCE_UNTIL_UNREACHABLE)
}

#[derive(Clone)]
pub struct PeerClient {
    pub site: NodeIdentity,
    pub cluster: Cluster,
}

impl PeerClient {
    pub fn reachable_peer(&self) -> Option<Peer> {
        let peer = self.site.peer();
        peer.filter(|it| is_reachable(&self.cluster, it.name.as_str()))
    }

    /// Sends a request to the peer and decodes the reply. Fails at once if the peer is unreachable.
    pub async fn call<Q: Payload, R: Payload>(
        &self,
        call: PeerCall<Q, R>,
        request: Q,
        timeout: Duration,
    ) -> Result<R, RpcFailure> {
        let peer = self.reachable_peer().ok_or_else(unreachable)?;
        self.call_member(peer.id, call, request, timeout).await
    }

    /// Sends a request to any member. A witness answers only the steps of a rollout.
    pub async fn call_member<Q: Payload, R: Payload>(
        &self,
        member: NodeId,
        call: PeerCall<Q, R>,
        request: Q,
        timeout: Duration,
    ) -> Result<R, RpcFailure> {
        let (Some(rpc), Ok(request)) = (&self.cluster.peer_rpc, encode((call.number, request)))
        else {
            return Err(unreachable());
        };
        let reply = rpc.call(member, request.into(), timeout);
        let reply = reply.instrument((call.span)("client")).await?;
        decode(&reply).map_err(|error| RpcFailure::Broken(error.to_string()))
    }
}

fn unreachable() -> RpcFailure {
    RpcFailure::NotSent("the peer is unreachable".to_owned())
}

//! Sends requests to one member, with header, channel and timeout.

use std::sync::Arc;
use std::time::Duration;

use proto::raft::{Header, Kind, Request};
use serde::Serialize;
use serde::de::DeserializeOwned;
use types::NodeId;

use super::witness_order::WitnessOrder;
use crate::group::{Group, GroupName, MemberId};
use crate::peers::local::LocalState;
use crate::peers::traces::{self, ClientSpan};
use crate::plan::{GroupTiming, MemberKind};
use crate::protocol::codec::decode_reply;
use crate::protocol::transport::{Peers, RpcFailure, TrafficClass};
use crate::protocol::{checksum, entry_run, version};
use crate::store::encode;

/// Creates the RPC clients of one Raft instance.
pub(crate) struct ClientFactory {
    pub(crate) local: Arc<LocalState>,
    pub(crate) peers: Peers,
    pub(crate) id: MemberId,
    pub(crate) generation: u64,
    /// Delays entries to the witness until a node has them.
    pub(crate) witness_order: WitnessOrder,
}

impl ClientFactory {
    pub(super) fn client<G: Group>(&self, target: u64, class: TrafficClass) -> Client {
        let to = MemberId::from_u64(target).map(|member| member.node);
        let strips_payload = to.is_none_or(|node| self.local.kind_of(node) == MemberKind::Witness);
        #[cfg(feature = "mutants")]
        let strips_payload = strips_payload
            && !crate::mutants::is_enabled(crate::mutants::Mutant::WitnessGetsPayload);
        Client {
            local: Arc::clone(&self.local),
            group: G::NAME,
            header: Header {
                cluster_id: self.local.cluster_id.clone(),
                group: G::NAME.wire(),
                target,
                source: self.id.to_u64(),
                generation: self.generation,
                protocol: version::PROTOCOL,
            },
            peers: Arc::clone(&self.peers),
            to,
            strips_payload,
            witness_order: self.witness_order.clone(),
            class,
        }
    }
}

/// Sends requests of one group to one member.
#[derive(Clone)]
pub(super) struct Client {
    pub(super) local: Arc<LocalState>,
    pub(super) group: GroupName,
    pub(super) header: Header,
    pub(super) peers: Peers,
    pub(super) to: Option<NodeId>,
    /// Whether the target is a witness, which receives entries without their payload.
    pub(super) strips_payload: bool,
    pub(super) witness_order: WitnessOrder,
    pub(super) class: TrafficClass,
}

impl Client {
    pub(super) fn to(&self) -> Result<NodeId, RpcFailure> {
        self.to
            .ok_or_else(|| RpcFailure::NotSent("unknown member ID".to_owned()))
    }

    pub(super) fn is_reachable(&self) -> bool {
        self.to.is_some_and(|node| self.local.is_reachable(node))
    }

    /// The group and the Raft node ID of the target.
    pub(super) const fn target_key(&self) -> (GroupName, u64) {
        (self.group, self.header.target)
    }

    pub(super) fn timing(&self) -> GroupTiming {
        self.local.timing.of(self.group)
    }

    pub(super) fn record_acknowledgement(&self) {
        let now = self.local.clock.now();
        self.local.acknowledged.record(self.target_key(), now);
    }

    pub(super) fn request(&self, kind: Kind, payload: Vec<u8>) -> Request {
        self.request_with_form(kind, entry_run::FORM_PLAIN, payload)
    }

    pub(super) fn request_with_form(&self, kind: Kind, form: u32, payload: Vec<u8>) -> Request {
        let kind = kind.into();
        Request {
            header: Some(self.header.clone()),
            kind,
            form,
            digest: Some(checksum::of_request(&self.header, (kind, form), &payload)),
            payload: payload.into(),
            trace: None,
        }
    }

    /// The client span of an RPC to the member.
    pub(super) fn span(&self, kind: Kind) -> tracing::Span {
        let peer = self.to.map(|node| self.local.name_of(node));
        let peer = peer.unwrap_or_default();
        traces::rpc_span(kind, "client", &self.group.to_string(), &peer)
    }

    /// Sends one request and decodes its reply, within `timeout`.
    pub(super) async fn call<Q: Serialize + Sync, A: DeserializeOwned>(
        &self,
        kind: Kind,
        class: TrafficClass,
        message: &Q,
        timeout: Duration,
    ) -> Result<A, RpcFailure> {
        let payload = encode(message).map_err(|error| RpcFailure::NotSent(error.to_string()))?;
        let is_traced = matches!(kind, Kind::Vote | Kind::TransferLeader)
            || (kind == Kind::Propose && traces::current().is_some());
        let span = ClientSpan(is_traced.then(|| self.span(kind)));
        let request = Request {
            trace: span.context(),
            ..self.request(kind, payload)
        };
        let reply = self.peers.call(self.to()?, class, request, timeout).await?;
        span.answered();
        decode_reply(&reply)
    }
}

//! Sends requests to one member, with header, channel and timeout.

use std::sync::Arc;
use std::time::Duration;

use proto::raft::{Header, Kind, Request};
use serde::Serialize;
use serde::de::DeserializeOwned;
use types::NodeId;

use super::witness_order::WitnessSendGate;
use crate::group::{Group, GroupName, MemberId};
use crate::peers::local::LocalState;
use crate::peers::traces::{self, ClientSpan};
use crate::plan::{GroupTiming, MemberKind};
use crate::protocol::codec::decode_reply;
use crate::protocol::transport::{RpcFailure, SharedTransport, TrafficClass};
use crate::protocol::{checksum, entry_run, version};
use crate::store::encode;

pub(crate) struct ClientFactory {
    pub(crate) local: Arc<LocalState>,
    pub(crate) transport: SharedTransport,
    pub(crate) local_id: MemberId,
    pub(crate) log_generation: u64,
    /// Holds back log entries to the witness until a full node has them.
    pub(crate) witness_send_gate: WitnessSendGate,
}

impl ClientFactory {
    pub(super) fn client<G: Group>(&self, target: u64, traffic_class: TrafficClass) -> Client {
        let target_node = MemberId::from_u64(target).map(|member| member.node);
        let is_witness = |node| self.local.kind_of(node) == MemberKind::Witness;
        let target_is_witness = target_node.is_none_or(is_witness);
        #[cfg(feature = "mutants")]
        let target_is_witness = target_is_witness
            && !crate::mutants::is_enabled(crate::mutants::Mutant::WitnessGetsPayload);
        Client {
            local: Arc::clone(&self.local),
            group: G::NAME,
            header: Header {
                cluster_id: self.local.cluster_id.clone(),
                group: G::NAME.to_wire(),
                target,
                source: self.local_id.to_u64(),
                generation: self.log_generation,
                protocol: version::PROTOCOL_VERSION,
            },
            transport: Arc::clone(&self.transport),
            target_node,
            target_is_witness,
            witness_send_gate: self.witness_send_gate.clone(),
            traffic_class,
        }
    }
}

#[derive(Clone)]
pub(super) struct Client {
    pub(super) local: Arc<LocalState>,
    pub(super) group: GroupName,
    pub(super) header: Header,
    pub(super) transport: SharedTransport,
    pub(super) target_node: Option<NodeId>,
    /// Whether the target is a witness, which receives entries without their payload.
    pub(super) target_is_witness: bool,
    pub(super) witness_send_gate: WitnessSendGate,
    pub(super) traffic_class: TrafficClass,
}

impl Client {
    pub(super) fn target_node(&self) -> Result<NodeId, RpcFailure> {
        let reason = match self.target_node {
            Some(node) if self.local.may_send_raft_requests_to(node) => return Ok(node),
            Some(_) => "the member has not reported a supported version",
            None => "unknown member ID",
        };
        Err(RpcFailure::NotSent(reason.to_owned()))
    }

    pub(super) fn is_reachable(&self) -> bool {
        self.target_node
            .is_some_and(|node| self.local.is_reachable(node))
    }

    pub(super) const fn group_and_target_id(&self) -> (GroupName, u64) {
        (self.group, self.header.target)
    }

    pub(super) fn timing(&self) -> GroupTiming {
        self.local.timing.for_group(self.group)
    }

    pub(super) fn record_acknowledgement(&self) {
        let now = self.local.clock.now();
        self.local
            .last_ack_times
            .record(self.group_and_target_id(), now);
    }

    pub(super) fn request(&self, kind: Kind, payload: Vec<u8>) -> Request {
        self.request_with_encoding(kind, entry_run::ENCODING_PLAIN, payload)
    }

    pub(super) fn request_with_encoding(&self, kind: Kind, form: u32, payload: Vec<u8>) -> Request {
        let kind = kind.into();
        Request {
            header: Some(self.header.clone()),
            kind,
            form,
            digest: Some(checksum::request_checksum(
                &self.header,
                (kind, form),
                &payload,
            )),
            payload: payload.into(),
            trace: None,
        }
    }

    pub(super) fn rpc_span(&self, kind: Kind) -> tracing::Span {
        let peer = self.target_node.map(|node| self.local.name_of(node));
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
            || (kind == Kind::Propose && traces::current_trace().is_some());
        let span = ClientSpan(is_traced.then(|| self.rpc_span(kind)));
        let request = Request {
            trace: span.context(),
            ..self.request(kind, payload)
        };
        let to = self.target_node()?;
        let reply = self.transport.call(to, class, request, timeout).await?;
        span.finish_ok();
        decode_reply(&reply)
    }
}

//! Sends requests to one member, with header, channel and timeout.

use std::sync::Arc;
use std::time::Duration;

use proto::raft::{Header, Kind, Request};
use serde::Serialize;
use serde::de::DeserializeOwned;
use types::NodeId;

use super::witness_order::WitnessOrder;
use crate::group::{Group, GroupName, MemberId};
use crate::peers::local::Local;
use crate::peers::traces::{self, ClientSpan};
use crate::plan::{GroupTiming, MemberKind};
use crate::protocol::transport::{Failure, Lane, Peers};
use crate::protocol::{checksum, entry_run, version};
use crate::store::{decode, encode};

/// Makes the clients of one running instance.
pub(crate) struct Clients {
    pub(crate) local: Arc<Local>,
    pub(crate) peers: Peers,
    pub(crate) id: MemberId,
    pub(crate) generation: u64,
    /// Who hears of an entry when.
    pub(crate) turn: WitnessOrder,
}

impl Clients {
    pub(super) fn client<G: Group>(&self, target: u64, lane: Lane) -> Client {
        let to = MemberId::from_u64(target).map(|member| member.node);
        let strip = to.is_none_or(|node| self.local.kind_of(node) == MemberKind::Witness);
        #[cfg(feature = "mutants")]
        let strip = strip && !crate::mutants::is(crate::mutants::Mutant::ToldWitness);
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
            strip,
            turn: self.turn.clone(),
            lane,
        }
    }
}

/// Sends requests of one group to one member.
#[derive(Clone)]
pub(super) struct Client {
    pub(super) local: Arc<Local>,
    pub(super) group: GroupName,
    pub(super) header: Header,
    pub(super) peers: Peers,
    pub(super) to: Option<NodeId>,
    /// The target is a witness: it gets positions, not content.
    pub(super) strip: bool,
    pub(super) turn: WitnessOrder,
    pub(super) lane: Lane,
}

impl Client {
    pub(super) fn to(&self) -> Result<NodeId, Failure> {
        self.to
            .ok_or_else(|| Failure::Unsent("unknown member ID".to_owned()))
    }

    /// Whether the member has been heard just now.
    pub(super) fn is_there(&self) -> bool {
        self.to.is_some_and(|node| self.local.is_there(node))
    }

    /// Group and number of the member that is meant.
    pub(super) const fn line(&self) -> (GroupName, u64) {
        (self.group, self.header.target)
    }

    pub(super) fn timing(&self) -> GroupTiming {
        self.local.timing.of(self.group)
    }

    /// Records that the member acknowledged an append request.
    pub(super) fn acknowledged(&self) {
        let now = self.local.clock.now();
        self.local.acknowledged.record(self.line(), now);
    }

    pub(super) fn request(&self, kind: Kind, payload: Vec<u8>) -> Request {
        self.request_in(kind, entry_run::WHOLE, payload)
    }

    pub(super) fn request_in(&self, kind: Kind, form: u32, payload: Vec<u8>) -> Request {
        let kind = kind.into();
        Request {
            header: Some(self.header.clone()),
            kind,
            form,
            digest: Some(checksum::of_question(&self.header, (kind, form), &payload)),
            payload: payload.into(),
            trace: None,
        }
    }

    /// The client span of an RPC to the member.
    pub(super) fn span(&self, kind: Kind) -> tracing::Span {
        let peer = self
            .to
            .map(|node| self.local.name_of(node))
            .unwrap_or_default();
        traces::rpc_span(kind, "client", &self.group.to_string(), &peer)
    }

    /// One question, one answer, within `patience`.
    pub(super) async fn call<Q: Serialize + Sync, A: DeserializeOwned>(
        &self,
        kind: Kind,
        lane: Lane,
        question: &Q,
        patience: Duration,
    ) -> Result<A, Failure> {
        let payload = encode(question).map_err(|error| Failure::Unsent(error.to_string()))?;
        let is_traced = matches!(kind, Kind::Vote | Kind::TransferLeader)
            || (kind == Kind::Propose && traces::current().is_some());
        let span = ClientSpan(is_traced.then(|| self.span(kind)));
        let request = Request {
            trace: span.context(),
            ..self.request(kind, payload)
        };
        let reply = self.peers.call(self.to()?, lane, request, patience).await?;
        span.answered();
        decode(checksum::open(&reply)?).map_err(|error| Failure::Broken(error.to_string()))
    }
}

//! Spans of Raft RPCs, and the trace contexts of recent commits.
//!
//! openraft replicates in its own tasks, and log entries hold no context. Each member therefore keeps the context
//! in a small table, and finds it again by the entry's content.

use std::collections::VecDeque;

use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use proto::raft::{Kind, Trace};
use runtime::trace::{TARGET, TraceContext};
use tracing::Span;
use tracing::field::Empty;

use crate::group::{CommitKey, Group, Types, command_of};

const MAX_COMMITS: usize = 64;
/// The length of a W3C `traceparent`.
const TRACEPARENT_BYTES: usize = 55;

/// The trace contexts of the latest commits, newest first.
#[derive(Debug, Default)]
pub(crate) struct CommitTraces(Mutex<VecDeque<(CommitKey, TraceContext)>>);

impl CommitTraces {
    pub(crate) fn insert(&self, key: CommitKey, context: TraceContext) {
        let mut all = self.0.lock();
        all.truncate(MAX_COMMITS - 1);
        all.push_front((key, context));
    }

    pub(crate) fn get(&self, key: CommitKey) -> Option<TraceContext> {
        let all = self.0.lock();
        all.iter()
            .find(|(known, _)| *known == key)
            .map(|(_, context)| context.clone())
    }
}

/// The last commit among the entries of `rpc`.
pub(crate) fn last_commit<G: Group>(rpc: &AppendEntriesRequest<Types<G>>) -> Option<CommitKey> {
    let mut commands = rpc.entries.iter().rev().filter_map(command_of::<G>);
    commands.find_map(G::commit_key)
}

/// The span of one `side` of an RPC, `client` or `server`.
pub(crate) fn rpc_span(kind: Kind, side: &str, group: &str, peer: &str) -> Span {
    let name = match kind {
        Kind::Append => "raft.append",
        Kind::Propose => "raft.propose",
        Kind::Vote => "raft.vote",
        Kind::TransferLeader => "raft.transfer_leader",
        Kind::Unspecified | Kind::PreVote | Kind::Join | Kind::Yield => return Span::none(),
    };
    tracing::info_span!(
        target: TARGET,
        "raft",
        otel.name = name,
        otel.kind = side,
        otel.status_code = Empty,
        tandem.raft.group = group,
        tandem.peer.node = peer,
    )
}

/// The span of an outgoing RPC. It fails if it is dropped without an answer.
#[derive(Debug, Default)]
pub(crate) struct ClientSpan(pub(crate) Option<Span>);

impl ClientSpan {
    /// The context to send with the request.
    pub(crate) fn context(&self) -> Option<Trace> {
        self.0.as_ref()?.in_scope(current)
    }

    pub(crate) fn answered(mut self) {
        if let Some(span) = self.0.take() {
            // An exported span ends when it is last exited.
            span.in_scope(|| ());
        }
    }
}

impl Drop for ClientSpan {
    fn drop(&mut self) {
        if let Some(span) = &self.0 {
            span.record("otel.status_code", "error").in_scope(|| ());
        }
    }
}

/// The entered span's context, for a request.
pub(crate) fn current() -> Option<Trace> {
    TraceContext::current().map(|TraceContext { parent, commit }| Trace { parent, commit })
}

/// The context that came with a request, unless it is oversized.
pub(crate) fn received(trace: Option<&Trace>) -> Option<TraceContext> {
    let Trace { parent, commit } = trace
        .filter(|it| it.parent.len().max(it.commit.len()) <= TRACEPARENT_BYTES)?
        .clone();
    Some(TraceContext { parent, commit })
}

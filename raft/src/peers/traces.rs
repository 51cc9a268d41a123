//! Spans of Raft RPCs, and the trace contexts of recent commits.
//!
//! openraft replicates in its own tasks, and log entries hold no context. Each member therefore keeps the context
//! in a small table, and finds it again by the entry's content.

use std::collections::VecDeque;

use parking_lot::Mutex;
use proto::raft::{Kind, Trace};
use runtime::trace::{EXPORTED_SPAN_TARGET, TraceContext};
use tracing::Span;
use tracing::field::Empty;

use crate::group::{AppendRequest, CommitTraceKey, Group, command_of};

const MAX_TRACED_COMMITS: usize = 64;
/// The length of a W3C `traceparent`.
const TRACEPARENT_BYTES: usize = 55;

/// The trace contexts of the latest configuration commits, newest first.
#[derive(Debug, Default)]
pub(crate) struct CommitTraces(Mutex<VecDeque<(CommitTraceKey, TraceContext)>>);

impl CommitTraces {
    pub(crate) fn insert(&self, key: CommitTraceKey, context: TraceContext) {
        let mut all = self.0.lock();
        all.truncate(MAX_TRACED_COMMITS - 1);
        all.push_front((key, context));
    }

    pub(crate) fn get(&self, key: CommitTraceKey) -> Option<TraceContext> {
        let all = self.0.lock();
        let (_, context) = all.iter().find(|(known, _)| *known == key)?;
        Some(context.clone())
    }
}

/// The tracing key of the last configuration commit among the entries of `rpc`.
pub(crate) fn trace_key_of_last_config_commit<G: Group>(
    rpc: &AppendRequest<G>,
) -> Option<CommitTraceKey> {
    let mut commands = rpc.entries.iter().rev().filter_map(command_of::<G>);
    commands.find_map(G::commit_trace_key)
}

/// Creates the tracing span of a Raft RPC. `side` is "client" or "server".
pub(crate) fn rpc_span(kind: Kind, side: &str, group: &str, peer: &str) -> Span {
    let name = match kind {
        Kind::Append => "raft.append",
        Kind::Propose => "raft.propose",
        Kind::Vote => "raft.vote",
        Kind::TransferLeader => "raft.transfer_leader",
        Kind::Unspecified | Kind::PreVote | Kind::Join | Kind::Yield => return Span::none(),
    };
    tracing::info_span!(
        target: EXPORTED_SPAN_TARGET,
        "raft",
        otel.name = name,
        otel.kind = side,
        otel.status_code = Empty,
        tandem.raft.group = group,
        tandem.peer.node = peer,
    )
}

/// The tracing span of an outgoing RPC. It is marked as failed if it is dropped before a reply arrives.
#[derive(Debug, Default)]
pub(crate) struct ClientSpan(pub(crate) Option<Span>);

impl ClientSpan {
    pub(crate) fn context(&self) -> Option<Trace> {
        self.0.as_ref()?.in_scope(current_trace)
    }

    pub(crate) fn finish_ok(mut self) {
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

/// The trace context of the current span, in the form that RPC requests carry.
pub(crate) fn current_trace() -> Option<Trace> {
    TraceContext::current().map(
        |TraceContext {
             traceparent,
             config_commit_traceparent,
         }| Trace {
            parent: traceparent,
            commit: config_commit_traceparent,
        },
    )
}

/// Converts the trace context of an incoming request; `None` if it is absent or oversized.
pub(crate) fn received_trace(trace: Option<&Trace>) -> Option<TraceContext> {
    let Trace {
        parent: traceparent,
        commit: config_commit_traceparent,
    } = trace
        .filter(|it| it.parent.len().max(it.commit.len()) <= TRACEPARENT_BYTES)?
        .clone();
    Some(TraceContext {
        traceparent,
        config_commit_traceparent,
    })
}

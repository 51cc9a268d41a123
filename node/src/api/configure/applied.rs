//! Waits for the nodes to apply a commit.

use std::sync::Arc;
use std::time::Duration;

use proto::ops::CommitConfigReply;
use raft_state::ControlState;
use types::{Instant, Revision};

use crate::api::Api;
use crate::peer_calls;
use crate::status::NodeView;

/// The time limit for a node to apply a commit, before the allowance for its size. A small commit takes milliseconds.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// The time limit for replying to a commit, counted from its start. It is below the 29 s after which the API reports an
/// unknown outcome.
const COMMIT_REPLY_TIMEOUT: Duration = Duration::from_secs(27);

/// The extra time that a node gets to process the configuration `text`: half a second per megabyte.
pub(super) fn extra_time_for_config_size(text: &str) -> Duration {
    Duration::from_nanos(500) * u32::try_from(text.len()).unwrap_or(u32::MAX)
}

fn apply_timeout(state: &ControlState) -> Duration {
    APPLY_TIMEOUT + extra_time_for_config_size(state.config().map_or("", |it| &it.text))
}

/// Waits until both nodes have applied `revision` or time out, and returns `reply` with the result for each.
pub(super) async fn await_applied_on_both_nodes(
    ctx: &Api,
    revision: Revision,
    started: Instant,
    reply: CommitConfigReply,
) -> CommitConfigReply {
    let left = COMMIT_REPLY_TIMEOUT.saturating_sub(ctx.view.clock.now() - started);
    let here = tokio::time::timeout(left, await_applied_locally(&ctx.view, revision));
    let on_peer = async {
        // A peer that has just missed the validation would only delay the reply.
        if reply.unchecked.is_some() {
            return None;
        }
        let timeout = apply_timeout(&ctx.view.cluster.control.state()).min(left);

        ctx.view
            .peer
            .call(peer_calls::APPLIED, revision, timeout)
            .await
            .ok()
    };
    let (in_force, peer_in_force) = tokio::join!(here, on_peer);
    CommitConfigReply {
        in_force: in_force.unwrap_or(false),
        peer: ctx.view.identity.peer().map(|it| it.name.to_string()),
        peer_in_force,
        ..reply
    }
}

/// Waits until this node has applied `revision` or a later one, also to its open sessions. Returns `false` on timeout.
pub(crate) async fn await_applied_locally(ctx: &NodeView, revision: Revision) -> bool {
    let mut running = ctx.running_config.clone();
    let known = await_revision(ctx, revision).await;
    // Further commits may follow, so compare with the current committed state.
    let control = &ctx.cluster.control;
    let applied = async {
        let reached =
            running.wait_for(|running| running.has_reached_revision(revision, &control.state()));
        let is_running = reached.await.is_ok();
        ctx.data_plane.config().await_revalidation().await;
        is_running
    };
    tokio::time::timeout(apply_timeout(&known), applied).await == Ok(true)
}

/// Waits up to `APPLY_TIMEOUT` for `revision` to be committed locally, and returns the control state either way.
pub(crate) async fn await_revision(ctx: &NodeView, revision: Revision) -> Arc<ControlState> {
    let mut committed = ctx.cluster.control.watch_committed_state();
    let arrived = committed.wait_for(|state| state.revision() >= revision);
    // A timeout only makes the reply less detailed. Drop the watch guard before reading the state again, or a waiting
    // writer would deadlock.
    drop(tokio::time::timeout(APPLY_TIMEOUT, arrived).await);
    ctx.cluster.control.state()
}

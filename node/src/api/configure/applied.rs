//! Waits for the nodes to apply a commit.

use std::sync::Arc;
use std::time::Duration;

use proto::ops::CommitConfigReply;
use raft_state::ControlState;
use types::{Instant, Revision};

use crate::api::Api;
use crate::peer::rpc::Request;
use crate::status::NodeView;

/// A small commit is applied within milliseconds; after this long, something is wrong.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// The API reports an unknown outcome after 12 s, so the wait for a known one must end earlier.
const REPLY_DEADLINE: Duration = Duration::from_secs(10);

/// The extra time that a busy node gets for processing `text`: half a second per megabyte.
pub(super) fn allowance(text: &str) -> Duration {
    Duration::from_nanos(500) * u32::try_from(text.len()).unwrap_or(u32::MAX)
}

fn apply_timeout(state: &ControlState) -> Duration {
    APPLY_TIMEOUT + allowance(state.config().map_or("", |it| &it.text))
}

/// Adds to `reply` whether each node has applied `revision`.
pub(super) async fn await_both(
    ctx: &Api,
    revision: Revision,
    begun: Instant,
    reply: CommitConfigReply,
) -> CommitConfigReply {
    let left = REPLY_DEADLINE.saturating_sub(ctx.view.clock.now() - begun);
    let here = tokio::time::timeout(left, await_running(&ctx.view, revision));
    let on_peer = async {
        // A peer that has just missed the validation would only delay the reply.
        if reply.unchecked.is_some() {
            return None;
        }
        let timeout = apply_timeout(&ctx.view.cluster.control.state()).min(left);
        ctx.peer
            .call::<bool>(Request::Applied(revision), timeout)
            .await
            .ok()
    };
    let (in_force, peer_in_force) = tokio::join!(here, on_peer);
    CommitConfigReply {
        in_force: in_force.unwrap_or(false),
        peer: ctx.view.site.peer().map(|it| it.name.to_string()),
        peer_in_force,
        ..reply
    }
}

/// Whether this node has applied `revision` or a later one.
pub(crate) async fn await_running(ctx: &NodeView, revision: Revision) -> bool {
    let mut running = ctx.running.clone();
    let known = await_revision(ctx, revision).await;
    // Others commit as well: what runs may soon be later than what is known now.
    let control = &ctx.cluster.control;
    let applied = running.wait_for(|running| running.has_come_to(revision, &control.state()));
    matches!(
        tokio::time::timeout(apply_timeout(&known), applied).await,
        Ok(Ok(_))
    )
}

/// What this node knows to be agreed on, `revision` included if that comes in time.
pub(crate) async fn await_revision(ctx: &NodeView, revision: Revision) -> Arc<ControlState> {
    let mut agreed = ctx.cluster.control.watch();
    let arrived = agreed.wait_for(|state| state.revision() >= revision);
    // Late, there is less to tell. What has arrived is lent, and nobody may look again while it is: the next state
    // would wait for both.
    drop(tokio::time::timeout(APPLY_TIMEOUT, arrived).await);
    ctx.cluster.control.state()
}

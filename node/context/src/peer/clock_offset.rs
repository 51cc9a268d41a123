//! Measures the offset between the wall clocks of the two nodes.

use raft::StateGroupHandle;
use raft_state::VersionedEncoding as _;
use runtime::Clock;

use super::status_message::StatusMessage;

/// How many microseconds the peer's clock is ahead. Heartbeats compare the dates at which the two processes started, so
/// the steps of both clocks since then are added.
pub fn peer_clock_ahead_us(
    group: &vrrp::GroupStatus,
    cluster: &StateGroupHandle,
    clock: Clock,
) -> Option<i64> {
    let peer = group.peer.as_ref();
    let last = peer.and_then(|it| cluster.last_status_message_from(it.node));
    let message = last.and_then(|(bytes, _)| StatusMessage::decode(&bytes).ok());
    let steps_us = message.map_or(0, |StatusMessage(_, steps_us)| steps_us);
    let ahead_us = group.clock_ahead_us()?.saturating_add(steps_us);
    Some(ahead_us.saturating_sub(clock.steps_since_start_us()))
}

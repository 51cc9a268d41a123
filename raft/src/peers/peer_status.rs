//! The status from a member's last hello reply.

use std::time::Duration;

use proto::raft::HelloReply;
use raft_state::{ClusterGeneration, Incarnation};
use types::Instant;

use super::join_stall::Joining;
use super::local::ReachedGeneration;
use crate::group::GroupName;

/// A group that is idle on a member for longer than this counts as stopped. The pause between two generations is
/// shorter.
const STOPPED_AFTER: Duration = Duration::from_secs(2);

/// The status that a member last reported.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct PeerStatus {
    pub(crate) software: String,
    /// The fault, such as a full disk, that keeps the member from participating.
    pub(crate) fault: Option<String>,
    /// The latest cluster generation of the member, if it has lost its data.
    pub(crate) lost: ReachedGeneration,
    /// The difference between the member's wall clock and the local one.
    pub(crate) clock_skew: Duration,
    /// The member's join progress, while it waits to become a voter of the state group.
    pub(crate) joining: Option<Joining>,
    control: Participation,
    state: Participation,
}

/// A member's reported state in one group.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Participation {
    /// This incarnation of the member runs the group.
    Running(Incarnation),
    /// The group has not been running on the member since this time.
    Idle(Instant),
}

impl Participation {
    /// The state after a member reports the running `incarnation`, or 0 for none. An idle member keeps its `earlier`
    /// start time.
    fn update(incarnation: u32, earlier: Option<Self>, now: Instant) -> Self {
        match (incarnation, earlier) {
            (0, Some(idle @ Self::Idle(_))) => idle,
            (0, Some(Self::Running(_)) | None) => Self::Idle(now),
            (incarnation, _) => Self::Running(Incarnation(incarnation)),
        }
    }

    /// Whether the group has stopped on the member, rather than paused between two generations.
    pub(crate) fn has_stopped(self, now: Instant) -> bool {
        matches!(self, Self::Idle(since) if now - since > STOPPED_AFTER)
    }
}

impl PeerStatus {
    /// Builds the status from a hello reply and the member's `earlier` status. `now` and `unix_s` are the local
    /// monotonic and wall clock times.
    pub(crate) fn new(
        reply: &HelloReply,
        earlier: Option<&Self>,
        (now, unix_s): (Instant, u64),
    ) -> Self {
        let fault = Some(&reply.trouble).filter(|text| !text.is_empty());
        let control = earlier.map(|status| status.control);
        let state = earlier.map(|status| status.state);
        Self {
            clock_skew: Duration::from_secs(reply.unix_s.abs_diff(unix_s)),
            software: reply.software.clone(),
            fault: fault.cloned(),
            lost: ReachedGeneration {
                generation: reply.lost_generation,
                held: ClusterGeneration::from_wire(reply.lost_lineage),
            },
            joining: Joining::update(earlier.and_then(|status| status.joining), reply, now),
            control: Participation::update(reply.control_member, control, now),
            state: Participation::update(reply.state_member, state, now),
        }
    }

    pub(crate) const fn participation(&self, group: GroupName) -> Participation {
        match group {
            GroupName::Control => self.control,
            GroupName::State => self.state,
        }
    }

    /// Whether the member's wall clock differs from the local one by more than an hour.
    pub(crate) fn has_excessive_clock_skew(&self) -> bool {
        self.clock_skew > Duration::from_hours(1)
    }
}

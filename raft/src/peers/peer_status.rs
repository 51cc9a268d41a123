//! The status from a member's last hello reply.

use std::time::Duration;

use proto::raft::HelloReply;
use raft_state::{ClusterGeneration, Incarnation};
use types::Instant;

use super::join_stall::JoinProgress;
use super::local::LastGenerationWithData;
use crate::group::GroupName;

/// The time after which a Raft group that is not running on a member counts as stopped. The pause between two
/// generations is shorter.
const CONSIDER_GROUP_STOPPED_AFTER: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct PeerStatus {
    pub(crate) software_version: String,
    /// The fault, such as a full disk, that keeps the member from participating.
    pub(crate) reported_fault: Option<String>,
    /// If the member has lost its data, the latest cluster generation (control group log) in which it held data.
    pub(crate) generation_of_lost_data: LastGenerationWithData,
    /// The difference between the member's wall clock and the local one.
    pub(crate) clock_skew: Duration,
    /// The member's join progress, while it waits to become a voter of the state group.
    pub(crate) join_progress: Option<JoinProgress>,
    in_control_group: GroupRunState,
    in_state_group: GroupRunState,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum GroupRunState {
    /// The member runs the Raft group, under this incarnation (process run number).
    Running(Incarnation),
    /// The group has not been running on the member since this time.
    NotRunningSince(Instant),
}

impl GroupRunState {
    /// The new state after a member reports its running `incarnation`, where 0 means not running. If it was not running
    /// `earlier` either, that start time is kept.
    fn update(incarnation: u32, earlier: Option<Self>, now: Instant) -> Self {
        match (incarnation, earlier) {
            (0, Some(idle @ Self::NotRunningSince(_))) => idle,
            (0, Some(Self::Running(_)) | None) => Self::NotRunningSince(now),
            (incarnation, _) => Self::Running(Incarnation(incarnation)),
        }
    }

    /// Whether the group has stopped on the member, rather than paused between two generations.
    pub(crate) fn has_stopped(self, now: Instant) -> bool {
        matches!(self, Self::NotRunningSince(since) if now - since > CONSIDER_GROUP_STOPPED_AFTER)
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
        let control = earlier.map(|status| status.in_control_group);
        let state = earlier.map(|status| status.in_state_group);
        let joining = earlier.and_then(|status| status.join_progress);
        Self {
            clock_skew: Duration::from_secs(reply.unix_s.abs_diff(unix_s)),
            software_version: reply.software.clone(),
            reported_fault: fault.cloned(),
            generation_of_lost_data: LastGenerationWithData {
                generation: reply.lost_generation,
                generation_id: ClusterGeneration::from_wire(reply.lost_lineage),
            },
            join_progress: JoinProgress::update(joining, reply, now),
            in_control_group: GroupRunState::update(reply.control_member, control, now),
            in_state_group: GroupRunState::update(reply.state_member, state, now),
        }
    }

    pub(crate) const fn group_run_state(&self, group: GroupName) -> GroupRunState {
        match group {
            GroupName::Control => self.in_control_group,
            GroupName::State => self.in_state_group,
        }
    }

    /// Whether the member's wall clock differs from the local one by more than an hour.
    pub(crate) fn has_excessive_clock_skew(&self) -> bool {
        self.clock_skew > Duration::from_hours(1)
    }
}

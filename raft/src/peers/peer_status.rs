//! The status from a member's last hello reply.

use std::time::Duration;

use proto::raft::HelloReply;
use raft_state::{ControlLineage, Incarnation};
use types::Instant;

use super::join_stall::Joining;
use super::local::ReachedLineage;
use crate::group::GroupName;

/// A member whose group does not run for longer has no part in it; between two generations it pauses for less.
const PAUSE: Duration = Duration::from_secs(2);

/// The status that a member last reported.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct PeerStatus {
    pub(crate) software: String,
    /// Why it cannot take part.
    pub(crate) trouble: Option<String>,
    /// Where it was, if it has lost what it held.
    pub(crate) lost: ReachedLineage,
    /// Between its wall clock and this machine's.
    pub(crate) apart: Duration,
    /// Present while it waits for a vote in the state group.
    pub(crate) joining: Option<Joining>,
    control: Participation,
    state: Participation,
}

/// A member's reported state in one group.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Participation {
    /// That life takes part.
    Runs(Incarnation),
    /// The group has not run there since.
    Idle(Instant),
}

impl Participation {
    /// What `life`, which is 0 for none, means after what was told `earlier`.
    fn told(life: u32, earlier: Option<Self>, now: Instant) -> Self {
        match (life, earlier) {
            (0, Some(idle @ Self::Idle(_))) => idle,
            (0, Some(Self::Runs(_)) | None) => Self::Idle(now),
            (life, _) => Self::Runs(Incarnation(life)),
        }
    }
}

impl Participation {
    /// Whether the group has ended there, and is not just between two generations.
    pub(crate) fn has_ended(self, now: Instant) -> bool {
        matches!(self, Self::Idle(since) if now - since > PAUSE)
    }
}

impl PeerStatus {
    /// `earlier` is what it said before; now is told by both clocks of this machine.
    pub(crate) fn new(
        answer: &HelloReply,
        earlier: Option<&Self>,
        (now, unix_s): (Instant, u64),
    ) -> Self {
        let trouble = Some(&answer.trouble).filter(|text| !text.is_empty());
        let (control, state) = (
            earlier.map(|told| told.control),
            earlier.map(|told| told.state),
        );
        Self {
            apart: Duration::from_secs(answer.unix_s.abs_diff(unix_s)),
            software: answer.software.clone(),
            trouble: trouble.cloned(),
            lost: ReachedLineage {
                generation: answer.lost_generation,
                held: ControlLineage::from_wire(answer.lost_lineage),
            },
            joining: Joining::update(earlier.and_then(|told| told.joining), answer, now),
            control: Participation::told(answer.control_member, control, now),
            state: Participation::told(answer.state_member, state, now),
        }
    }

    pub(crate) const fn part(&self, group: GroupName) -> Participation {
        match group {
            GroupName::Control => self.control,
            GroupName::State => self.state,
        }
    }

    /// Whether one of the two wall clocks is certainly wrong.
    pub(crate) fn has_other_time(&self) -> bool {
        self.apart > Duration::from_hours(1)
    }
}

//! What a feature reports to the node.

use alarms::{AlarmKind, Topic};
use proto::ops::Stat;
use types::stat::MetricFamily;

use crate::faults::FaultCheck;

/// The reports of one feature. Each method reads snapshots, and must not block.
pub trait Feature {
    /// The check that finds the feature's faults, from which readiness, role placement, the verdict and alarms follow.
    /// The node asks for it once.
    fn fault_check(&self) -> Option<FaultCheck> {
        None
    }

    /// The alarm conditions that are not faults of a service, and so leave the verdict alone.
    fn alarms(&self) -> Vec<Alarm> {
        Vec::new()
    }

    /// The state of each of the feature's objects. The node records an event when one changes.
    fn states(&self) -> Vec<ObjectState> {
        Vec::new()
    }

    /// The current values of `family`; `None` if it belongs to another feature.
    fn stats(&self, _family: MetricFamily) -> Option<Vec<Stat>> {
        None
    }
}

pub struct Alarm {
    pub kind: AlarmKind,
    /// The affected object, such as an interface or a neighbour.
    pub subject: String,
    pub message: String,
}

/// The state of a monitored object. Both together are the message of its event, as in `tunnel office` `is up`.
pub struct ObjectState {
    pub topic: Topic,
    pub object: String,
    pub state: String,
}

impl ObjectState {
    pub const fn new(topic: Topic, object: String, state: String) -> Self {
        Self {
            topic,
            object,
            state,
        }
    }
}

//! The report of all service faults, and the checks that fill it.

use std::collections::BTreeSet;

use alarms::AlarmKind;
use ha::measured::{FaultImpact, ServiceFault};
use ha::verdict::NodeFacts;
use types::Instant;

use crate::inputs::WatchedInputs;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ServiceHealthReport {
    /// The current service faults, most severe first.
    pub faults: Vec<ServiceFault>,
    pub listening_services: BTreeSet<String>,
}

impl ServiceHealthReport {
    pub fn add(
        &mut self,
        impact: FaultImpact,
        kind: AlarmKind,
        subject: &str,
        message: String,
    ) -> &mut ServiceFault {
        // The next step of a check continues a line, whereas that of an alarm is a sentence.
        let mut next_step = kind.definition().next_step.trim_end_matches('.').to_owned();
        if let Some(first) = next_step.get_mut(..1) {
            first.make_ascii_lowercase();
        }
        self.faults.push_mut(ServiceFault {
            kind: kind.as_str().to_owned(),
            subject: subject.to_owned(),
            message,
            next_step,
            impact,
        })
    }
}

/// What a [`FaultCheck`] knows about the moment at which it runs.
#[derive(Clone, Copy)]
pub struct CheckRound<'a> {
    pub now: Instant,
    /// The other node's last report, if it is reachable.
    pub peer: Option<&'a NodeFacts>,
}

type CheckFn = dyn FnMut(&mut ServiceHealthReport, CheckRound<'_>) + Send;

/// Adds a feature's current faults to a new report. It runs every second, and after each change of a role or an input.
pub struct FaultCheck {
    pub inputs: WatchedInputs,
    pub run: Box<CheckFn>,
}

impl FaultCheck {
    pub fn new(run: impl FnMut(&mut ServiceHealthReport, CheckRound<'_>) + Send + 'static) -> Self {
        Self {
            inputs: WatchedInputs::default(),
            run: Box::new(run),
        }
    }

    /// Also runs the check as soon as `input` changes.
    #[must_use]
    pub fn on<T: Send + Sync + 'static>(mut self, input: runtime::watch::Receiver<T>) -> Self {
        self.inputs = self.inputs.with(input);
        self
    }
}

//! Raises one alarm for each superseded configuration, and clears it when an operator drops the candidate.

use std::collections::BTreeSet;

use types::Name;

/// A change of the alarm for one superseded configuration.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum CandidateAlarmChange {
    Raised(Name),
    Cleared(Name),
}

/// The superseded configurations that currently have a raised alarm.
#[derive(Debug, Default)]
pub(super) struct CandidateAlarms(BTreeSet<Name>);

impl CandidateAlarms {
    /// Replaces the set of candidates with `names`, and returns the alarms to raise and clear.
    pub(super) fn update(&mut self, names: &[Name]) -> Vec<CandidateAlarmChange> {
        let now: BTreeSet<Name> = names.iter().cloned().collect();
        let raised = now
            .difference(&self.0)
            .cloned()
            .map(CandidateAlarmChange::Raised);
        let cleared = self
            .0
            .difference(&now)
            .cloned()
            .map(CandidateAlarmChange::Cleared);
        let changes = raised.chain(cleared).collect();
        self.0 = now;
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn candidate_alarm_is_raised_once_and_cleared_once() {
        let both = [Name::from("a-r2"), Name::from("a-r3")];
        let [one, two] = both.clone();
        let mut alarms = CandidateAlarms::default();
        assert_eq!(alarms.update(&[]), []);
        assert_eq!(
            alarms.update(&both[..1]),
            [CandidateAlarmChange::Raised(one.clone())]
        );
        assert_eq!(alarms.update(&both), [CandidateAlarmChange::Raised(two)]);
        assert_eq!(alarms.update(&both), []);
        assert_eq!(
            alarms.update(&both[1..]),
            [CandidateAlarmChange::Cleared(one)]
        );
    }
}

//! Groups alarms and failed checks under the fault that explains them.

use crate::catalog::CATALOG;
use crate::definition::AlarmDefinition;

/// For each active alarm kind in `kinds`, the index of its root cause in `kinds`; `None` if it is a root cause itself.
pub fn root_cause_indices(kinds: &[&str]) -> Vec<Option<usize>> {
    let cause = |index: &usize| {
        let mut causes = AlarmDefinition::for_kind(kinds.get(*index)?)
            .possible_causes
            .iter();
        causes.find_map(|cause| kinds.iter().position(|it| *it == cause.as_str()))
    };
    let root = |index| {
        core::iter::successors(cause(&index), cause)
            .take(CATALOG.len())
            .last()
    };
    (0..kinds.len()).map(root).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_alarm_is_the_root_cause_of_dependent_alarms_only() {
        let kinds = ["quorum", "peer", "replication", "drift", "dnsmasq-down"];
        assert_eq!(
            root_cause_indices(&kinds),
            [Some(1), None, Some(1), Some(1), None]
        );
    }

    #[test]
    fn alarm_causes_have_no_cycle() {
        fn assert_acyclic(alarm: &AlarmDefinition, depth: usize) {
            assert!(depth < CATALOG.len(), "{} is on a cycle", alarm.kind);
            for cause in alarm.possible_causes {
                assert_acyclic(cause.definition(), depth + 1);
            }
        }
        for alarm in CATALOG {
            assert_acyclic(alarm, 0);
        }
    }
}

//! Recovers configurations from the log that the history has evicted.

use std::collections::{BTreeMap, BTreeSet};

use types::Revision;

use super::command::ControlCommand;
use super::history::ConfigHistory;
use super::state::{ConfigRecord, ControlState};

/// Returns the configurations that `commands`, the tail of a log, committed and that the history `kept` has evicted,
/// oldest first.
///
/// The log also contains refused commits, whose base was outdated or did not exist, and does not mark them. A commit
/// succeeded if it was based on the previous successful one, but the start of the log may be purged. So every chain of
/// commits that leads to the oldest revision in `kept` counts. Including a refused commit is better than omitting a
/// successful one.
pub fn recover_evicted_configs<'a>(
    commands: impl Iterator<Item = &'a ControlCommand>,
    kept: &ConfigHistory,
) -> Vec<ConfigRecord> {
    let Some(oldest) = kept.iter().next().map(|record| record.revision) else {
        return Vec::new();
    };
    let mut steps: Vec<CommitWithPredecessors<'_>> = Vec::new();
    // `ends` maps each revision that a chain has reached to the steps that reached it. `passed` has the revisions that
    // chains have moved past.
    let mut ends = BTreeMap::<Revision, Vec<usize>>::new();
    let mut passed = BTreeSet::new();
    for commit in commands.filter_map(LoggedCommit::from_command) {
        if kept.iter().any(|kept| commit.is_origin_of_record(kept)) {
            break;
        }
        let Some(revision) = commit.revision() else {
            continue;
        };
        let predecessors = ends.get(&commit.base).cloned();
        // The log may start at a revision that no earlier entry created.
        if predecessors.is_some() || !passed.contains(&commit.base) {
            ends.entry(revision).or_default().push(steps.len());
            let predecessors = predecessors.unwrap_or_default();
            steps.push(CommitWithPredecessors {
                commit,
                predecessors,
            });
        }
        if !commit.may_hit_history_limit {
            ends.remove(&commit.base);
            passed.insert(commit.base);
        }
    }
    let end = Revision(oldest.0.saturating_sub(1));
    let mut last = ends.remove(&end).unwrap_or_default();
    let mut made = BTreeMap::new();
    while let Some(number) = last.pop() {
        if let Some(step) = steps.get_mut(number) {
            last.append(&mut step.predecessors);
            made.insert(number, step.commit.to_config_record());
        }
    }
    made.into_values().flatten().collect()
}

/// A logged commit in a chain where each is based on the revision of the previous one. It succeeded if its predecessors
/// did.
struct CommitWithPredecessors<'a> {
    commit: LoggedCommit<'a>,
    /// Indices of the commits that may have created its base. Empty if the base may predate the log.
    predecessors: Vec<usize>,
}

/// The configuration that a logged command commits unless it is refused.
#[derive(Clone, Copy)]
struct LoggedCommit<'a> {
    base: Revision,
    text: &'a str,
    author: &'a str,
    at_unix_ms: u64,
    /// Whether the commit may have been refused despite a current base revision, because the history was full.
    may_hit_history_limit: bool,
}

impl<'a> LoggedCommit<'a> {
    fn from_command(command: &'a ControlCommand) -> Option<Self> {
        let (ControlCommand::SetConfig {
            base,
            text,
            author,
            at_unix_ms,
        }
        | ControlCommand::SetConfigAlone {
            base,
            text,
            author,
            at_unix_ms,
        }) = command
        else {
            return None;
        };
        let commit = Self {
            base: *base,
            text,
            author,
            at_unix_ms: *at_unix_ms,
            may_hit_history_limit: matches!(command, ControlCommand::SetConfigAlone { .. }),
        };
        (text.len() <= ControlState::MAX_CONFIG_BYTES).then_some(commit)
    }

    /// The revision that the commit creates, or `None` on overflow.
    fn revision(&self) -> Option<Revision> {
        self.base.0.checked_add(1).map(Revision)
    }

    fn to_config_record(self) -> Option<ConfigRecord> {
        Some(ConfigRecord {
            revision: self.revision()?,
            text: self.text.to_owned(),
            author: self.author.to_owned(),
            at_unix_ms: self.at_unix_ms,
        })
    }

    /// Whether `record` is the result of this commit.
    fn is_origin_of_record(&self, record: &ConfigRecord) -> bool {
        self.revision() == Some(record.revision)
            && (self.text, self.author, self.at_unix_ms)
                == (&record.text, &record.author, record.at_unix_ms)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::control::ControlOutcome;

    fn set_config_command(base: u64, text: &str) -> ControlCommand {
        ControlCommand::SetConfig {
            base: Revision(base),
            text: text.to_owned(),
            author: "root".to_owned(),
            at_unix_ms: 1,
        }
    }

    /// A log of 100 commits, each followed by commits that are refused for an outdated or a future base. One more is
    /// refused for its size.
    fn log_with_refused_commits() -> Vec<ControlCommand> {
        let tries = |base: u64| {
            [
                set_config_command(base, &format!("{base}")),
                set_config_command(base, "too late"),
                ControlCommand::Stripped,
                set_config_command(base / 2, "much too late"),
                set_config_command(base + 2, "too early"),
                set_config_command(base + 30, "much too early"),
                set_config_command(500, "a slip of the finger"),
                set_config_command(u64::MAX, "another one"),
            ]
        };
        let mut log: Vec<_> = (0..100).flat_map(tries).collect();
        let too_long = "x".repeat(ControlState::MAX_CONFIG_BYTES + 1);
        log.insert(20 * 8, set_config_command(20, &too_long));
        log
    }

    /// Returns the configurations that `log` committed from index `begin` and later evicted, and those that
    /// `recover_evicted_configs` recovers from that part of the log.
    fn expected_and_actual_evicted_configs(
        log: &[ControlCommand],
        begin: usize,
    ) -> (Vec<ConfigRecord>, Vec<ConfigRecord>) {
        let mut state = ControlState::default();
        let mut made = Vec::new();
        for (place, command) in log.iter().enumerate() {
            let outcome = state.apply(command);
            if place >= begin && matches!(outcome, ControlOutcome::ConfigSet { .. }) {
                made.extend(state.history().iter().next_back().cloned());
            }
        }
        let oldest = state.history().iter().next().unwrap().revision;
        made.retain(|record| record.revision < oldest);
        let found = recover_evicted_configs(log.iter().skip(begin), state.history());
        (made, found)
    }

    #[test]
    fn configs_evicted_from_the_history_are_recovered_from_any_log_suffix() {
        let log = log_with_refused_commits();
        for begin in 0..log.len() {
            let (made, found) = expected_and_actual_evicted_configs(&log, begin);
            // Whether the first remaining commit was refused may be undecidable.
            assert!(found.ends_with(&made), "{begin}: {found:?}");
            assert!(found.len() <= made.len() + 1, "{begin}: {found:?}");
        }
    }

    proptest! {
        #[test]
        fn recovery_from_the_log_never_omits_a_committed_config(
            tries in vec((any::<bool>(), -4_i64..5), 150..400),
            begin in 0_usize..200,
        ) {
            let mut state = ControlState::default();
            let mut log = Vec::new();
            for (number, (is_right, off)) in tries.into_iter().enumerate() {
                let off = if is_right { 0 } else { off };
                let base = state.revision().0.saturating_add_signed(off);
                let command = set_config_command(base, &number.to_string());
                state.apply(&command);
                log.push(command);
            }
            let (made, found) = expected_and_actual_evicted_configs(&log, begin.min(log.len()));
            let mut rest = found.iter();
            for record in &made {
                prop_assert!(rest.any(|found| found == record), "{record:?} of {found:?}");
            }
        }
    }

    #[test]
    fn no_configs_are_recovered_when_none_were_evicted() {
        let log: Vec<_> = (0..10).map(|base| set_config_command(base, "x")).collect();
        let mut state = ControlState::default();
        for command in &log {
            state.apply(command);
        }
        assert_eq!(recover_evicted_configs(log.iter(), state.history()), []);
        assert_eq!(
            recover_evicted_configs(log.iter(), ControlState::default().history()),
            []
        );
    }
}

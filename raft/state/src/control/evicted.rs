//! Recovers configurations from the log that the history has evicted.

use std::collections::{BTreeMap, BTreeSet};

use types::Revision;

use super::command::ControlCommand;
use super::history::History;
use super::state::{ConfigRecord, ControlState};

/// What the commits among `commands`, the end of a log, made and `kept` does not hold any more, oldest first.
///
/// A log holds what was refused as well, based on too early a revision or on one that did not exist, and does not say so.
/// Whoever knows the revision that it begins with knows which: each commit is taken that is based on the one before it.
/// Its beginning may be gone. So every revision counts from which a way leads to what `kept` begins with, and where several
/// do, what was made on any of them: rather one that was refused than none that was not.
pub fn forgotten<'a>(
    commands: impl Iterator<Item = &'a ControlCommand>,
    kept: &History,
) -> Vec<ConfigRecord> {
    let Some(oldest) = kept.iter().next().map(|record| record.revision) else {
        return Vec::new();
    };
    let mut steps: Vec<Step<'_>> = Vec::new();
    // Where the ways are, by the last steps to there, and where one has begun or been before.
    let mut ends = BTreeMap::<Revision, Vec<usize>>::new();
    let mut passed = BTreeSet::new();
    for commit in commands.filter_map(Commit::of) {
        if kept.iter().any(|kept| commit.made(kept)) {
            break;
        }
        let Some(revision) = commit.revision() else {
            continue;
        };
        let before = ends.get(&commit.base).cloned();
        // The log may begin with a revision of which nothing was heard before.
        if before.is_some() || !passed.contains(&commit.base) {
            ends.entry(revision).or_default().push(steps.len());
            let before = before.unwrap_or_default();
            steps.push(Step { commit, before });
        }
        if !commit.may_find_no_room {
            ends.remove(&commit.base);
            passed.insert(commit.base);
        }
    }
    let end = Revision(oldest.0.saturating_sub(1));
    let mut last = ends.remove(&end).unwrap_or_default();
    let mut made = BTreeMap::new();
    while let Some(number) = last.pop() {
        if let Some(step) = steps.get_mut(number) {
            last.append(&mut step.before);
            made.insert(number, step.commit.record());
        }
    }
    made.into_values().flatten().collect()
}

/// A commit that was not refused if those before it were not.
struct Step<'a> {
    commit: Commit<'a>,
    /// Those that may have made what it is based on; none if the log may not go back so far.
    before: Vec<usize>,
}

/// What a command commits if it is not refused.
#[derive(Clone, Copy)]
struct Commit<'a> {
    base: Revision,
    text: &'a str,
    author: &'a str,
    at_unix_ms: u64,
    /// It may have been refused although it is based on what was there.
    may_find_no_room: bool,
}

impl<'a> Commit<'a> {
    fn of(command: &'a ControlCommand) -> Option<Self> {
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
            may_find_no_room: matches!(command, ControlCommand::SetConfigAlone { .. }),
        };
        (text.len() <= ControlState::MAX_CONFIG_BYTES).then_some(commit)
    }

    /// The revision that it makes, if it makes one: there is none after the last number.
    fn revision(&self) -> Option<Revision> {
        self.base.0.checked_add(1).map(Revision)
    }

    fn record(&self) -> Option<ConfigRecord> {
        Some(ConfigRecord {
            revision: self.revision()?,
            text: self.text.to_owned(),
            author: self.author.to_owned(),
            at_unix_ms: self.at_unix_ms,
        })
    }

    /// Whether `record` is what it made.
    fn made(&self, record: &ConfigRecord) -> bool {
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

    fn set(base: u64, text: &str) -> ControlCommand {
        ControlCommand::SetConfig {
            base: Revision(base),
            text: text.to_owned(),
            author: "root".to_owned(),
            at_unix_ms: 1,
        }
    }

    /// A hundred commits, and after each what is refused: the same again, and what is based on something old or on
    /// something that does not exist yet, or never will; and once what is too long, on the right revision.
    fn log() -> Vec<ControlCommand> {
        let tries = |base: u64| {
            [
                set(base, &format!("{base}")),
                set(base, "too late"),
                ControlCommand::Stripped,
                set(base / 2, "much too late"),
                set(base + 2, "too early"),
                set(base + 30, "much too early"),
                set(500, "a slip of the finger"),
                set(u64::MAX, "another one"),
            ]
        };
        let mut log: Vec<_> = (0..100).flat_map(tries).collect();
        let too_long = "x".repeat(ControlState::MAX_CONFIG_BYTES + 1);
        log.insert(20 * 8, set(20, &too_long));
        log
    }

    /// What `log` made from `begin` on and its end does not hold any more, and what is found of it.
    fn made_and_found(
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
        let found = forgotten(log.iter().skip(begin), state.history());
        (made, found)
    }

    #[test]
    fn whatever_a_log_holds_of_it_comes_back() {
        let log = log();
        for begin in 0..log.len() {
            let (made, found) = made_and_found(&log, begin);
            // Of the first commit that is left it may not be known whether it was refused.
            assert!(found.ends_with(&made), "{begin}: {found:?}");
            assert!(found.len() <= made.len() + 1, "{begin}: {found:?}");
        }
    }

    proptest! {
        #[test]
        fn nothing_that_was_committed_is_taken_for_refused(
            tries in vec((any::<bool>(), -4_i64..5), 150..400),
            begin in 0_usize..200,
        ) {
            let mut state = ControlState::default();
            let mut log = Vec::new();
            for (number, (is_right, off)) in tries.into_iter().enumerate() {
                let off = if is_right { 0 } else { off };
                let base = state.revision().0.saturating_add_signed(off);
                let command = set(base, &number.to_string());
                state.apply(&command);
                log.push(command);
            }
            let (made, found) = made_and_found(&log, begin.min(log.len()));
            let mut rest = found.iter();
            for record in &made {
                prop_assert!(rest.any(|found| found == record), "{record:?} of {found:?}");
            }
        }
    }

    #[test]
    fn a_history_that_has_forgotten_nothing_gives_nothing() {
        let log: Vec<_> = (0..10).map(|base| set(base, "x")).collect();
        let mut state = ControlState::default();
        for command in &log {
            state.apply(command);
        }
        assert_eq!(forgotten(log.iter(), state.history()), []);
        assert_eq!(forgotten(log.iter(), ControlState::default().history()), []);
    }
}

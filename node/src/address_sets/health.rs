//! The status and the faults of fetched sets.

use std::time::Duration;

use ha::measured::Impact;
use types::{Instant, Name};

use super::state::{Key, State};
use super::{AddressSets, SetStatus};

/// The time that a copy may take to reach the peer.
const TRANSFER_TIME: Duration = Duration::from_secs(5);

/// A fault for the service report. None of them moves the role.
#[derive(Debug)]
pub(crate) struct Fault {
    pub(crate) impact: Impact,
    pub(crate) kind: &'static str,
    pub(crate) subject: String,
    pub(crate) message: String,
}

impl AddressSets {
    /// `None` for a set without a host name or URL.
    pub(crate) fn status(&self, name: &Name) -> Option<SetStatus> {
        let merged = self.merged.get().0.get(name).cloned();
        let state = self.state.get();
        let keys = state.sets.get(name)?;
        let has_list = matches!(keys.first(), Some(Key::List(_)));
        let timed = keys.iter().take(if has_list { 1 } else { keys.len() });
        let copies = timed.filter_map(|it| state.copies.get(it));
        Some(SetStatus {
            ranges: merged.as_ref().map_or(0, |it| it.ranges.ranges().len()) as u64,
            fetched_unix_ms: copies.map(|it| it.origin.fetched_unix_ms).max(),
            error: error(&state, keys),
            checksum: merged.map_or(0, |it| it.checksum),
        })
    }

    pub(crate) fn faults(&self, now: Instant) -> Vec<Fault> {
        faults(&self.state.get(), now)
    }
}

/// The first error of a set, with the number of the others.
fn error(state: &State, keys: &[Key]) -> Option<String> {
    let mut errors = keys.iter().filter_map(|it| state.error(it));
    let first = errors.next()?;
    Some(match errors.count() {
        0 => first.to_owned(),
        more => format!("{first} (and {more} more)"),
    })
}

fn faults(state: &State, now: Instant) -> Vec<Fault> {
    let mut faults = Vec::new();
    for (name, keys) in &state.sets {
        let mut add = |impact, kind, what: &str| {
            faults.push(Fault {
                impact,
                kind,
                subject: name.to_string(),
                message: format!("address-set {name}: {what}"),
            });
        };
        if let Some(error) = error(state, keys) {
            add(Impact::Warning, "address-set-fetch-failed", &error);
        }
        let lacks = |part: &[&Key]| {
            !part.is_empty() && !part.iter().any(|it| state.copies.contains_key(*it))
        };
        let (list, hosts): (Vec<_>, Vec<_>) =
            keys.iter().partition(|it| matches!(it, Key::List(_)));
        if lacks(&list) {
            let what = "its list has not been downloaded";
            add(Impact::Shared, "address-set-missing", what);
        } else if lacks(&hosts) {
            let what = "none of its host names has resolved";
            add(Impact::Shared, "address-set-missing", what);
        }
        let mut differences = keys.iter().filter_map(|it| state.differences.get(it));
        if differences.any(|since| now.saturating_since(*since) >= TRANSFER_TIME) {
            let what = "the nodes have different copies";
            add(Impact::Shared, "address-set-differs", what);
        }
    }
    faults.extend(state.file_error.clone().map(|message| Fault {
        impact: Impact::Warning,
        kind: "address-set-file",
        subject: String::new(),
        message,
    }));
    faults
}

#[cfg(test)]
mod tests {
    use super::super::state::Index;
    use super::super::state::tests::{URL, copy, list, state};
    use super::*;

    #[test]
    fn a_missing_copy_and_a_lasting_difference_fail_the_verdict() {
        let kinds = |state: &State, after: Duration| -> Vec<_> {
            let faults = faults(state, Instant::START + after).into_iter();
            faults.map(|it| (it.kind, it.impact)).collect()
        };
        let mut state = state(&["url http://lists.example/a", "host-name a.example"]);
        let missing = [("address-set-missing", Impact::Shared)];
        assert_eq!(kinds(&state, Duration::ZERO), missing);
        state.record(&list(), copy(URL, 1, 1)).unwrap();
        assert_eq!(kinds(&state, Duration::ZERO), missing);
        let host = Key::Host("a.example".to_owned());
        state.record(&host, copy("", 1, 2)).unwrap();

        state.peer = Some(Index::default());
        state.update_differences(Instant::START);
        assert_eq!(kinds(&state, TRANSFER_TIME / 2), []);
        let differs = [("address-set-differs", Impact::Shared)];
        assert_eq!(kinds(&state, TRANSFER_TIME), differs);
        state.peer = Some(state.index());
        state.update_differences(Instant::START + TRANSFER_TIME);
        assert_eq!(kinds(&state, TRANSFER_TIME), []);
    }
}

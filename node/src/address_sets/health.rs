//! Reports the status and faults of address-sets that have a URL or host names.

use std::time::Duration;

use ha::measured::FaultImpact;
use types::{Instant, Name};

use super::state::{AddressSetState, SourceKey};
use super::{AddressSetStatus, AddressSets};
use crate::plan::tunnel_hosts::is_hidden_set;

/// How long the nodes may have different addresses for a set before that is a fault.
const MAX_REPLICATION_DELAY: Duration = Duration::from_secs(5);

/// A fault of an address-set, for the service report. It never causes a failover.
#[derive(Debug)]
pub(crate) struct AddressSetFault {
    pub(crate) impact: FaultImpact,
    pub(crate) kind: &'static str,
    pub(crate) subject: String,
    pub(crate) message: String,
}

impl AddressSets {
    /// The fetch status of the address-set `name`, or `None` if it has no host name or URL.
    pub(crate) fn status(&self, name: &Name) -> Option<AddressSetStatus> {
        let merged = self.merged.get().0.get(name).cloned();
        let state = self.state.get();
        let keys = state.sources_by_set.get(name)?;
        let has_list = matches!(keys.first(), Some(SourceKey::List(_)));
        let timed = keys.iter().take(if has_list { 1 } else { keys.len() });
        let copies = timed.filter_map(|it| state.copies.get(it));
        Some(AddressSetStatus {
            range_count: merged.as_ref().map_or(0, |it| it.ranges.ranges().len()) as u64,
            fetched_unix_ms: copies.map(|it| it.fetch_info.fetched_unix_ms).max(),
            error: fetch_error_summary(&state, keys),
            checksum: merged.map_or(0, |it| it.checksum),
        })
    }

    pub(crate) fn faults(&self, now: Instant) -> Vec<AddressSetFault> {
        collect_faults(&self.state.get(), now)
    }
}

/// The first fetch error among an address-set's sources `keys`, with the number of further errors.
fn fetch_error_summary(state: &AddressSetState, keys: &[SourceKey]) -> Option<String> {
    let mut errors = keys.iter().filter_map(|it| state.fetch_error(it));
    let first = errors.next()?;
    Some(match errors.count() {
        0 => first.to_owned(),
        more => format!("{first} (and {more} more)"),
    })
}

fn collect_faults(state: &AddressSetState, now: Instant) -> Vec<AddressSetFault> {
    let mut faults = Vec::new();
    // A tunnel reports its own unresolved host names.
    for (name, keys) in state
        .sources_by_set
        .iter()
        .filter(|it| !is_hidden_set(it.0))
    {
        let mut add = |impact, kind, what: &str| {
            faults.push(AddressSetFault {
                impact,
                kind,
                subject: name.to_string(),
                message: format!("address-set {name}: {what}"),
            });
        };
        if let Some(error) = fetch_error_summary(state, keys) {
            add(FaultImpact::Warning, "address-set-fetch-failed", &error);
        }
        let lacks = |part: &[&SourceKey]| {
            !part.is_empty() && !part.iter().any(|it| state.copies.contains_key(*it))
        };
        let (list, hosts): (Vec<_>, Vec<_>) =
            keys.iter().partition(|it| matches!(it, SourceKey::List(_)));
        if lacks(&list) {
            let what = "its list has not been downloaded";
            add(FaultImpact::Shared, "address-set-missing", what);
        } else if lacks(&hosts) {
            let what = "none of its host names has resolved";
            add(FaultImpact::Shared, "address-set-missing", what);
        }
        let mut differences = keys
            .iter()
            .filter_map(|it| state.differs_from_peer_since.get(it));
        if differences.any(|since| now.saturating_since(*since) >= MAX_REPLICATION_DELAY) {
            let what = "the nodes have different copies";
            add(FaultImpact::Shared, "address-set-differs", what);
        }
    }
    faults.extend(state.file_error.clone().map(|message| AddressSetFault {
        impact: FaultImpact::Warning,
        kind: "address-set-file",
        subject: String::new(),
        message,
    }));
    faults
}

#[cfg(test)]
mod tests {
    use super::super::state::AddressListIndex;
    use super::super::state::tests::{LIST_URL, list_key, single_address_copy, state_with_set};
    use super::*;

    #[test]
    fn unfetched_set_and_lasting_difference_from_the_peer_are_faults() {
        let kinds = |state: &AddressSetState, after: Duration| -> Vec<_> {
            let faults = collect_faults(state, Instant::START + after).into_iter();
            faults.map(|it| (it.kind, it.impact)).collect()
        };
        let mut state = state_with_set(&["url http://lists.example/a", "host-name a.example"]);
        let missing = [("address-set-missing", FaultImpact::Shared)];
        assert_eq!(kinds(&state, Duration::ZERO), missing);
        state
            .store_fetched(&list_key(), single_address_copy(LIST_URL, 1, 1))
            .unwrap();
        assert_eq!(kinds(&state, Duration::ZERO), missing);
        let host = SourceKey::Host("a.example".to_owned());
        state
            .store_fetched(&host, single_address_copy("", 1, 2))
            .unwrap();

        state.peer_index = Some(AddressListIndex::default());
        state.update_peer_differences(Instant::START);
        assert_eq!(kinds(&state, MAX_REPLICATION_DELAY / 2), []);
        let differs = [("address-set-differs", FaultImpact::Shared)];
        assert_eq!(kinds(&state, MAX_REPLICATION_DELAY), differs);
        state.peer_index = Some(state.fetched_list_index());
        state.update_peer_differences(Instant::START + MAX_REPLICATION_DELAY);
        assert_eq!(kinds(&state, MAX_REPLICATION_DELAY), []);
    }
}

//! Reports the status and faults of address-sets that have a URL or host names.

use std::time::Duration;

use alarms::AlarmKind;
use context::faults::{FaultCheck, ServiceHealthReport};
use ha::measured::FaultImpact;
use plan::tunnel_hosts::is_hidden_set;
use types::{Instant, Name};

use super::state::{AddressSetState, SourceKey};
use super::{AddressSetStatus, AddressSets};

/// How long the nodes may have different addresses for a set before that is a fault.
const MAX_REPLICATION_DELAY: Duration = Duration::from_secs(5);

impl AddressSets {
    /// The fetch status of the DNS block list `name`, or `None` if it has no URL.
    pub fn block_list_status(&self, name: &Name) -> Option<AddressSetStatus> {
        let state = self.state.get();
        let is_wanted = |key: &&SourceKey| matches!(key, SourceKey::BlockList(it) if it.as_str() == name.as_str());
        let key = state.source_settings.keys().find(is_wanted)?;
        let copy = state.copies.get(key);
        Some(AddressSetStatus {
            range_count: copy.map_or(0, |it| it.ranges.ranges().len()) as u64,
            fetched_unix_ms: copy.map(|it| it.fetch_info.fetched_unix_ms),
            error: state.fetch_error(key).map(str::to_owned),
            checksum: copy.map_or(0, |it| it.checksum),
        })
    }

    /// The fetch status of the address-set `name`, or `None` if it has no host name or URL.
    pub fn status(&self, name: &Name) -> Option<AddressSetStatus> {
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

pub(super) fn check(sets: &AddressSets) -> FaultCheck {
    let state = sets.state.subscribe();
    FaultCheck::new(move |report, round| add_faults(&state.get(), round.now, report))
}

/// No fault of an address-set causes a failover.
fn add_faults(state: &AddressSetState, now: Instant, report: &mut ServiceHealthReport) {
    // A tunnel reports its own unresolved host names.
    for (name, keys) in state
        .sources_by_set
        .iter()
        .filter(|it| !is_hidden_set(it.0))
    {
        let mut add = |impact, kind, what: &str| {
            report.add(
                impact,
                kind,
                name.as_str(),
                format!("address-set {name}: {what}"),
            );
        };
        if let Some(error) = fetch_error_summary(state, keys) {
            add(
                FaultImpact::Warning,
                AlarmKind::AddressSetFetchFailed,
                &error,
            );
        }
        let lacks = |part: &[&SourceKey]| {
            !part.is_empty() && !part.iter().any(|it| state.copies.contains_key(*it))
        };
        let (list, hosts): (Vec<_>, Vec<_>) =
            keys.iter().partition(|it| matches!(it, SourceKey::List(_)));
        if lacks(&list) {
            let what = "its list has not been downloaded";
            add(FaultImpact::Shared, AlarmKind::AddressSetMissing, what);
        } else if lacks(&hosts) {
            let what = "none of its host names has resolved";
            add(FaultImpact::Shared, AlarmKind::AddressSetMissing, what);
        }
        let mut differences = keys
            .iter()
            .filter_map(|it| state.differs_from_peer_since.get(it));
        if differences.any(|since| now.saturating_since(*since) >= MAX_REPLICATION_DELAY) {
            let what = "the nodes have different copies";
            add(FaultImpact::Shared, AlarmKind::AddressSetDiffers, what);
        }
    }
    add_block_list_faults(state, now, report);
    if let Some(message) = state.file_error.clone() {
        report.add(FaultImpact::Warning, AlarmKind::AddressSetFile, "", message);
    }
}

fn add_block_list_faults(state: &AddressSetState, now: Instant, report: &mut ServiceHealthReport) {
    for key in state.source_settings.keys() {
        let SourceKey::BlockList(name) = key else {
            continue;
        };
        let mut add = |impact, kind, what: &str| {
            report.add(impact, kind, name, format!("{key}: {what}"));
        };
        if let Some(error) = state.fetch_error(key) {
            add(
                FaultImpact::Warning,
                AlarmKind::AddressSetFetchFailed,
                error,
            );
        }
        let differs = state.differs_from_peer_since.get(key);
        if !state.copies.contains_key(key) {
            add(
                FaultImpact::Shared,
                AlarmKind::AddressSetMissing,
                "it has not been downloaded, and blocks only its typed domains",
            );
        } else if differs.is_some_and(|since| now.saturating_since(*since) >= MAX_REPLICATION_DELAY)
        {
            add(
                FaultImpact::Shared,
                AlarmKind::AddressSetDiffers,
                "the nodes have different copies",
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::state::AddressListIndex;
    use super::super::state::tests::{LIST_URL, list_key, single_address_copy, state_with_set};
    use super::*;

    #[test]
    fn unfetched_set_and_lasting_difference_from_the_peer_are_faults() {
        let kinds = |state: &AddressSetState, after: Duration| -> Vec<_> {
            let mut report = ServiceHealthReport::default();
            add_faults(state, Instant::START + after, &mut report);
            report
                .faults
                .into_iter()
                .map(|it| (it.kind, it.impact))
                .collect()
        };
        let mut state = state_with_set(&["url http://lists.example/a", "host-name a.example"]);
        let missing = [(
            AlarmKind::AddressSetMissing.as_str().to_owned(),
            FaultImpact::Shared,
        )];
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
        let differs = [(
            AlarmKind::AddressSetDiffers.as_str().to_owned(),
            FaultImpact::Shared,
        )];
        assert_eq!(kinds(&state, MAX_REPLICATION_DELAY), differs);
        state.peer_index = Some(state.fetched_list_index());
        state.update_peer_differences(Instant::START + MAX_REPLICATION_DELAY);
        assert_eq!(kinds(&state, MAX_REPLICATION_DELAY), []);
    }
}

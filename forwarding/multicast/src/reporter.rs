//! The host side of IGMP and MLD, with which the router joins groups upstream (RFC 4605 §4.1).

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use types::Instant;
use wire::membership::{ROBUSTNESS, Record, RecordKind, Sender};

use crate::channel::Channel;

const RETRANSMIT_INTERVAL: Duration = Duration::from_millis(500);
/// Between unsolicited reports. A switch forgets the groups of a port that goes down, and may not query for minutes.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// Lets one report answer a burst of queries.
const RESPONSE_DELAY: Duration = Duration::from_millis(50);
/// The Older Version Querier Present Timeout, with default timers.
const LEGACY_TIMEOUT: Duration = Duration::from_secs(260);
/// These fit into the minimum MTU of either family.
const RECORDS_PER_REPORT: usize = 32;
/// Limits the burst of one poll.
const RECORDS_PER_POLL: usize = 64;

#[derive(Clone, Debug)]
struct Pending {
    due: Instant,
    /// The state-change records left to send. At 0, one current-state record is sent.
    changes: u8,
}

impl Pending {
    const fn new(due: Instant, changes: u8) -> Self {
        Self { due, changes }
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Reporter {
    joined: BTreeSet<Channel>,
    pending: BTreeMap<Channel, Pending>,
    next_refresh: Instant,
    legacy_until: Instant,
}

impl Reporter {
    /// Joins `wanted` and leaves everything else.
    pub(crate) fn update(&mut self, wanted: &BTreeSet<Channel>, now: Instant) {
        let is_needed =
            |it: &Channel| it.source.is_none() || !wanted.contains(&Channel::any(it.group));
        let joined = wanted.iter().copied().filter(is_needed).collect();
        for channel in self.joined.symmetric_difference(&joined) {
            self.pending.insert(*channel, Pending::new(now, ROBUSTNESS));
        }
        // Blocking a source would exclude it from the join of all sources.
        self.pending.retain(|channel, _| is_needed(channel));
        self.joined = joined;
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.joined.is_empty() && self.pending.is_empty()
    }

    /// Reports all memberships again, no later than `at`.
    pub(crate) fn refresh(&mut self, at: Instant) {
        self.next_refresh = self.next_refresh.min(at);
    }

    pub(crate) fn queried(&mut self, group: Option<IpAddr>, is_legacy: bool, now: Instant) {
        if is_legacy {
            self.legacy_until = now + LEGACY_TIMEOUT;
        }
        let due = now + RESPONSE_DELAY;
        let Some(group) = group else {
            return self.refresh(due);
        };
        for channel in self.joined.range(Channel::all(group)) {
            self.pending.entry(*channel).or_insert(Pending::new(due, 0));
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let refresh = (!self.joined.is_empty()).then_some(self.next_refresh);
        self.pending.values().map(|it| it.due).chain(refresh).min()
    }

    pub(crate) fn poll(&mut self, sender: Sender, is_legacy: bool, now: Instant) -> Vec<Vec<u8>> {
        if now >= self.next_refresh {
            self.next_refresh = now + REFRESH_INTERVAL;
            for channel in &self.joined {
                self.pending.entry(*channel).or_insert(Pending::new(now, 0));
            }
        }
        let records = self.take_due(now);
        if is_legacy || now < self.legacy_until {
            let groups: BTreeSet<_> = records.iter().map(|it| it.group).collect();
            let is_member = |group| self.joined.range(Channel::all(group)).next().is_some();
            let report = |group| sender.legacy_report(group, is_member(group));
            return groups.into_iter().map(report).collect();
        }
        let chunks = records.chunks(RECORDS_PER_REPORT);
        chunks.map(|it| sender.report(it)).collect()
    }

    /// Takes the oldest first, so that frequent queries cannot starve a group.
    fn take_due(&mut self, now: Instant) -> Vec<Record> {
        let mut due: Vec<_> = self
            .pending
            .iter()
            .filter(|(_, it)| now >= it.due)
            .map(|(channel, it)| (it.due, *channel, it.changes))
            .collect();
        due.sort_unstable();
        let mut records = Vec::new();
        for (_, channel, changes) in due.into_iter().take(RECORDS_PER_POLL) {
            let kind = match (self.joined.contains(&channel), channel.source, changes) {
                (true, None, 0) => RecordKind::IsExclude,
                (true, None, _) => RecordKind::ToExclude,
                (true, Some(_), 0) => RecordKind::IsInclude,
                (true, Some(_), _) => RecordKind::Allow,
                (false, None, _) => RecordKind::ToInclude,
                (false, Some(_), _) => RecordKind::Block,
            };
            records.push(Record {
                kind,
                group: channel.group,
                sources: channel.source.into_iter().collect(),
            });
            if changes > 1 {
                let again = Pending::new(now + RETRANSMIT_INTERVAL, changes - 1);
                self.pending.insert(channel, again);
            } else {
                self.pending.remove(&channel);
            }
        }
        records
    }
}

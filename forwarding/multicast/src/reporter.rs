//! The host side of IGMP and MLD, with which the router joins groups upstream (RFC 4605 §4.1).

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use types::Instant;
use wire::membership::{GroupRecord, MessageBuilder, ROBUSTNESS_VARIABLE, RecordKind};

use crate::channel::Channel;

const RETRANSMIT_INTERVAL: Duration = Duration::from_millis(500);
/// The interval between unsolicited membership reports. A snooping switch drops the groups of a port that goes down,
/// and may not query for minutes.
const REPORT_REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// The delay before a query is answered, so that one report covers a burst of queries.
const QUERY_RESPONSE_DELAY: Duration = Duration::from_millis(50);
/// The Older Version Querier Present Timeout, with default timers.
const OLDER_QUERIER_TIMEOUT: Duration = Duration::from_secs(260);
/// The maximum number of group records in one membership report. They fit into the minimum MTU of either family.
const RECORDS_PER_REPORT: usize = 32;
const MAX_GROUP_RECORDS_PER_POLL: usize = 64;

#[derive(Clone, Debug)]
struct PendingRecord {
    due: Instant,
    /// The number of state-change records left to send. At 0, one current-state record is sent.
    changes_left: u8,
}

impl PendingRecord {
    const fn new(due: Instant, changes_left: u8) -> Self {
        Self { due, changes_left }
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct MembershipReporter {
    joined: BTreeSet<Channel>,
    pending: BTreeMap<Channel, PendingRecord>,
    next_refresh: Instant,
    legacy_until: Instant,
}

impl MembershipReporter {
    /// Joins the channels in `wanted` and leaves all others.
    pub(crate) fn update(&mut self, wanted: &BTreeSet<Channel>, now: Instant) {
        let is_needed =
            |it: &Channel| it.source.is_none() || !wanted.contains(&Channel::any_source(it.group));
        let joined = wanted.iter().copied().filter(is_needed).collect();
        for channel in self.joined.symmetric_difference(&joined) {
            let change = PendingRecord::new(now, ROBUSTNESS_VARIABLE);
            self.pending.insert(*channel, change);
        }
        // Blocking a source would exclude it from the join of all sources.
        self.pending.retain(|channel, _| is_needed(channel));
        self.joined = joined;
    }

    pub(crate) fn has_nothing_to_report(&self) -> bool {
        self.joined.is_empty() && self.pending.is_empty()
    }

    /// Reports all memberships again, no later than `at`.
    pub(crate) fn schedule_refresh(&mut self, at: Instant) {
        self.next_refresh = self.next_refresh.min(at);
    }

    pub(crate) fn on_query(&mut self, group: Option<IpAddr>, is_legacy: bool, now: Instant) {
        // Only a general query shows the querier's version (RFC 3376 §7.2.1).
        if is_legacy && group.is_none() {
            self.legacy_until = now + OLDER_QUERIER_TIMEOUT;
        }
        let due = now + QUERY_RESPONSE_DELAY;
        let Some(group) = group else {
            return self.schedule_refresh(due);
        };
        for channel in self.joined.range(Channel::all_channels_of_group(group)) {
            let answer = PendingRecord::new(due, 0);
            self.pending.entry(*channel).or_insert(answer);
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let refresh = (!self.joined.is_empty()).then_some(self.next_refresh);
        self.pending.values().map(|it| it.due).chain(refresh).min()
    }

    pub(crate) fn take_due_reports(
        &mut self,
        sender: MessageBuilder,
        is_legacy: bool,
        now: Instant,
    ) -> Vec<Vec<u8>> {
        if now >= self.next_refresh {
            self.next_refresh = now + REPORT_REFRESH_INTERVAL;
            for channel in &self.joined {
                let refresh = PendingRecord::new(now, 0);
                self.pending.entry(*channel).or_insert(refresh);
            }
        }
        let records = self.take_due_records(now);
        if is_legacy || now < self.legacy_until {
            let groups: BTreeSet<_> = records.iter().map(|it| it.group).collect();
            let channels = |group| self.joined.range(Channel::all_channels_of_group(group));
            let report = |group| {
                sender.igmpv2_or_mldv1_report_or_leave(group, channels(group).next().is_some())
            };
            return groups.into_iter().map(report).collect();
        }
        let chunks = records.chunks(RECORDS_PER_REPORT);
        chunks.map(|it| sender.report(it)).collect()
    }

    /// Dequeues the group records that are due, oldest first so that frequent queries cannot starve a group.
    fn take_due_records(&mut self, now: Instant) -> Vec<GroupRecord> {
        let due = self.pending.iter().filter(|(_, it)| now >= it.due);
        let due = due.map(|(channel, it)| (it.due, *channel, it.changes_left));
        let mut due: Vec<_> = due.collect();
        due.sort_unstable();
        let mut records = Vec::new();
        for (_, channel, changes) in due.into_iter().take(MAX_GROUP_RECORDS_PER_POLL) {
            let kind = match (self.joined.contains(&channel), channel.source, changes) {
                (true, None, 0) => RecordKind::IsExclude,
                (true, None, _) => RecordKind::ToExclude,
                (true, Some(_), 0) => RecordKind::IsInclude,
                (true, Some(_), _) => RecordKind::Allow,
                (false, None, _) => RecordKind::ToInclude,
                (false, Some(_), _) => RecordKind::Block,
            };
            records.push(GroupRecord {
                kind,
                group: channel.group,
                sources: channel.source.into_iter().collect(),
            });
            if changes > 1 {
                let again = PendingRecord::new(now + RETRANSMIT_INTERVAL, changes - 1);
                self.pending.insert(channel, again);
            } else {
                self.pending.remove(&channel);
            }
        }
        records
    }
}

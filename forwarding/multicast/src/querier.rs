//! The router side of IGMP and MLD on one interface. As in RFC 5790, a list of excluded sources counts as a join of all sources.

use core::time::Duration;
use std::collections::BTreeMap;
use std::net::IpAddr;

use types::{DropReason, Instant};
use wire::membership::{GroupRecord, Query, ROBUSTNESS, RecordKind};

use crate::channel::Channel;
use crate::plan::LinkPlan;

const LAST_MEMBER_INTERVAL: Duration = Duration::from_secs(1);
const LAST_MEMBER_TIME: Duration = Duration::from_secs(2);
const MAX_RESPONSE_TIME: Duration = Duration::from_secs(10);
/// The query interval assumed for another querier that does not state its own.
const DEFAULT_QUERY_INTERVAL: Duration = Duration::from_secs(125);
/// The maximum number of group-specific queries that one poll sends on an interface.
const QUERIES_PER_POLL: usize = 32;

/// The state of one multicast group membership on an interface.
#[derive(Clone, Copy, Debug)]
pub struct Membership {
    /// The host that sent the last report for this membership.
    pub reporter: IpAddr,
    /// When the membership ends without another report.
    pub expires: Instant,
    /// When the next group-specific query is due, after a host has left.
    next_query: Option<Instant>,
}

impl Membership {
    pub(crate) const fn new(reporter: IpAddr, expires: Instant) -> Self {
        Self {
            reporter,
            expires,
            next_query: None,
        }
    }

    /// Starts last-member queries, and shortens the membership so that it ends unless a host reports again.
    pub(crate) fn start_leave_queries(&mut self, now: Instant) {
        self.expires = self.expires.min(now + LAST_MEMBER_TIME);
        self.next_query.get_or_insert(now);
    }
}

#[derive(Clone, Copy, Debug)]
struct OtherQuerier {
    address: IpAddr,
    interval: Duration,
    robustness: u32,
    expires: Instant,
}

/// The IGMP or MLD querier of a downstream interface, with its memberships and timers.
#[derive(Clone, Debug, Default)]
pub struct Querier {
    /// The interface's group memberships, by channel.
    pub members: BTreeMap<Channel, Membership>,
    other: Option<OtherQuerier>,
    next_query: Instant,
    is_starting: bool,
}

impl Querier {
    /// The router that won the querier election, unless it is this one.
    pub fn other_querier(&self) -> Option<IpAddr> {
        self.other.map(|it| it.address)
    }

    /// Starts querying, and keeps each membership until its hosts have had time to answer.
    pub(crate) fn start(&mut self, plan: &LinkPlan, now: Instant) {
        (self.next_query, self.is_starting, self.other) = (now, true, None);
        let earliest = now + max_response_time(plan) + LAST_MEMBER_TIME;
        for member in self.members.values_mut() {
            member.expires = member.expires.max(earliest);
        }
    }

    /// Handles the query of another router. If that router wins the election, this one adopts its settings and follows
    /// its specific queries (RFC 3376 §4.1.6, §6.6.1).
    pub(crate) fn on_query(
        &mut self,
        plan: &LinkPlan,
        address: IpAddr,
        query: &Query,
        now: Instant,
    ) {
        if address.is_unspecified() || address >= plan.active_sender.ip {
            return;
        }
        let stated = query.interval.filter(|it| !it.is_zero());
        let interval = stated.unwrap_or(DEFAULT_QUERY_INTERVAL);
        let robustness = u32::from(match query.robustness {
            0 => ROBUSTNESS,
            stated => stated,
        });
        self.other = Some(OtherQuerier {
            address,
            interval,
            robustness,
            expires: now + interval * robustness + max_response_time(plan) / 2,
        });
        let Some(group) = query.group.filter(|_| !query.keeps_timers) else {
            return;
        };
        let expires = now + query.max_response.max(LAST_MEMBER_INTERVAL) * robustness;
        let sources = query.sources.iter().copied().map(Some);
        for source in sources.chain(query.sources.is_empty().then_some(None)) {
            let member = self.members.entry(Channel { group, source });
            member.and_modify(|it| it.expires = it.expires.min(expires));
        }
    }

    /// Applies one group record of a membership report, without exceeding `limit` memberships.
    pub(crate) fn on_report_record(
        &mut self,
        plan: &LinkPlan,
        reporter: IpAddr,
        record: &GroupRecord,
        limit: usize,
        now: Instant,
    ) -> Result<(), DropReason> {
        let channel_of = |source: &IpAddr| Channel::source_specific(*source, record.group);
        let mut channels: Vec<_> = record.sources.iter().map(channel_of).collect();
        match record.kind {
            RecordKind::IsInclude | RecordKind::Allow => {}
            RecordKind::IsExclude | RecordKind::ToExclude => {
                channels = vec![Channel::any_source(record.group)];
            }
            // The elected querier asks for remaining members, and its queries lower the timers.
            RecordKind::ToInclude if self.other.is_some() => {}
            RecordKind::Block if self.other.is_some() => return Ok(()),
            RecordKind::ToInclude => {
                let group = Channel::range_of_group(record.group);
                for (_, member) in self.members.range_mut(group) {
                    member.start_leave_queries(now);
                }
            }
            RecordKind::Block => {
                for channel in channels {
                    let member = self.members.entry(channel);
                    member.and_modify(|it| it.start_leave_queries(now));
                }
                return Ok(());
            }
        }
        let lifetime = match self.other {
            Some(other) => other.interval * other.robustness + MAX_RESPONSE_TIME,
            None => plan.query_interval * u32::from(ROBUSTNESS) + max_response_time(plan),
        };
        let member = Membership::new(reporter, now + lifetime);
        let mut result = Ok(());
        for channel in channels {
            if self.members.len() < limit || self.members.contains_key(&channel) {
                self.members.insert(channel, member);
            } else {
                result = Err(DropReason::MulticastLimit);
            }
        }
        result
    }

    /// Removes expired memberships and an expired other querier. Returns whether a membership has ended.
    pub(crate) fn expire(&mut self, now: Instant) -> bool {
        self.other.take_if(|it| now >= it.expires);
        let before = self.members.len();
        self.members.retain(|_, it| now < it.expires);
        self.members.len() != before
    }

    /// When the next timer expires or, if `is_active`, the next query is due.
    pub(crate) fn next_deadline(&self, is_active: bool) -> Option<Instant> {
        let general = is_active.then_some(self.next_query);
        let own = self.other.map(|it| it.expires).or(general);
        let members = self.members.values();
        let timers = members.flat_map(|it| [Some(it.expires), it.next_query.filter(|_| is_active)]);
        timers.flatten().chain(own).min()
    }

    pub(crate) fn take_due_queries(&mut self, plan: &LinkPlan, now: Instant) -> Vec<Vec<u8>> {
        let interval = (!plan.uses_older_version).then_some(plan.query_interval);
        let (sender, mut frames) = (plan.active_sender, Vec::new());
        if self.other.is_none() && now >= self.next_query {
            self.next_query = now + plan.query_interval / if self.is_starting { 4 } else { 1 };
            self.is_starting = false;
            frames.push(sender.query(None, None, max_response_time(plan), interval));
        }
        let members = self.members.iter_mut();
        let due = members.filter(|(_, it)| it.next_query.is_some_and(|at| now >= at));
        for (channel, member) in due.take(QUERIES_PER_POLL) {
            member.next_query = Some(now + LAST_MEMBER_INTERVAL);
            let (group, source) = (Some(channel.group), channel.source);
            frames.push(sender.query(group, source, LAST_MEMBER_INTERVAL, interval));
        }
        frames
    }
}

fn max_response_time(plan: &LinkPlan) -> Duration {
    MAX_RESPONSE_TIME.min(plan.query_interval / 2)
}

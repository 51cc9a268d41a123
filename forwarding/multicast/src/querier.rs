//! The router side of IGMP and MLD on one interface. As in RFC 5790, a list of excluded sources counts as a join of all sources.

use core::time::Duration;
use std::collections::BTreeMap;
use std::net::IpAddr;

use types::{DropReason, Instant};
use wire::membership::{GroupRecord, Query, ROBUSTNESS_VARIABLE, RecordKind};

use crate::channel::Channel;
use crate::plan::LinkPlan;

const LAST_MEMBER_QUERY_INTERVAL: Duration = Duration::from_secs(1);
const LAST_MEMBER_QUERY_TIME: Duration = Duration::from_secs(2);
const MAX_RESPONSE_TIME: Duration = Duration::from_secs(10);
/// The query interval assumed for another querier that does not state its own.
const DEFAULT_QUERY_INTERVAL: Duration = Duration::from_secs(125);
const MAX_GROUP_QUERIES_PER_POLL: usize = 32;

/// The state of one multicast group membership on an interface.
#[derive(Clone, Copy, Debug)]
pub struct Membership {
    /// The host that sent the last report for this membership.
    pub last_reporter: IpAddr,
    /// When the membership ends without another report.
    pub expires: Instant,
    /// When the next group-specific query is due, after a host has left.
    next_query: Option<Instant>,
}

impl Membership {
    pub(crate) const fn new(last_reporter: IpAddr, expires: Instant) -> Self {
        Self {
            last_reporter,
            expires,
            next_query: None,
        }
    }

    /// Starts last-member queries, and shortens the membership so that it ends unless a host reports again.
    pub(crate) fn start_leave_queries(&mut self, now: Instant) {
        self.expires = self.expires.min(now + LAST_MEMBER_QUERY_TIME);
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
    pub memberships: BTreeMap<Channel, Membership>,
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
        let earliest = now + max_response_time(plan) + LAST_MEMBER_QUERY_TIME;
        for member in self.memberships.values_mut() {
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
        if address.is_unspecified() || address >= plan.active_node_message_builder.ip {
            return;
        }
        let stated = query.interval.filter(|it| !it.is_zero());
        let interval = stated.unwrap_or(DEFAULT_QUERY_INTERVAL);
        let robustness = u32::from(match query.robustness {
            0 => ROBUSTNESS_VARIABLE,
            stated => stated,
        });
        self.other = Some(OtherQuerier {
            address,
            interval,
            robustness,
            expires: now + interval * robustness + max_response_time(plan) / 2,
        });
        let Some(group) = query.group.filter(|_| !query.suppress_router_processing) else {
            return;
        };
        let expires = now + query.max_response_time.max(LAST_MEMBER_QUERY_INTERVAL) * robustness;
        let sources = query.sources.iter().copied().map(Some);
        for source in sources.chain(query.sources.is_empty().then_some(None)) {
            let member = self.memberships.entry(Channel { group, source });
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
                let group = Channel::all_channels_of_group(record.group);
                for (_, member) in self.memberships.range_mut(group) {
                    member.start_leave_queries(now);
                }
            }
            RecordKind::Block => {
                for channel in channels {
                    let member = self.memberships.entry(channel);
                    member.and_modify(|it| it.start_leave_queries(now));
                }
                return Ok(());
            }
        }
        let lifetime = match self.other {
            Some(other) => other.interval * other.robustness + MAX_RESPONSE_TIME,
            None => plan.query_interval * u32::from(ROBUSTNESS_VARIABLE) + max_response_time(plan),
        };
        let member = Membership::new(reporter, now + lifetime);
        let mut result = Ok(());
        for channel in channels {
            if self.memberships.len() < limit || self.memberships.contains_key(&channel) {
                self.memberships.insert(channel, member);
            } else {
                result = Err(DropReason::MulticastLimit);
            }
        }
        result
    }

    /// Removes expired memberships and an expired other querier. Returns whether a membership has ended.
    pub(crate) fn expire_members_and_querier(&mut self, now: Instant) -> bool {
        self.other.take_if(|it| now >= it.expires);
        let before = self.memberships.len();
        self.memberships.retain(|_, it| now < it.expires);
        self.memberships.len() != before
    }

    /// When the next timer expires or, if `is_active`, the next query is due.
    pub(crate) fn next_deadline(&self, is_active: bool) -> Option<Instant> {
        let general = is_active.then_some(self.next_query);
        let own = self.other.map(|it| it.expires).or(general);
        let members = self.memberships.values();
        let timers = members.flat_map(|it| [Some(it.expires), it.next_query.filter(|_| is_active)]);
        timers.flatten().chain(own).min()
    }

    pub(crate) fn take_due_queries(&mut self, plan: &LinkPlan, now: Instant) -> Vec<Vec<u8>> {
        let interval = (!plan.uses_igmpv2_or_mldv1).then_some(plan.query_interval);
        let (sender, mut frames) = (plan.active_node_message_builder, Vec::new());
        if self.other.is_none() && now >= self.next_query {
            self.next_query = now + plan.query_interval / if self.is_starting { 4 } else { 1 };
            self.is_starting = false;
            frames.push(sender.query(None, None, max_response_time(plan), interval));
        }
        let members = self.memberships.iter_mut();
        let due = members.filter(|(_, it)| it.next_query.is_some_and(|at| now >= at));
        for (channel, member) in due.take(MAX_GROUP_QUERIES_PER_POLL) {
            member.next_query = Some(now + LAST_MEMBER_QUERY_INTERVAL);
            let (group, source) = (Some(channel.group), channel.source);
            frames.push(sender.query(group, source, LAST_MEMBER_QUERY_INTERVAL, interval));
        }
        frames
    }
}

fn max_response_time(plan: &LinkPlan) -> Duration {
    MAX_RESPONSE_TIME.min(plan.query_interval / 2)
}

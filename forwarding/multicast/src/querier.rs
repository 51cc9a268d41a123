//! The router side of IGMP and MLD on one interface. As in RFC 5790, a list of excluded sources counts as a join of all sources.

use core::time::Duration;
use std::collections::BTreeMap;
use std::net::IpAddr;

use types::{DropReason, Instant};
use wire::membership::{ROBUSTNESS, Record, RecordKind};

use crate::channel::Channel;
use crate::plan::LinkPlan;

const LAST_MEMBER_INTERVAL: Duration = Duration::from_secs(1);
const LAST_MEMBER_TIME: Duration = Duration::from_secs(2);
const MAX_RESPONSE: Duration = Duration::from_secs(10);
/// Assumed for another querier that does not state its interval.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(125);
/// Limits the burst of one poll.
const QUERIES_PER_POLL: usize = 32;

/// A membership of an interface.
#[derive(Clone, Copy, Debug)]
pub struct Member {
    /// The host that reported last.
    pub reporter: IpAddr,
    /// When the membership ends without another report.
    pub expires: Instant,
    /// The next specific query, after a leave.
    next_query: Option<Instant>,
}

impl Member {
    pub(crate) const fn new(reporter: IpAddr, expires: Instant) -> Self {
        Self {
            reporter,
            expires,
            next_query: None,
        }
    }

    /// Ends the membership soon, unless a host answers the queries.
    pub(crate) fn verify(&mut self, now: Instant) {
        self.expires = self.expires.min(now + LAST_MEMBER_TIME);
        self.next_query.get_or_insert(now);
    }
}

#[derive(Clone, Copy, Debug)]
struct OtherQuerier {
    address: IpAddr,
    interval: Duration,
    expires: Instant,
}

/// The memberships and timers of a downstream interface.
#[derive(Clone, Debug, Default)]
pub struct Querier {
    /// The memberships.
    pub members: BTreeMap<Channel, Member>,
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
        let earliest = now + max_response(plan) + LAST_MEMBER_TIME;
        for member in self.members.values_mut() {
            member.expires = member.expires.max(earliest);
        }
    }

    pub(crate) fn queried(
        &mut self,
        plan: &LinkPlan,
        address: IpAddr,
        interval: Option<Duration>,
        now: Instant,
    ) {
        if !address.is_unspecified() && address < plan.active.ip {
            let interval = interval
                .filter(|it| !it.is_zero())
                .unwrap_or(DEFAULT_INTERVAL);
            let expires = now + interval * u32::from(ROBUSTNESS) + max_response(plan) / 2;
            self.other = Some(OtherQuerier {
                address,
                interval,
                expires,
            });
        }
    }

    /// Applies a record, without exceeding `limit` memberships.
    pub(crate) fn reported(
        &mut self,
        plan: &LinkPlan,
        reporter: IpAddr,
        record: &Record,
        limit: usize,
        now: Instant,
    ) -> Result<(), DropReason> {
        let sources = record.sources.iter();
        let mut channels: Vec<_> = sources.map(|it| Channel::of(*it, record.group)).collect();
        match record.kind {
            RecordKind::IsInclude | RecordKind::Allow => {}
            RecordKind::IsExclude | RecordKind::ToExclude => {
                channels = vec![Channel::any(record.group)];
            }
            RecordKind::ToInclude => {
                for (_, member) in self.members.range_mut(Channel::all(record.group)) {
                    member.verify(now);
                }
            }
            RecordKind::Block => {
                for channel in channels {
                    self.members.entry(channel).and_modify(|it| it.verify(now));
                }
                return Ok(());
            }
        }
        let (interval, response) = match self.other {
            Some(other) => (other.interval, MAX_RESPONSE),
            None => (plan.query_interval, max_response(plan)),
        };
        let member = Member::new(reporter, now + interval * u32::from(ROBUSTNESS) + response);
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

    /// Returns whether a membership has ended.
    pub(crate) fn expire(&mut self, now: Instant) -> bool {
        self.other.take_if(|it| now >= it.expires);
        let before = self.members.len();
        self.members.retain(|_, it| now < it.expires);
        self.members.len() != before
    }

    /// The next expiry or, on an active interface, query.
    pub(crate) fn next_deadline(&self, is_active: bool) -> Option<Instant> {
        let general = is_active.then_some(self.next_query);
        let own = self.other.map(|it| it.expires).or(general);
        let members = self.members.values();
        let timers = members.flat_map(|it| [Some(it.expires), it.next_query.filter(|_| is_active)]);
        timers.flatten().chain(own).min()
    }

    pub(crate) fn poll(&mut self, plan: &LinkPlan, now: Instant) -> Vec<Vec<u8>> {
        let interval = (!plan.is_legacy).then_some(plan.query_interval);
        let mut frames = Vec::new();
        if self.other.is_none() && now >= self.next_query {
            self.next_query = now + plan.query_interval / if self.is_starting { 4 } else { 1 };
            self.is_starting = false;
            frames.push(plan.active.query(None, None, max_response(plan), interval));
        }
        let members = self.members.iter_mut();
        let due = members.filter(|(_, it)| it.next_query.is_some_and(|at| now >= at));
        for (channel, member) in due.take(QUERIES_PER_POLL) {
            member.next_query = Some(now + LAST_MEMBER_INTERVAL);
            let (group, source) = (Some(channel.group), channel.source);
            let query = plan
                .active
                .query(group, source, LAST_MEMBER_INTERVAL, interval);
            frames.push(query);
        }
        frames
    }
}

fn max_response(plan: &LinkPlan) -> Duration {
    MAX_RESPONSE.min(plan.query_interval / 2)
}

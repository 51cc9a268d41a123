//! The UDP queries that dnsmasq has not answered yet, and each host's share of them.
//!
//! Each query keeps its frame, so that the forwarder can repeat it in the client's place.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::time::Duration;

use types::{Endpoint, Giid, Host, Instant, PacketSender, SenderSlotQuotas};

use super::recent_answers::CacheVersion;
use crate::dns_message::Summary;

/// The number of queries that may wait for another server. One address gets a third of them.
pub(crate) const MAX_PENDING_QUERIES: usize = 1_536;
/// The number of queries in progress that may use only the cache. They never fill the flow control window, so a host
/// that floods does not delay the others.
const MAX_CACHE_ONLY_QUERIES: usize = 96;
/// How long a query counts as pending. dnsmasq retries a query for 10 s, and then no longer counts it against its own
/// limit.
const QUERY_TIMEOUT: Duration = Duration::from_secs(11);
/// The timeout of a query that may use only the cache, which dnsmasq answers at once or never.
const CACHE_ONLY_QUERY_TIMEOUT: Duration = Duration::from_secs(2);

struct PendingQuery {
    sender: PacketSender,
    client: Endpoint,
    id: u16,
    frame: Vec<u8>,
    /// The query's position in the flow control window.
    position: u64,
    /// The host that was over its quota of pending queries when this query arrived, if any. Such a query may be
    /// answered only from the cache.
    over_limit: Option<Host>,
    is_forwarded: bool,
    /// The server that dnsmasq has asked, until it asks a second one or the query is repeated for that purpose.
    only_asked_server: Option<IpAddr>,
    expires_at: Instant,
    asked_in: Option<CacheVersion>,
}

pub(super) struct AnsweredQuery {
    pub(super) position: u64,
    pub(super) is_forwarded: bool,
    pub(super) interface: Giid,
    pub(super) frame: Vec<u8>,
    /// `None` if the answer must not be stored, as when it may belong to another query with the same ID.
    pub(super) asked_in: Option<CacheVersion>,
}

pub(super) enum ForwardDecision {
    /// The query may be sent. The value is a position in the flow control window, up to which dnsmasq has read all
    /// client queries.
    Allowed(u64),
    /// The query is not sent, because all hosts that wait for its answer are over their quota. The list has the hosts
    /// that were not reported before.
    Refused(Vec<Host>),
}

pub(super) struct PendingQueries {
    /// The queries in the order of their arrival, by the keyed hash of their question.
    by_question: HashMap<u64, Vec<PendingQuery>>,
    hasher: RandomState,
    shares: PendingQueryQuotas,
    /// The queries that dnsmasq must get again: the hash of each one's question, by its position.
    to_repeat: BTreeMap<u64, u64>,
}

struct PendingQueryQuotas {
    ordinary: SenderSlotQuotas,
    cache_only: SenderSlotQuotas,
}

impl PendingQueryQuotas {
    fn release(&mut self, query: &PendingQuery) {
        match query.over_limit {
            None => self.ordinary.release(query.sender),
            Some(_) => self.cache_only.release(query.sender),
        }
    }
}

impl PendingQueries {
    pub(super) fn new() -> Self {
        Self {
            by_question: HashMap::new(),
            hasher: RandomState::new(),
            shares: PendingQueryQuotas {
                ordinary: SenderSlotQuotas::new(MAX_PENDING_QUERIES),
                cache_only: SenderSlotQuotas::new(MAX_CACHE_ONLY_QUERIES),
            },
            to_repeat: BTreeMap::new(),
        }
    }

    pub(super) const fn len(&self) -> usize {
        self.shares.ordinary.used_slots() + self.shares.cache_only.used_slots()
    }

    /// Adds a client's query. If a host is over its quota, the query is admitted only for an answer from the cache; if
    /// that is not possible either, fails with that host.
    pub(super) fn admit(
        &mut self,
        (query, frame): (&Summary, &[u8]),
        (sender, client): (PacketSender, Endpoint),
        (position, asked_in): (u64, Option<CacheVersion>),
        now: Instant,
    ) -> Result<(), Host> {
        let question = self.hasher.hash_one(&query.question);
        let over_limit = self.shares.ordinary.acquire(sender).err();
        if let Some(host) = over_limit {
            // dnsmasq would add the query to those that wait, without forwarding it. An earlier query that it has not
            // forwarded may be for a cached name.
            let mut same = self.by_question.get(&question).into_iter().flatten();
            let would_wait = same.any(|it| it.is_forwarded && it.over_limit.is_none());
            if would_wait || self.shares.cache_only.acquire(sender).is_err() {
                return Err(host);
            }
        }
        let pending = PendingQuery {
            sender,
            client,
            id: query.metadata.id,
            frame: frame.to_vec(),
            position,
            over_limit,
            is_forwarded: false,
            only_asked_server: None,
            expires_at: now + over_limit.map_or(QUERY_TIMEOUT, |_| CACHE_ONLY_QUERY_TIMEOUT),
            asked_in,
        };
        self.by_question.entry(question).or_default().push(pending);
        Ok(())
    }

    pub(super) fn decide_forwarding(&mut self, query: &Summary, server: IpAddr) -> ForwardDecision {
        let question = self.hasher.hash_one(&query.question);
        // No client waits for a probe.
        let Some(waiting) = self.by_question.get_mut(&question) else {
            return ForwardDecision::Allowed(0);
        };
        let mut hosts = Vec::new();
        for pending in waiting.iter_mut() {
            if pending.is_forwarded {
                pending.only_asked_server.take_if(|it| *it != server);
            } else {
                (pending.is_forwarded, pending.only_asked_server) = (true, Some(server));
                hosts.extend(pending.over_limit);
            }
        }
        if waiting.iter().all(|it| it.over_limit.is_some()) {
            return ForwardDecision::Refused(hosts);
        }
        ForwardDecision::Allowed(waiting.first().map_or(0, |it| it.position))
    }

    /// Removes the query of `client` that `answer` belongs to.
    pub(super) fn remove_answered_query(
        &mut self,
        answer: &Summary,
        client: Endpoint,
    ) -> Option<AnsweredQuery> {
        let question = self.hasher.hash_one(&answer.question);
        let Entry::Occupied(mut entry) = self.by_question.entry(question) else {
            return None;
        };
        let is_answered = |it: &PendingQuery| (it.client, it.id) == (client, answer.metadata.id);
        let mut candidates = entry.get_mut().iter_mut().filter(|it| is_answered(it));
        let first = candidates.next()?;
        let answered @ AnsweredQuery {
            position,
            is_forwarded,
            ..
        } = AnsweredQuery {
            position: first.position,
            is_forwarded: first.is_forwarded,
            interface: first.sender.interface,
            frame: std::mem::take(&mut first.frame),
            asked_in: first.asked_in.filter(|_| candidates.next().is_none()),
        };
        // A forwarded query and its retransmissions get one answer. The cache answers each of them.
        let is_done =
            |it: &mut PendingQuery| is_answered(it) && (is_forwarded || it.position == position);
        for done in entry.get_mut().extract_if(.., is_done) {
            self.shares.release(&done);
        }
        if entry.get().is_empty() {
            entry.remove();
        }
        Some(answered)
    }

    pub(super) fn schedule_repeat_of_all(&mut self) {
        self.schedule_repeat_if(|_| true);
    }

    /// Schedules one repeat of each query that dnsmasq has forwarded to `server` alone.
    pub(super) fn schedule_repeat_of_queries_to(&mut self, server: IpAddr) {
        self.schedule_repeat_if(|it| it.only_asked_server.take_if(|it| *it == server).is_some());
    }

    fn schedule_repeat_if(&mut self, mut is_due: impl FnMut(&mut PendingQuery) -> bool) {
        for (question, waiting) in &mut self.by_question {
            for pending in waiting {
                if is_due(pending) {
                    self.to_repeat.insert(pending.position, *question);
                }
            }
        }
    }

    pub(super) fn has_scheduled_repeat(&self) -> bool {
        !self.to_repeat.is_empty()
    }

    /// Returns the frame of the oldest scheduled query that is still pending, and moves that query to `new_position`.
    pub(super) fn take_scheduled_repeat(&mut self, new_position: u64) -> Option<Vec<u8>> {
        while let Some((position, question)) = self.to_repeat.pop_first() {
            let mut waiting = self.by_question.get_mut(&question).into_iter().flatten();
            if let Some(pending) = waiting.find(|it| it.position == position) {
                pending.position = new_position;
                return Some(pending.frame.clone());
            }
        }
        None
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.by_question.retain(|_, waiting| {
            for expired in waiting.extract_if(.., |it| now >= it.expires_at) {
                self.shares.release(&expired);
            }
            !waiting.is_empty()
        });
    }
}

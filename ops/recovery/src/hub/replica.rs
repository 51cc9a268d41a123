//! Replicas of the peer's sessions, and the replication progress of local sessions.
//!
//! A replica is not served and sequences nothing until a client recovers it, so a node that was only
//! partitioned finds its sessions unchanged.

use std::collections::{BTreeMap, BTreeSet};

use types::Instant;

use crate::PeerLiveness;
use crate::cache::ResendCache;
use crate::encoder::TokenDigest;
use crate::peer_message::SessionUpdate;
use crate::session::{SessionId, SessionRecord};

#[derive(Debug)]
pub(super) struct Replicas {
    pub(super) incarnation: u64,
    pub(super) peer: PeerLiveness,
    pub(super) unreachable_since: Instant,
    /// The incarnation of the peer's hub, unless it has announced its shutdown.
    pub(super) peer_incarnation: Option<u64>,
    /// The incarnation and number of the peer's last batch, to detect a timed-out batch that arrives late.
    pub(super) last_peer_batch: (u64, u64),
    pub(super) copies: BTreeMap<SessionId, SessionReplica>,
    /// Whether the peer has a replica of every recoverable session and acknowledges batches in time.
    pub(super) is_in_sync: bool,
    /// Sessions that have changed since they were last replicated.
    pub(super) dirty: BTreeSet<SessionId>,
    pub(super) ended: Vec<SessionId>,
    pub(super) in_flight: Option<Batch>,
    /// The first session that did not fit in the last batch.
    pub(super) next_dirty: SessionId,
    pub(super) roster_at: Instant,
    /// No batch is sent before this time.
    pub(super) retry_at: Instant,
    pub(super) requests_sent: u64,
}

#[derive(Debug)]
pub(super) struct Batch {
    pub(super) number: u64,
    pub(super) sent_at: Instant,
    /// The sessions in the batch, each with its last sequence number.
    pub(super) sessions: Vec<(SessionId, u64)>,
    pub(super) ended: Vec<SessionId>,
    /// Whether the batch has the full session list and left no changes for the next batch.
    pub(super) is_complete: bool,
}

#[derive(Debug)]
pub(super) struct SessionReplica {
    pub(super) record: SessionRecord,
    pub(super) cache: ResendCache,
    pub(super) owner: String,
    pub(super) incarnation: u64,
    /// If no node is known to serve the session: since when, and when the replica expires.
    pub(super) orphaned: Option<(Instant, Instant)>,
}

impl SessionReplica {
    pub(super) fn of(update: SessionUpdate, incarnation: u64) -> Self {
        let mut cache = ResendCache::starting_after(update.floor);
        for message in update.messages {
            cache.push(message);
        }
        Self {
            record: update.record,
            cache,
            owner: update.owner,
            incarnation,
            orphaned: None,
        }
    }

    fn is_alive(&self, now: Instant) -> bool {
        self.orphaned.is_none_or(|(_, until)| now < until)
    }
}

pub(super) fn session_update(
    record: &SessionRecord,
    cache: &ResendCache,
    copied: Option<u64>,
    owner: &str,
) -> SessionUpdate {
    let after = copied.filter(|copied| *copied >= cache.floor());
    SessionUpdate {
        record: record.clone(),
        owner: owner.to_owned(),
        floor: cache.floor(),
        after,
        messages: cache.after(after.unwrap_or(0)).cloned().collect(),
    }
}

impl Replicas {
    pub(super) fn new(incarnation: u64) -> Self {
        Self {
            incarnation,
            peer: PeerLiveness::Unreachable,
            unreachable_since: Instant::START,
            peer_incarnation: None,
            last_peer_batch: (0, 0),
            copies: BTreeMap::new(),
            is_in_sync: false,
            dirty: BTreeSet::new(),
            ended: Vec::new(),
            in_flight: None,
            next_dirty: SessionId::default(),
            roster_at: Instant::START,
            retry_at: Instant::START,
            requests_sent: 0,
        }
    }

    pub(super) fn records(&self) -> impl Iterator<Item = &SessionRecord> {
        self.copies.values().map(|copy| &copy.record)
    }

    pub(super) fn bytes(&self) -> usize {
        self.copies.values().map(|copy| copy.cache.bytes()).sum()
    }

    pub(super) fn find(
        &self,
        token: &TokenDigest,
        principal: &str,
        now: Instant,
    ) -> Option<&SessionReplica> {
        let mut living = self.copies.values().filter(|it| it.is_alive(now));
        living.find(|it| it.record.matches_token(token, principal))
    }

    pub(super) fn deadline(
        &mut self,
        token: &TokenDigest,
        principal: &str,
    ) -> Option<(Instant, &mut Instant)> {
        let mut copies = self.copies.values_mut();
        let copy = copies.find(|it| it.record.matches_token(token, principal))?;
        copy.orphaned.as_mut().map(|(since, until)| (*since, until))
    }

    /// Whether the replica may be promoted: its owner is dead, has restarted or has shut down.
    pub(super) fn may_promote(&self, copy: &SessionReplica) -> bool {
        self.peer == PeerLiveness::Dead || self.peer_incarnation != Some(copy.incarnation)
    }

    pub(super) fn remove_for_principal(&mut self, principal: &str) {
        self.copies.retain(|_, it| !it.record.belongs_to(principal));
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.copies.retain(|_, it| it.is_alive(now));
    }

    /// Applies a session update from the peer. Returns `false` if it is incremental and does not continue an existing
    /// replica.
    pub(super) fn apply_update(&mut self, update: SessionUpdate, incarnation: u64) -> bool {
        let Some(after) = update.after else {
            let copy = SessionReplica::of(update, incarnation);
            self.copies.insert(copy.record.id.clone(), copy);
            return true;
        };
        let copy = self.copies.get_mut(&update.record.id);
        let Some(copy) = copy.filter(|it| {
            (it.incarnation, it.record.generation) == (incarnation, update.record.generation)
                && it.cache.last() >= after
        }) else {
            return false;
        };
        let known = usize::try_from(copy.cache.last() - after).unwrap_or(usize::MAX);
        for message in update.messages.into_iter().skip(known) {
            copy.cache.push(message);
        }
        copy.cache.evict_through(update.floor);
        (copy.record, copy.owner, copy.orphaned) = (update.record, update.owner, None);
        true
    }
}

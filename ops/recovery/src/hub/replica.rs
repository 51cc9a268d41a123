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
pub(super) struct ReplicationState {
    pub(super) incarnation: u64,
    pub(super) peer_liveness: PeerLiveness,
    pub(super) unreachable_since: Instant,
    /// The random ID that the peer's WebSocket server chose at its start, unless it has announced its shutdown.
    pub(super) peer_incarnation: Option<u64>,
    /// The sender's instance ID and the number of the peer's last batch, to detect a timed-out batch that arrives late.
    pub(super) last_peer_incarnation_and_batch: (u64, u64),
    pub(super) peer_sessions: BTreeMap<SessionId, SessionReplica>,
    /// Whether the peer has a replica of every recoverable session and acknowledges batches in time.
    pub(super) is_peer_in_sync: bool,
    /// Sessions that have changed since they were last replicated.
    pub(super) dirty_sessions: BTreeSet<SessionId>,
    pub(super) ended_sessions: Vec<SessionId>,
    pub(super) in_flight: Option<InFlightBatch>,
    /// The first changed session that did not fit in the last replication batch. The next batch starts with it.
    pub(super) next_batch_first_session: SessionId,
    pub(super) next_session_list_sync_at: Instant,
    /// The earliest time at which the next replication batch may be sent.
    pub(super) retry_at: Instant,
    pub(super) requests_sent: u64,
}

#[derive(Debug)]
pub(super) struct InFlightBatch {
    pub(super) number: u64,
    pub(super) sent_at: Instant,
    /// The sessions in the batch, each with its last sequence number.
    pub(super) sessions_with_last_seq: Vec<(SessionId, u64)>,
    pub(super) ended_sessions: Vec<SessionId>,
    /// Whether the batch has the full session list and left no changes for the next batch.
    pub(super) brings_peer_in_sync: bool,
}

#[derive(Debug)]
pub(super) struct SessionReplica {
    pub(super) record: SessionRecord,
    pub(super) cache: ResendCache,
    pub(super) owner: String,
    pub(super) owner_incarnation: u64,
    /// When the replica lost its owner node, and when it expires; `None` while a node is known to serve the session.
    pub(super) owner_loss_and_expiry_times: Option<(Instant, Instant)>,
}

impl SessionReplica {
    pub(super) fn from_update(update: SessionUpdate, owner_incarnation: u64) -> Self {
        let mut cache = ResendCache::starting_after(update.floor);
        for message in update.messages {
            cache.push(message);
        }
        Self {
            record: update.record,
            cache,
            owner: update.owner,
            owner_incarnation,
            owner_loss_and_expiry_times: None,
        }
    }

    fn is_unexpired(&self, now: Instant) -> bool {
        self.owner_loss_and_expiry_times
            .is_none_or(|(_, until)| now < until)
    }
}

pub(super) fn session_update(
    record: &SessionRecord,
    cache: &ResendCache,
    copied: Option<u64>,
    owner: &str,
) -> SessionUpdate {
    let after = copied.filter(|copied| *copied >= cache.last_evicted_seq());
    SessionUpdate {
        record: record.clone(),
        owner: owner.to_owned(),
        floor: cache.last_evicted_seq(),
        after,
        messages: cache.messages_after(after.unwrap_or(0)).cloned().collect(),
    }
}

impl ReplicationState {
    pub(super) fn new(incarnation: u64) -> Self {
        Self {
            incarnation,
            peer_liveness: PeerLiveness::Unreachable,
            unreachable_since: Instant::START,
            peer_incarnation: None,
            last_peer_incarnation_and_batch: (0, 0),
            peer_sessions: BTreeMap::new(),
            is_peer_in_sync: false,
            dirty_sessions: BTreeSet::new(),
            ended_sessions: Vec::new(),
            in_flight: None,
            next_batch_first_session: SessionId::default(),
            next_session_list_sync_at: Instant::START,
            retry_at: Instant::START,
            requests_sent: 0,
        }
    }

    pub(super) fn peer_session_records(&self) -> impl Iterator<Item = &SessionRecord> {
        self.peer_sessions.values().map(|copy| &copy.record)
    }

    pub(super) fn cached_bytes(&self) -> usize {
        self.peer_sessions.values().map(|it| it.cache.bytes()).sum()
    }

    pub(super) fn find_by_token(
        &self,
        token: &TokenDigest,
        principal: &str,
        now: Instant,
    ) -> Option<&SessionReplica> {
        let mut copies = self.peer_sessions.values();
        copies.find(|it| it.is_unexpired(now) && it.record.matches_token(token, principal))
    }

    pub(super) fn owner_loss_and_expiry_times_mut(
        &mut self,
        token: &TokenDigest,
        principal: &str,
    ) -> Option<(Instant, &mut Instant)> {
        let mut copies = self.peer_sessions.values_mut();
        let copy = copies.find(|it| it.record.matches_token(token, principal))?;
        let (since, until) = copy.owner_loss_and_expiry_times.as_mut()?;
        Some((*since, until))
    }

    /// Whether the replica may be promoted: its owner is dead, has restarted or has shut down.
    pub(super) fn may_take_over_replica(&self, copy: &SessionReplica) -> bool {
        self.peer_liveness == PeerLiveness::Dead
            || self.peer_incarnation != Some(copy.owner_incarnation)
    }

    pub(super) fn remove_for_principal(&mut self, principal: &str) {
        self.peer_sessions
            .retain(|_, it| !it.record.belongs_to(principal));
    }

    pub(super) fn remove_expired(&mut self, now: Instant) {
        self.peer_sessions.retain(|_, it| it.is_unexpired(now));
    }

    /// Applies a session update from the peer. Returns `false` if it is incremental and does not continue an existing
    /// replica.
    pub(super) fn apply_update(&mut self, update: SessionUpdate, incarnation: u64) -> bool {
        let Some(after) = update.after else {
            let copy = SessionReplica::from_update(update, incarnation);
            self.peer_sessions.insert(copy.record.id.clone(), copy);
            return true;
        };
        let copy = self.peer_sessions.get_mut(&update.record.id);
        let Some(copy) = copy.filter(|it| {
            (it.owner_incarnation, it.record.generation) == (incarnation, update.record.generation)
                && it.cache.last_seq() >= after
        }) else {
            return false;
        };
        let known = usize::try_from(copy.cache.last_seq() - after).unwrap_or(usize::MAX);
        for message in update.messages.into_iter().skip(known) {
            copy.cache.push(message);
        }
        copy.cache.evict_up_to_seq(update.floor);
        (copy.record, copy.owner, copy.owner_loss_and_expiry_times) =
            (update.record, update.owner, None);
        true
    }
}

//! Replicas of the peer's sessions, and the replication progress of local sessions.
//!
//! A replica is not served and sequences nothing until a client recovers it, so a node that was only
//! partitioned finds its sessions unchanged.

use std::collections::{BTreeMap, BTreeSet};

use types::Instant;

use crate::Peer;
use crate::cache::Cache;
use crate::encoder::Digest;
use crate::peer_message::SessionUpdate;
use crate::session::{Record, SessionId};

#[derive(Debug)]
pub(super) struct Replicas {
    pub(super) life: u64,
    pub(super) peer: Peer,
    pub(super) silent_since: Instant,
    /// The life of the other node's hub, unless that has said farewell.
    pub(super) their_life: Option<u64>,
    /// The life and the number of its last shipment: one that was given up may still come.
    pub(super) their_last: (u64, u64),
    pub(super) copies: BTreeMap<SessionId, Copy>,
    /// The other node has taken all that it was to have, and answers in time.
    pub(super) is_in_step: bool,
    /// Sessions that have changed since they were shipped.
    pub(super) due: BTreeSet<SessionId>,
    pub(super) ended: Vec<SessionId>,
    pub(super) under_way: Option<Batch>,
    /// The first session that the last shipment had no room for.
    pub(super) next_due: SessionId,
    pub(super) roster_at: Instant,
    /// Nothing is shipped before this.
    pub(super) rests_until: Instant,
    pub(super) letters: u64,
}

#[derive(Debug)]
pub(super) struct Batch {
    pub(super) number: u64,
    pub(super) sent_at: Instant,
    /// Each session in it, with its last number.
    pub(super) sessions: Vec<(SessionId, u64)>,
    pub(super) ended: Vec<SessionId>,
    /// Nothing was left for the next one.
    pub(super) is_all: bool,
}

#[derive(Debug)]
pub(super) struct Copy {
    pub(super) record: Record,
    pub(super) cache: Cache,
    pub(super) owner: String,
    pub(super) life: u64,
    /// Since when nobody is known to serve it, and when it ends for that.
    pub(super) orphaned: Option<(Instant, Instant)>,
}

impl Copy {
    pub(super) fn of(parcel: SessionUpdate, life: u64) -> Self {
        let mut cache = Cache::behind(parcel.floor);
        parcel
            .messages
            .into_iter()
            .for_each(|message| cache.push(message));
        Self {
            record: parcel.record,
            cache,
            owner: parcel.owner,
            life,
            orphaned: None,
        }
    }
}

pub(super) fn parcel(
    record: &Record,
    cache: &Cache,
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
    pub(super) fn new(life: u64) -> Self {
        Self {
            life,
            peer: Peer::Silent,
            silent_since: Instant::START,
            their_life: None,
            their_last: (0, 0),
            copies: BTreeMap::new(),
            is_in_step: false,
            due: BTreeSet::new(),
            ended: Vec::new(),
            under_way: None,
            next_due: SessionId::default(),
            roster_at: Instant::START,
            rests_until: Instant::START,
            letters: 0,
        }
    }

    pub(super) fn records(&self) -> impl Iterator<Item = &Record> {
        self.copies.values().map(|copy| &copy.record)
    }

    pub(super) fn bytes(&self) -> usize {
        self.copies.values().map(|copy| copy.cache.bytes()).sum()
    }

    pub(super) fn find(&self, token: &Digest, principal: &str, now: Instant) -> Option<&Copy> {
        let mut living = self
            .copies
            .values()
            .filter(|it| it.orphaned.is_none_or(|(_, until)| now < until));
        living.find(|it| it.record.answers_to(token, principal))
    }

    pub(super) fn deadline(
        &mut self,
        token: &Digest,
        principal: &str,
    ) -> Option<(Instant, &mut Instant)> {
        let copy = self
            .copies
            .values_mut()
            .find(|it| it.record.answers_to(token, principal))?;
        copy.orphaned.as_mut().map(|(since, until)| (*since, until))
    }

    /// Whether its owner is no more.
    pub(super) fn may_take(&self, copy: &Copy) -> bool {
        self.peer == Peer::Dead || self.their_life != Some(copy.life)
    }

    pub(super) fn forget(&mut self, principal: &str) {
        self.copies.retain(|_, it| {
            it.record
                .principal
                .as_ref()
                .is_none_or(|it| it.id != principal)
        });
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.copies
            .retain(|_, it| it.orphaned.is_none_or(|(_, until)| now < until));
    }

    /// Whether the parcel could be kept.
    pub(super) fn keep(&mut self, parcel: SessionUpdate, life: u64) -> bool {
        let Some(after) = parcel.after else {
            self.copies
                .insert(parcel.record.id.clone(), Copy::of(parcel, life));
            return true;
        };
        let copy = self.copies.get_mut(&parcel.record.id);
        let Some(copy) = copy.filter(|it| {
            (it.life, it.record.generation) == (life, parcel.record.generation)
                && it.cache.last() >= after
        }) else {
            return false;
        };
        let known = usize::try_from(copy.cache.last() - after).unwrap_or(usize::MAX);
        parcel
            .messages
            .into_iter()
            .skip(known)
            .for_each(|message| copy.cache.push(message));
        copy.cache.forget(parcel.floor);
        (copy.record, copy.owner, copy.orphaned) = (parcel.record, parcel.owner, None);
        true
    }
}

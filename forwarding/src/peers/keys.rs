//! The keys that are negotiated with peers that have a key pair.
//!
//! ```text
//!  handshakes ─► first shard: one KeyExchange per peer ─► PeerKeyStore ─► all shards
//!                        ▲ requests for new keys ◄──────────────────────────┘
//! ```
//!
//! A shard reads the store for each packet, not once per batch: the peer may use new keys as soon as the first shard has
//! replied to it.

use core::sync::atomic::{AtomicBool, Ordering};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ahash::{HashMap, RandomState};
use arc_swap::{ArcSwap, Guard};
use parking_lot::Mutex;
use svr::{KeyBytes, KeyExchange, NegotiatedKeys, PathPlan};
use types::{Instant, Name, Rate, TokenBucket};
use wire::svr::payload::Secret;

use super::SvrPeersSnapshot;

/// A key exchange counts as failing after this long, although the former keys still work.
const REKEY_FAILS_AFTER: Duration = Duration::from_secs(5);
/// The limit on reactions to packets under unknown keys, per shard and limiter.
const UNKNOWN_KEY_REACTION_RATE: Rate = Rate::per_second(50, 5);
/// The number of limiters, among which pairs of a peer name and a source address are spread by hash.
const UNKNOWN_KEY_LIMITERS: u16 = 512;
/// The limit, over all peers, on exchanges that unauthenticated packets start although there are keys.
const REQUESTED_REKEY_RATE: Rate = Rate::per_second(100, 200);
/// For this long after a peer's last public key is deleted, revalidation ends its sessions. It suffices for a full table.
const LAST_KEY_REVOCATION_TIME: Duration = Duration::from_secs(5);

/// The probable reason why no key exchange with a peer completes. The evidence is not authenticated.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum KeyExchangeProblem {
    /// Nothing usable arrives from the peer.
    NoReply,
    /// A handshake has arrived under the peer's name, but was made with other key pairs than the configured ones.
    KeyMismatch,
    /// The peer signs its metadata with a shared key.
    PeerUsesSharedKey,
}

impl KeyExchangeProblem {
    /// The problem's name in operator output.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::NoReply => "no-reply",
            Self::KeyMismatch => "key-mismatch",
            Self::PeerUsesSharedKey => "peer-uses-shared-key",
        }
    }
}

/// The state of the key exchange with one peer, for operators.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct KeyExchangeStatus {
    /// The peer's public key that is in use, and the time of the handshake; `None` without keys.
    pub last_handshake: Option<(KeyBytes, Instant)>,
    /// Why there are no keys, or why they are not replaced.
    pub problem: Option<KeyExchangeProblem>,
}

/// The negotiated keys of all peers. Only the first shard of the active node writes them.
#[derive(Debug, Default)]
pub struct PeerKeyStore {
    keys: ArcSwap<KeysByPeer>,
    /// When each peer's last public key was deleted, if that was recently.
    last_key_deleted_at: ArcSwap<BTreeMap<Name, Instant>>,
    has_requests: AtomicBool,
    /// The peers for which another shard has asked for new keys.
    requests: Mutex<BTreeSet<Name>>,
    problems: Mutex<BTreeMap<Name, KeyExchangeProblem>>,
}

/// A snapshot of the negotiated keys, by peer name.
#[derive(Debug, Default)]
pub(crate) struct KeysByPeer(HashMap<Name, Arc<NegotiatedKeys>>);

/// The secrets for the encrypted packets of one session.
pub(crate) struct PayloadSecrets<'a> {
    pub(crate) sending: Option<&'a Secret>,
    pub(crate) receiving: &'a [Secret],
}

impl KeysByPeer {
    pub(crate) fn get(&self, peer: &Name) -> Option<&NegotiatedKeys> {
        self.0.get(peer).map(|it| &**it)
    }

    /// The secrets for a session of `service` on `path`: the negotiated ones if the peer has a key pair, else those of
    /// the service's security policy, else those of the path's.
    pub(crate) fn payload_secrets<'a>(
        &'a self,
        plan: &'a svr::Plan,
        path: &PathPlan,
        service: &Name,
    ) -> PayloadSecrets<'a> {
        if path.security.uses_key_pair() {
            let keys = self.get(&path.peer);
            return PayloadSecrets {
                sending: keys.and_then(|it| Some(&it.sending.as_ref()?.secret)),
                receiving: keys.map_or(&[], |it| it.receiving_secrets.as_slice()),
            };
        }
        let of_service = plan.encryption_secrets_by_service.get(service);
        let of_path = || {
            plan.trust
                .payload_secrets_by_policy
                .get(&path.security.name)
        };
        let secrets = of_service.filter(|it| !it.is_empty()).or_else(of_path);
        let receiving: &[Secret] = secrets.map_or(&[], |it| it);
        PayloadSecrets {
            sending: receiving.first(),
            receiving,
        }
    }
}

impl PeerKeyStore {
    /// The state of the key exchange with `peer`, which must have a key pair.
    pub fn status(&self, peer: &Name, now: Instant) -> KeyExchangeStatus {
        let all = self.load();
        let keys = all.get(peer);
        let sending = keys.and_then(|it| it.sending.as_ref());
        let pending_since = keys.and_then(|it| it.exchange_pending_since);
        let is_failing =
            sending.is_none() || pending_since.is_some_and(|it| it + REKEY_FAILS_AFTER <= now);
        let suspected = self.problems.lock().get(peer).copied();
        KeyExchangeStatus {
            last_handshake: sending.map(|it| (it.peer_public_key, it.created_at)),
            problem: is_failing.then_some(suspected.unwrap_or(KeyExchangeProblem::NoReply)),
        }
    }

    pub(crate) fn load(&self) -> Guard<Arc<KeysByPeer>> {
        self.keys.load()
    }

    /// Publishes the current keys of one peer.
    pub(crate) fn publish(&self, peer: &Name, exchange: &KeyExchange) {
        let mut all = self.load().0.clone();
        all.insert(peer.clone(), Arc::new(exchange.negotiated_keys()));
        self.keys.store(Arc::new(KeysByPeer(all)));
    }

    /// Publishes the keys of `exchanges`, and forgets all others.
    pub(crate) fn publish_all(&self, exchanges: &BTreeMap<Name, KeyExchange>) {
        let all = exchanges.iter();
        let all = all.map(|(peer, it)| (peer.clone(), Arc::new(it.negotiated_keys())));
        self.keys.store(Arc::new(KeysByPeer(all.collect())));
        self.problems.lock().clear();
    }

    /// Records that `peers` no longer have a public key.
    pub(crate) fn revoke(&self, peers: impl Iterator<Item = Name>, now: Instant) {
        let mut all = BTreeMap::clone(&self.last_key_deleted_at.load());
        all.retain(|_, at| now < *at + LAST_KEY_REVOCATION_TIME);
        all.extend(peers.map(|it| (it, now)));
        self.last_key_deleted_at.store(Arc::new(all));
    }

    /// Whether the sessions of `peer` must end, because the public key with which it opened them has been deleted.
    pub(crate) fn is_revoked(&self, peer: &Name, now: Instant) -> bool {
        let deleted_at = self.last_key_deleted_at.load().get(peer).copied();
        deleted_at.is_some_and(|it| now < it + LAST_KEY_REVOCATION_TIME)
            || self.load().get(peer).is_some_and(|it| it.is_revoked)
    }

    pub(crate) fn request_keys(&self, peer: &Name) {
        self.requests.lock().insert(peer.clone());
        self.has_requests.store(true, Ordering::Release);
    }

    pub(crate) fn take_requests(&self) -> BTreeSet<Name> {
        let has_requests = self.has_requests.load(Ordering::Relaxed)
            && self.has_requests.swap(false, Ordering::Acquire);
        if has_requests {
            std::mem::take(&mut *self.requests.lock())
        } else {
            BTreeSet::new()
        }
    }

    pub(crate) fn record_problem(&self, peer: &Name, problem: KeyExchangeProblem) {
        self.problems.lock().insert(peer.clone(), problem);
    }

    pub(crate) fn clear_problem(&self, peer: &Name) {
        self.problems.lock().remove(peer);
    }
}

/// One shard's part in the key exchanges.
#[derive(Default)]
pub(crate) struct KeyExchanges {
    /// The state machine of each peer that has a key pair. Empty except on the first shard of the active node.
    pub(crate) by_peer: BTreeMap<Name, KeyExchange>,
    /// The plan that `by_peer` follows; `None` on standby.
    pub(crate) plan: Option<Arc<svr::Plan>>,
    /// The snapshot from which the state machines last learned whether their peer has a path.
    pub(crate) known_paths: Option<Arc<SvrPeersSnapshot>>,
    /// No state machine has an earlier deadline.
    pub(crate) next_deadline: Option<Instant>,
    reaction_limiters: Vec<TokenBucket>,
    rekey_limiter: TokenBucket,
    hasher: RandomState,
}

impl KeyExchanges {
    /// Whether a request for new keys may be passed to the exchange with `peer`.
    pub(crate) fn admits_request_for(&mut self, peer: &Name, now: Instant) -> bool {
        !self.by_peer.get(peer).is_some_and(KeyExchange::is_settled)
            || self.rekey_limiter.try_take(REQUESTED_REKEY_RATE, now)
    }

    /// Whether the rate limit allows a reaction to an unauthenticated packet from `source` under the name of `peer`. A
    /// flood from some addresses leaves the limiters of most others untouched.
    pub(crate) fn may_react_to(&mut self, peer: &Name, source: IpAddr, now: Instant) -> bool {
        self.reaction_limiters
            .resize(UNKNOWN_KEY_LIMITERS.into(), TokenBucket::default());
        let index = self.hasher.hash_one((peer, source)) % u64::from(UNKNOWN_KEY_LIMITERS);
        let limiter = self
            .reaction_limiters
            .get_mut(usize::try_from(index).unwrap_or_default());
        limiter.is_some_and(|it| it.try_take(UNKNOWN_KEY_REACTION_RATE, now))
    }
}

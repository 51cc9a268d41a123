//! The key exchange with one peer that has a key pair (docs/protocol/svr-key-exchange.md).
//!
//! ```text
//!  initiator                                   responder
//!      │ ── initiation (Noise KK, message 1) ──► │
//!      │ ◄── response (Noise KK, message 2) ──── │ keeps the keys aside
//!   accepts ── confirmation ───────────────────► │ accepts and sends with them
//!    sends ◄── acknowledgement ───────────────── │
//! ```
//!
//! Only the initiator retransmits. Either router may initiate at any time; if both do, both sets of keys are valid. A
//! router sends only with keys that its peer is known to accept, so a replayed or lost message costs no traffic.

mod noise;

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

use types::{DropReason, Instant, Name, Rate, TokenBucket};
use wire::svr::HMAC_TAG_LEN;
use wire::svr::key_exchange::{Datagram, Header, MAX_BODIES, MessageType};
use wire::svr::payload::Secret;

use crate::security::SecurityPolicy;
use crate::trust::{KeyBytes, StaticKeys};
use noise::{Initiator, KeySet, NEGOTIATED_KEY_ID_BIT, NoiseMessage, Prologue};

/// The age at which the router with the lower name replaces the keys.
const REKEY_AFTER: Duration = Duration::from_mins(2);
/// The age at which the other router does so, if the first has not.
const FALLBACK_REKEY_AFTER: Duration = Duration::from_secs(135);
/// The age at which keys are forgotten.
const KEY_LIFETIME: Duration = Duration::from_mins(3);
/// The maximum number of key sets that are accepted at once. At [`EXCHANGE_RATE`] from both ends, it keeps each for
/// about a second.
const MAX_ACCEPTED_KEY_SETS: usize = 8;
/// The delay before the first retransmission, and the minimum time between any two.
const MIN_RETRY_INTERVAL: Duration = Duration::from_millis(50);
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long an unanswered initiation is repeated before its ephemeral key is replaced.
const INITIATION_LIFETIME: Duration = Duration::from_secs(30);
/// How long a confirmation is repeated, and how long the responder waits for it.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(5);
/// The limit on the exchanges that a router starts, and on each of the two classes of initiations that it answers.
const EXCHANGE_RATE: Rate = Rate::per_second(4, 4);

/// The keys that are in use with one peer. They are never replicated or stored.
#[derive(Debug)]
pub struct NegotiatedKeys {
    /// The keys for packets to the peer; `None` until an exchange has completed.
    pub sending: Option<SendingKeys>,
    /// Verifies the peer's metadata.
    pub receiving_metadata: SecurityPolicy,
    /// The secrets of the peer's encrypted packets, the newest first.
    pub receiving_secrets: Vec<Secret>,
    /// Since when this router has been trying to complete an exchange.
    pub exchange_pending_since: Option<Instant>,
    /// Whether this router has confirmed new keys, and waits for the peer to acknowledge them.
    pub awaits_acknowledgement: bool,
    /// Whether the public key that was in use has been removed, and no exchange has completed since.
    pub is_revoked: bool,
}

/// The keys with which a router sends to one peer.
#[derive(Debug)]
pub struct SendingKeys {
    /// Signs metadata.
    pub metadata: SecurityPolicy,
    /// Encrypts packets.
    pub secret: Secret,
    /// The public key with which the peer has authenticated.
    pub peer_public_key: KeyBytes,
    /// When the handshake took place.
    pub created_at: Instant,
}

impl NegotiatedKeys {
    /// Whether the peer's metadata with the security ID `id` can be verified.
    pub fn has_receiving_key(&self, id: Option<u32>) -> bool {
        let mut keys = self.receiving_metadata.authentication_keys.iter();
        keys.any(|(it, _)| Some(*it) == id)
    }

    /// Whether a key exchange could have produced the security ID `id`.
    pub const fn may_be_negotiated_id(id: u32) -> bool {
        id & NEGOTIATED_KEY_ID_BIT != 0
    }
}

/// A key exchange message whose tag has been verified. It may still be a replay.
#[derive(Clone, Copy, Debug)]
pub struct VerifiedMessage<'a> {
    header: Header<'a>,
    body: &'a [u8],
    keys: &'a StaticKeys,
}

impl<'a> VerifiedMessage<'a> {
    /// Verifies that `datagram` was made with one of `keys`. This takes only hash operations.
    pub fn verify(datagram: &Datagram<'a>, keys: &'a [StaticKeys]) -> Option<Self> {
        keys.iter().find_map(|keys| {
            Some(Self {
                header: datagram.header,
                body: datagram.body_tagged_with(&keys.datagram_key)?,
                keys,
            })
        })
    }

    fn reply(&self, message_type: MessageType, body: &[u8]) -> Option<Vec<u8>> {
        let header = Header {
            message_type,
            sender: self.header.receiver,
            receiver: self.header.sender,
            attempt: self.header.attempt,
        };
        header.write([(body, &self.keys.datagram_key)])
    }
}

/// An input to the key exchange with one peer.
#[derive(Clone, Copy, Debug)]
pub enum Event<'a> {
    /// A message of the peer has arrived.
    Received(VerifiedMessage<'a>),
    /// A packet suggests that one router lacks the other's keys. The evidence is not authenticated.
    KeysRequested,
    /// The router has gained its first path to the peer, or lost its last one.
    HasPath(bool),
    /// A timer event.
    Tick,
}

/// An output of the key exchange with one peer.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Action {
    /// Send this datagram to the source of the received one.
    Reply(Vec<u8>),
    /// Send this datagram on each path to the peer.
    SendOnAllPaths(Vec<u8>),
    /// The received datagram was not used.
    Discard(DropReason),
    /// The result of [`KeyExchange::negotiated_keys`] has changed. Publish it before sending anything.
    PublishKeys,
    /// New keys are in use for sending.
    Completed,
}

/// An exchange that this router has started.
#[derive(Debug)]
struct Attempt {
    number: u64,
    /// The open Noise handshakes, one for each public key of the peer; empty once a response has arrived.
    initiators: Vec<Initiator>,
    /// The initiation, or else the confirmation.
    datagram: Vec<u8>,
    sent_at: Instant,
    retry_interval: Duration,
    expires_at: Instant,
}

impl Attempt {
    fn new(number: u64, initiators: Vec<Initiator>, datagram: Vec<u8>, now: Instant) -> Self {
        let lifetime = if initiators.is_empty() {
            CONFIRMATION_TIMEOUT
        } else {
            INITIATION_LIFETIME
        };
        Self {
            number,
            initiators,
            datagram,
            sent_at: now,
            retry_interval: MIN_RETRY_INTERVAL,
            expires_at: now + lifetime,
        }
    }

    const fn is_confirming(&self) -> bool {
        self.initiators.is_empty()
    }
}

/// An exchange that this router has answered, and that the peer has not confirmed.
#[derive(Debug)]
struct Answered {
    initiation: Vec<u8>,
    response: NoiseMessage,
    keys: KeySet,
}

/// The state machine that negotiates and replaces the keys for one peer, whatever the number of paths.
#[derive(Debug)]
pub struct KeyExchange {
    own_name: Name,
    peer: Name,
    static_keys: Arc<[StaticKeys]>,
    has_path: bool,
    /// The keys under which the peer's packets are accepted, the newest first.
    accepted: VecDeque<Arc<KeySet>>,
    sending: Option<Arc<KeySet>>,
    answered: Vec<Answered>,
    attempt: Option<Attempt>,
    /// Since when new keys are needed.
    pending_since: Option<Instant>,
    is_revoked: bool,
    last_own_attempt: u64,
    newest_peer_attempt: u64,
    start_limiter: TokenBucket,
    /// The limiters for initiations that are at least as new as all before, and for older ones. Replays use up only
    /// the second, which also serves a peer whose clock has gone back.
    response_limiters: [TokenBucket; 2],
}

impl KeyExchange {
    /// Creates the state machine, without keys. It only answers until it gets [`Event::HasPath`].
    pub fn new(own_name: Name, peer: Name, static_keys: Arc<[StaticKeys]>) -> Self {
        Self {
            own_name,
            peer,
            static_keys,
            has_path: false,
            accepted: VecDeque::new(),
            sending: None,
            answered: Vec::new(),
            attempt: None,
            pending_since: None,
            is_revoked: false,
            last_own_attempt: 0,
            newest_peer_attempt: 0,
            start_limiter: TokenBucket::default(),
            response_limiters: Default::default(),
        }
    }

    /// Applies a new configuration. Keys that were negotiated with a removed public key are forgotten at once. After a
    /// change of the private key, the old keys stay in use until the exchange that this starts has completed.
    pub fn set_static_keys(&mut self, static_keys: &Arc<[StaticKeys]>, now: Instant) {
        if self.static_keys == *static_keys {
            return;
        }
        self.static_keys = Arc::clone(static_keys);
        let is_listed = |set: &KeySet| {
            let mut listed = static_keys.iter();
            listed.any(|it| it.peer_public_key == set.static_keys.peer_public_key)
        };
        self.accepted.retain(|it| is_listed(it));
        self.is_revoked |= self.sending.take_if(|it| !is_listed(it)).is_some();
        self.answered.clear();
        self.attempt = None;
        let sending = self.sending.as_ref();
        if sending.is_some_and(|it| !static_keys.contains(&it.static_keys)) {
            self.pending_since.get_or_insert(now);
        }
    }

    /// The keys that the packet path needs.
    pub fn negotiated_keys(&self) -> NegotiatedKeys {
        let policy = |authentication_keys| SecurityPolicy {
            authentication_keys,
            ..SecurityPolicy::for_key_pair(self.peer.clone())
        };
        let receiving = || self.accepted.iter().map(|it| (it.id, &it.receiving));
        NegotiatedKeys {
            sending: self.sending.as_ref().map(|it| SendingKeys {
                metadata: policy(vec![(it.id, it.sending.metadata.clone())]),
                secret: it.sending.payload.clone(),
                peer_public_key: it.static_keys.peer_public_key,
                created_at: it.created_at,
            }),
            receiving_metadata: policy(
                receiving()
                    .map(|(id, it)| (id, it.metadata.clone()))
                    .collect(),
            ),
            receiving_secrets: receiving().map(|(_, it)| it.payload.clone()).collect(),
            exchange_pending_since: self.pending_since,
            awaits_acknowledgement: self.awaits_acknowledgement(),
            is_revoked: self.is_revoked,
        }
    }

    /// Whether there are keys for sending, and no new ones are needed.
    pub const fn is_settled(&self) -> bool {
        self.sending.is_some() && self.pending_since.is_none()
    }

    /// The value of the last [`Event::HasPath`].
    pub const fn has_path(&self) -> bool {
        self.has_path
    }

    /// When the next [`Event::Tick`] is due.
    pub fn next_deadline(&self) -> Option<Instant> {
        let start = match (&self.attempt, self.pending_since) {
            (Some(it), _) => Some(it.expires_at.min(it.sent_at + it.retry_interval)),
            (None, Some(_)) => Some(self.start_limiter.next_token_at(EXCHANGE_RATE)),
            (None, None) => self.rekey_time(),
        };
        let accepted = self.accepted.iter().chain(&self.sending);
        let answered = self.answered.iter();
        accepted
            .map(|it| it.created_at + KEY_LIFETIME)
            .chain(answered.map(|it| it.keys.created_at + CONFIRMATION_TIMEOUT))
            .chain(start.filter(|_| self.has_path))
            .min()
    }

    /// Processes `event`, and returns the resulting actions. `unix_ms` need not agree with the peer's clock.
    pub fn handle(&mut self, event: Event<'_>, now: Instant, unix_ms: u64) -> Vec<Action> {
        let before = self.summary();
        let mut actions = Vec::new();
        self.expire(now);
        match event {
            Event::Received(message) => {
                if let Err(reason) = self.receive(&message, now, &mut actions) {
                    actions.push(Action::Discard(reason));
                }
            }
            Event::KeysRequested => {
                self.pending_since.get_or_insert(now);
                if let Some(attempt) = &mut self.attempt {
                    attempt.retry_interval = MIN_RETRY_INTERVAL;
                }
            }
            Event::HasPath(has_path) => self.set_has_path(has_path),
            Event::Tick => {}
        }
        if self.has_path {
            let due = self.start_or_retransmit(now, unix_ms);
            actions.extend(due.map(Action::SendOnAllPaths));
        }
        if self.summary() != before {
            actions.insert(0, Action::PublishKeys);
        }
        actions
    }

    /// A value that changes whenever the result of [`Self::negotiated_keys`] does.
    fn summary(&self) -> (Vec<u32>, Option<u32>, Option<Instant>, bool) {
        let accepted = self.accepted.iter().map(|it| it.id).collect();
        let sending = self.sending.as_ref().map(|it| it.id);
        let is_confirming = self.awaits_acknowledgement();
        (accepted, sending, self.pending_since, is_confirming)
    }

    fn awaits_acknowledgement(&self) -> bool {
        self.attempt.as_ref().is_some_and(Attempt::is_confirming)
    }

    fn set_has_path(&mut self, has_path: bool) {
        // The replay protection for a peer ends with its last path, so its keys must end too.
        if self.has_path && !has_path {
            self.accepted.clear();
            (self.sending, self.attempt, self.pending_since) = (None, None, None);
        }
        self.has_path = has_path;
    }

    fn expire(&mut self, now: Instant) {
        let is_valid = |it: &KeySet| now < it.created_at + KEY_LIFETIME;
        self.accepted.retain(|it| is_valid(it));
        self.sending.take_if(|it| !is_valid(it));
        self.answered
            .retain(|it| now < it.keys.created_at + CONFIRMATION_TIMEOUT);
        self.attempt.take_if(|it| it.expires_at <= now);
    }

    fn rekey_time(&self) -> Option<Instant> {
        let Some(keys) = &self.sending else {
            return (!self.static_keys.is_empty()).then_some(Instant::START);
        };
        let age = if self.own_name < self.peer {
            REKEY_AFTER
        } else {
            FALLBACK_REKEY_AFTER
        };
        Some(keys.created_at + age)
    }

    /// Returns the initiation or confirmation that is due, if any.
    fn start_or_retransmit(&mut self, now: Instant, unix_ms: u64) -> Option<Vec<u8>> {
        if let Some(attempt) = &mut self.attempt {
            (attempt.sent_at + attempt.retry_interval <= now).then_some(())?;
            attempt.sent_at = now;
            attempt.retry_interval = MAX_RETRY_INTERVAL.min(attempt.retry_interval * 2);
            return Some(attempt.datagram.clone());
        }
        if self.rekey_time().is_some_and(|due| due <= now) {
            self.pending_since.get_or_insert(now);
        }
        self.pending_since?;
        let may_start = self.start_limiter.try_take(EXCHANGE_RATE, now);
        may_start.then_some(())?;
        self.last_own_attempt = unix_ms.max(self.last_own_attempt + 1);
        let prologue = Prologue {
            initiator: self.own_name.as_str(),
            responder: self.peer.as_str(),
            attempt: self.last_own_attempt,
        };
        let keys = self.static_keys.iter().take(MAX_BODIES);
        let initiators: Vec<_> = keys
            .filter_map(|it| Initiator::start(it, prologue))
            .collect();
        initiators.first()?;
        let header = Header {
            message_type: MessageType::Initiation,
            sender: prologue.initiator,
            receiver: prologue.responder,
            attempt: prologue.attempt,
        };
        let bodies = initiators.iter();
        let bodies = bodies.map(|it| (it.first_message.as_slice(), &it.static_keys.datagram_key));
        let datagram = header.write(bodies)?;
        let attempt = Attempt::new(header.attempt, initiators, datagram.clone(), now);
        self.attempt = Some(attempt);
        Some(datagram)
    }

    fn receive(
        &mut self,
        message: &VerifiedMessage<'_>,
        now: Instant,
        actions: &mut Vec<Action>,
    ) -> Result<(), DropReason> {
        let before = self.sending.as_ref().map(|it| it.id);
        let reply = match message.header.message_type {
            MessageType::Initiation => {
                let response = self.answer_initiation(message, now)?;
                message.reply(MessageType::Response, &response)
            }
            MessageType::Response => self.confirm_response(message, now),
            MessageType::Confirmation => {
                let proof = self.accept_confirmation(message);
                message.reply(MessageType::Acknowledgement, &proof)
            }
            MessageType::Acknowledgement => {
                self.accept_acknowledgement(message);
                None
            }
        };
        actions.extend(reply.map(Action::Reply));
        if self.sending.as_ref().map(|it| it.id) != before {
            actions.push(Action::Completed);
        }
        Ok(())
    }

    fn answer_initiation(
        &mut self,
        message: &VerifiedMessage<'_>,
        now: Instant,
    ) -> Result<NoiseMessage, DropReason> {
        const REFUSED: DropReason = DropReason::PeerHandshakeRefused;
        let mut answered = self.answered.iter();
        if let Some(known) = answered.find(|it| it.initiation == message.body) {
            return Ok(known.response);
        }
        let attempt = message.header.attempt;
        let [for_newest, for_older] = &mut self.response_limiters;
        let is_newest = attempt >= self.newest_peer_attempt;
        self.newest_peer_attempt = self.newest_peer_attempt.max(attempt);
        let limiter = if is_newest { for_newest } else { for_older };
        // The rate and `CONFIRMATION_TIMEOUT` also bound the length of `answered`.
        if !limiter.try_take(EXCHANGE_RATE, now) {
            return Err(REFUSED);
        }
        let prologue = Prologue {
            initiator: self.peer.as_str(),
            responder: self.own_name.as_str(),
            attempt,
        };
        let (response, keys) =
            noise::respond(message.keys, prologue, message.body, now).ok_or(REFUSED)?;
        self.answered.push(Answered {
            initiation: message.body.to_vec(),
            response,
            keys,
        });
        Ok(response)
    }

    /// Returns the confirmation for the first valid response. Each path delivers a copy, so further ones are normal.
    fn confirm_response(&mut self, message: &VerifiedMessage<'_>, now: Instant) -> Option<Vec<u8>> {
        let number = message.header.attempt;
        let attempt = self.attempt.as_mut().filter(|it| it.number == number)?;
        let mut initiators = attempt.initiators.iter_mut();
        let initiator = initiators.find(|it| it.static_keys == *message.keys)?;
        let keys = initiator.finish(message.body, now)?;
        let confirmation = message.reply(MessageType::Confirmation, &keys.own_proof())?;
        *attempt = Attempt::new(number, Vec::new(), confirmation.clone(), now);
        self.accept_keys(Arc::new(keys));
        Some(confirmation)
    }

    /// Starts to use the keys that the peer has confirmed. Returns the body of the acknowledgement.
    fn accept_confirmation(&mut self, message: &VerifiedMessage<'_>) -> Vec<u8> {
        let is_proven = |it: &KeySet| it.is_proven_by(message.header.attempt, message.body);
        if let Some(index) = self.answered.iter().position(|it| is_proven(&it.keys)) {
            let keys = Arc::new(self.answered.swap_remove(index).keys);
            self.accept_keys(Arc::clone(&keys));
            self.send_with(keys);
        }
        let known = self.accepted.iter().find(|it| is_proven(it));
        known.map_or_else(|| vec![0; HMAC_TAG_LEN], |it| it.own_proof())
    }

    fn accept_acknowledgement(&mut self, message: &VerifiedMessage<'_>) {
        let number = message.header.attempt;
        let is_awaited = |it: &mut Attempt| it.number == number && it.is_confirming();
        let was_awaited = self.attempt.take_if(is_awaited).is_some();
        // Without a proof, another process of the peer got the confirmation, and the exchange starts again. The
        // process that has the keys may still acknowledge them.
        let mut accepted = self.accepted.iter();
        let proven = accepted.find(|it| it.is_initiator && it.is_proven_by(number, message.body));
        let is_newer = |keys: &&Arc<KeySet>| {
            let sending = self.sending.as_ref();
            was_awaited || sending.is_none_or(|it| it.created_at < keys.created_at)
        };
        if let Some(keys) = proven.filter(is_newer).cloned() {
            self.send_with(keys);
        }
    }

    fn accept_keys(&mut self, keys: Arc<KeySet>) {
        self.accepted.truncate(MAX_ACCEPTED_KEY_SETS - 1);
        self.accepted.push_front(keys);
    }

    fn send_with(&mut self, keys: Arc<KeySet>) {
        self.sending = Some(keys);
        (self.attempt, self.pending_since, self.is_revoked) = (None, None, false);
    }
}

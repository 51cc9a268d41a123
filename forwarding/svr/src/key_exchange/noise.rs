//! The Noise handshake, by the `snow` crate, and the keys that are derived from its result.

use snow::resolvers::{DefaultResolver, FallbackResolver, RingResolver};
use snow::{Builder, HandshakeState};
use types::Instant;
use wire::svr::key_exchange::NOISE_MESSAGE_LEN;
use wire::svr::payload::Secret;
use wire::svr::{HMAC_TAG_LEN, MetadataKey};

use crate::trust::{KeyBytes, StaticKeys};

const NOISE_PROTOCOL: &str = "Noise_KK_25519_AESGCM_SHA256";
/// The bit that is set in the ID of each negotiated key.
pub(super) const NEGOTIATED_KEY_ID_BIT: u32 = 1 << 31;

pub(super) type NoiseMessage = [u8; NOISE_MESSAGE_LEN];

/// What both routers must agree on, beside their keys, for a handshake to succeed.
#[derive(Clone, Copy)]
pub(super) struct Prologue<'a> {
    pub(super) initiator: &'a str,
    pub(super) responder: &'a str,
    pub(super) attempt: u64,
}

/// The keys for one direction of traffic.
#[derive(Debug)]
pub(super) struct DirectionKeys {
    pub(super) metadata: MetadataKey,
    pub(super) payload: Secret,
    confirmation: MetadataKey,
}

/// The result of one handshake.
#[derive(Debug)]
pub(super) struct KeySet {
    /// The security ID in metadata that is signed with these keys.
    pub(super) id: u32,
    pub(super) attempt: u64,
    pub(super) created_at: Instant,
    pub(super) is_initiator: bool,
    pub(super) static_keys: StaticKeys,
    pub(super) sending: DirectionKeys,
    pub(super) receiving: DirectionKeys,
}

/// A handshake whose first message has been written.
#[derive(Debug)]
pub(super) struct Initiator {
    state: HandshakeState,
    attempt: u64,
    pub(super) static_keys: StaticKeys,
    pub(super) first_message: NoiseMessage,
}

impl Initiator {
    pub(super) fn start(keys: &StaticKeys, prologue: Prologue<'_>) -> Option<Self> {
        let mut state = new_handshake(keys, prologue, true)?;
        Some(Self {
            first_message: write_message(&mut state)?,
            state,
            attempt: prologue.attempt,
            static_keys: keys.clone(),
        })
    }

    /// Reads the second message. If it is invalid, the handshake stays open for another.
    pub(super) fn finish(&mut self, message: &[u8], now: Instant) -> Option<KeySet> {
        self.state.read_message(message, &mut []).ok()?;
        KeySet::derive(&mut self.state, &self.static_keys, self.attempt, now)
    }
}

/// Reads a first message, and returns the second with the resulting keys.
pub(super) fn respond(
    keys: &StaticKeys,
    prologue: Prologue<'_>,
    message: &[u8],
    now: Instant,
) -> Option<(NoiseMessage, KeySet)> {
    let mut state = new_handshake(keys, prologue, false)?;
    state.read_message(message, &mut []).ok()?;
    let response = write_message(&mut state)?;
    let derived = KeySet::derive(&mut state, keys, prologue.attempt, now)?;
    Some((response, derived))
}

fn new_handshake(
    keys: &StaticKeys,
    prologue: Prologue<'_>,
    is_initiator: bool,
) -> Option<HandshakeState> {
    // No name contains a space.
    let prologue = format!(
        "tandem svr 1 {} {} {}",
        prologue.initiator, prologue.responder, prologue.attempt
    );
    let resolver = FallbackResolver::new(Box::new(RingResolver), Box::new(DefaultResolver));
    let builder = Builder::with_resolver(NOISE_PROTOCOL.parse().ok()?, Box::new(resolver))
        .local_private_key(&keys.private_key)
        .and_then(|it| it.remote_public_key(&keys.peer_public_key))
        .and_then(|it| it.prologue(prologue.as_bytes()))
        .ok()?;
    if is_initiator {
        builder.build_initiator().ok()
    } else {
        builder.build_responder().ok()
    }
}

fn write_message(state: &mut HandshakeState) -> Option<NoiseMessage> {
    let mut message = [0; NOISE_MESSAGE_LEN];
    let length = state.write_message(&[], &mut message).ok()?;
    (length == NOISE_MESSAGE_LEN).then_some(message)
}

impl KeySet {
    fn derive(
        state: &mut HandshakeState,
        static_keys: &StaticKeys,
        attempt: u64,
        now: Instant,
    ) -> Option<Self> {
        state.is_handshake_finished().then_some(())?;
        // Noise's transport mode is not used, because its one counter per direction cannot be shared by processors.
        let (from_initiator, from_responder) = state.dangerously_get_raw_split();
        let is_initiator = state.is_initiator();
        let (sending, receiving) = if is_initiator {
            (from_initiator, from_responder)
        } else {
            (from_responder, from_initiator)
        };
        let hash_prefix = state.get_handshake_hash().first_chunk()?;
        Some(Self {
            id: u32::from_be_bytes(*hash_prefix) | NEGOTIATED_KEY_ID_BIT,
            attempt,
            created_at: now,
            is_initiator,
            static_keys: static_keys.clone(),
            sending: DirectionKeys::derive(&sending),
            receiving: DirectionKeys::derive(&receiving),
        })
    }

    /// The value with which this router shows the peer that it has these keys.
    pub(super) fn own_proof(&self) -> Vec<u8> {
        let mut proof = Vec::with_capacity(HMAC_TAG_LEN);
        self.sending.confirmation.sign(&mut proof, None);
        proof
    }

    /// Whether `proof` shows that the peer has these keys.
    pub(super) fn is_proven_by(&self, attempt: u64, proof: &[u8]) -> bool {
        self.attempt == attempt && self.receiving.confirmation.verify(proof, None)
    }
}

impl DirectionKeys {
    fn derive(secret: &KeyBytes) -> Self {
        Self {
            metadata: MetadataKey::derive_from_bytes(secret),
            payload: Secret::from_bytes(secret),
            confirmation: MetadataKey::derive_with_salt(b"tandem svr confirmation 1", secret),
        }
    }
}

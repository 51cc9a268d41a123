//! The inputs and outputs that all protocols of a client share.

use types::digest::splitmix64;
use types::{DropReason, Instant};

use crate::codec::Packet;
use crate::{Action, Error, ProviderText, Settings};

/// Why a protocol did not complete an event.
pub(crate) enum Failure {
    /// The packet is dropped, and nothing else changes.
    Drop(DropReason),
    /// The session or the attempt to open one is over.
    Fatal(Error),
}

pub(crate) const MALFORMED: Failure = Failure::Drop(DropReason::Malformed);
pub(crate) const UNEXPECTED: Failure = Failure::Drop(DropReason::PppoeUnexpected);

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Fatal(error)
    }
}

pub(crate) struct Context {
    pub(crate) settings: Settings,
    pub(crate) now: Instant,
    pub(crate) actions: Vec<Action>,
    /// Control packets and their protocol numbers, which the session has yet to put in frames.
    pub(crate) packets: Vec<(u16, Vec<u8>)>,
    /// The Host-Uniq tag. All attempts share it, so that an offer still counts if its concentrator delays it for longer
    /// than an attempt lasts.
    pub(crate) host_uniq: [u8; 4],
    random_state: u64,
    last_id: u8,
}

impl Context {
    pub(crate) fn new(settings: Settings, seed: u64, now: Instant) -> Self {
        let [a, b, c, d, ..] = splitmix64(!seed).to_be_bytes();
        Self {
            host_uniq: [a, b, c, d],
            settings,
            now,
            actions: Vec::new(),
            packets: Vec::new(),
            random_state: seed,
            last_id: 0,
        }
    }

    pub(crate) fn send(&mut self, protocol: u16, code: u8, id: u8, data: &[u8]) {
        let packet = Packet { code, id, data };
        self.packets.push((protocol, packet.encode()));
    }

    /// Sends a packet with a new identifier, which is never zero, and returns the identifier.
    pub(crate) fn send_with_new_id(&mut self, protocol: u16, code: u8, data: &[u8]) -> u8 {
        self.last_id = self.last_id % u8::MAX + 1;
        self.send(protocol, code, self.last_id, data);
        self.last_id
    }

    /// A number that is not zero. It is not suitable for cryptography.
    pub(crate) fn random(&mut self) -> u32 {
        self.random_state = splitmix64(self.random_state);
        let [a, b, c, d, ..] = self.random_state.to_be_bytes();
        u32::from_be_bytes([a, b, c, d]).max(1)
    }

    pub(crate) fn is_due(&self, deadline: Option<Instant>) -> bool {
        deadline.is_some_and(|it| it <= self.now)
    }

    pub(crate) fn provider_text(&self, bytes: &[u8]) -> ProviderText {
        ProviderText::new(bytes, &self.settings.password)
    }
}

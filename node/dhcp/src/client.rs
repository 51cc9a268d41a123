//! The DHCP client of one interface (RFC 2131 §4.4). It exists while the node is active there.

mod lease;
#[cfg(test)]
mod tests;

use std::net::{Ipv4Addr, SocketAddrV4};

use ipnet::Ipv4Net;
use types::MacAddr;
use wire::dhcp::{CLIENT_PORT, Kind, Message, option};

pub use self::lease::Lease;
use self::lease::Refusal;
use crate::datagram::{BROADCAST, Outgoing};

const FIRST_RETRY_MS: u64 = 2_000;
/// With a lease, retransmissions slow down to one per 64 s.
const MAX_DOUBLINGS: u32 = 5;
/// Without a lease the site may be offline, so the client must find a returning server soon.
const MAX_DISCOVER_RETRY_MS: u64 = 6_000;
/// Unanswered requests after which the client abandons an offer.
const MAX_REQUESTS: u32 = 2;
/// How long a new client keeps the address of an expired lease, which the peer may have renewed.
/// It asks for a confirmation during the first half, and then for a new lease on that address.
const HOLD_MS: u64 = 10_000;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum State {
    Selecting,
    Requesting {
        address: Ipv4Addr,
        server: Ipv4Addr,
    },
    /// The node uses a stored lease, and asks any server to confirm it.
    Verifying,
    Bound,
    Renewing,
    Rebinding,
}

/// The effect of a server's message.
#[derive(Debug, Eq, PartialEq)]
pub(crate) enum Outcome {
    Ignored,
    Accepted,
    Leased(Lease),
    Revoked,
}

pub(crate) struct Client {
    pub(crate) mac: MacAddr,
    /// Why the last offer was not taken.
    pub(crate) refusal: Option<Refusal>,
    /// The lease that a server last granted or refused to this client.
    pub(crate) answer: Option<Lease>,
    started_ms: u64,
    id: Vec<u8>,
    state: State,
    xid: u32,
    attempts: u32,
    sent_ms: u64,
    /// The time from `sent_ms` to the next transmission.
    delay_ms: u64,
}

impl Client {
    pub(crate) fn new(mac: MacAddr, id: Vec<u8>, now_ms: u64) -> Self {
        Self {
            mac,
            refusal: None,
            answer: None,
            started_ms: now_ms,
            id,
            state: State::Verifying,
            xid: 0,
            attempts: 0,
            sent_ms: 0,
            delay_ms: 0,
        }
    }

    pub(crate) fn state(&self) -> &'static str {
        match self.state {
            State::Selecting => "selecting",
            State::Requesting { .. } => "requesting",
            State::Bound => "bound",
            State::Renewing => "renewing",
            State::Verifying | State::Rebinding => "rebinding",
        }
    }

    /// Whether the node may still use the address of `lease`.
    pub(crate) fn may_use(&self, lease: &Lease, now_ms: u64) -> bool {
        self.is_valid(lease, HOLD_MS, now_ms)
    }

    fn is_valid(&self, lease: &Lease, hold_ms: u64, now_ms: u64) -> bool {
        !lease.is_withdrawn() && now_ms < lease.expires_ms.max(self.started_ms + hold_ms)
    }

    fn next_state(&self, lease: Option<&Lease>, now_ms: u64) -> State {
        match (self.state, lease) {
            (State::Requesting { .. }, None) if self.attempts <= MAX_REQUESTS => self.state,
            (_, None) => State::Selecting,
            (State::Selecting | State::Requesting { .. }, Some(_)) => State::Verifying,
            // The timers of a stored lease are estimates, so only an answer leads to `Bound`.
            (State::Verifying, Some(lease))
                if self.attempts <= MAX_REQUESTS || now_ms < lease.renews_ms =>
            {
                State::Verifying
            }
            (_, Some(lease)) if now_ms >= lease.rebinds_ms => State::Rebinding,
            (_, Some(lease)) if now_ms >= lease.renews_ms => State::Renewing,
            (_, Some(_)) => State::Bound,
        }
    }

    /// The message that is due. `last` is the stored lease, which may have expired.
    pub(crate) fn poll(
        &mut self,
        last: Option<&Lease>,
        now_ms: u64,
        random: u32,
    ) -> Option<Outgoing> {
        let lease = last.filter(|it| self.is_valid(it, HOLD_MS / 2, now_ms));
        let state = self.next_state(lease, now_ms);
        if state != self.state {
            self.enter(state);
        }
        if state == State::Bound || now_ms.abs_diff(self.sent_ms) < self.delay_ms {
            return None;
        }
        if self.attempts == 0 && !matches!(state, State::Requesting { .. }) {
            self.xid = random;
        }
        self.sent_ms = now_ms;
        let limit_ms = lease.map_or(MAX_DISCOVER_RETRY_MS, |it| {
            (it.expires_ms.saturating_sub(now_ms) / 2).max(FIRST_RETRY_MS)
        });
        self.delay_ms = (FIRST_RETRY_MS << self.attempts.min(MAX_DOUBLINGS)).min(limit_ms)
            + u64::from(random % 1_000);
        self.attempts += 1;

        let kind = if state == State::Selecting {
            Kind::DISCOVER
        } else {
            Kind::REQUEST
        };
        let mut message = Message::new(kind, self.xid, self.mac);
        message.set(option::CLIENT_ID, self.id.clone());
        message.set(
            option::PARAMETERS,
            [option::SUBNET_MASK, option::ROUTER, option::DOMAIN_SERVER],
        );
        if let State::Requesting { address, server } = state {
            message.set(option::REQUESTED_ADDRESS, address.octets());
            message.set(option::SERVER_ID, server.octets());
        } else if let Some(lease) = lease {
            message.ciaddr = lease.address.addr();
        } else if let Some(expired) = last {
            message.set(option::REQUESTED_ADDRESS, expired.address.addr().octets());
        }
        let dst = lease
            .filter(|_| state == State::Renewing)
            .map_or(BROADCAST, |it| (it.next_hop, it.server));
        Some(Outgoing {
            src: SocketAddrV4::new(message.ciaddr, CLIENT_PORT),
            dst,
            message,
        })
    }

    /// Handles a reply from the neighbour `from`. `subnets` are those of the other interfaces.
    pub(crate) fn receive(
        &mut self,
        reply: &Message,
        from: MacAddr,
        subnets: &[Ipv4Net],
    ) -> Outcome {
        let kind = reply.kind();
        let is_answer = matches!(kind, Some(Kind::ACK | Kind::NAK));
        let is_expected = match self.state {
            State::Selecting => kind == Some(Kind::OFFER),
            State::Requesting { server, .. } => {
                is_answer && reply.address(option::SERVER_ID) == Some(server)
            }
            State::Verifying | State::Renewing | State::Rebinding => is_answer,
            State::Bound => false,
        };
        if !is_expected || self.attempts == 0 || reply.xid != self.xid || reply.chaddr != self.mac {
            return Outcome::Ignored;
        }
        if kind == Some(Kind::NAK) {
            self.enter(State::Selecting);
            // A server that refuses its own offers must not cause a busy loop.
            self.delay_ms = FIRST_RETRY_MS;
            return Outcome::Revoked;
        }
        let lease =
            Lease::read(reply, from, self.sent_ms).and_then(|it| it.check(subnets).map(|()| it));
        self.refusal = lease.as_ref().err().copied();
        match lease {
            Err(_) => Outcome::Ignored,
            Ok(lease) if is_answer => {
                self.enter(State::Bound);
                Outcome::Leased(lease)
            }
            Ok(offer) => {
                self.enter(State::Requesting {
                    address: offer.address.addr(),
                    server: offer.server,
                });
                Outcome::Accepted
            }
        }
    }

    fn enter(&mut self, state: State) {
        (self.state, self.attempts, self.delay_ms) = (state, 0, 0);
    }
}

//! The DHCP client of one interface (RFC 2131 §4.4). It exists while the node is active there.

mod lease;
#[cfg(test)]
mod tests;

use std::net::{Ipv4Addr, SocketAddrV4};

use ipnet::Ipv4Net;
use types::MacAddr;
use wire::dhcp::{CLIENT_PORT, Message, MessageType, option};

pub use self::lease::Lease;
use self::lease::OfferError;
use crate::datagram::{BROADCAST, OutgoingMessage};

const FIRST_RETRY_MS: u64 = 2_000;
/// How often the retransmission delay may double. With a lease, it grows to 64 s.
const MAX_RETRY_DOUBLINGS: u32 = 5;
/// The longest retransmission delay without a lease. It is short, as the site may be offline until a reply.
const MAX_DISCOVER_RETRY_MS: u64 = 6_000;
/// Unanswered requests after which the client abandons an offer.
const MAX_REQUEST_ATTEMPTS: u32 = 2;
/// How long a newly started client keeps the address of an expired lease, which the peer may have renewed. It requests
/// a confirmation during the first half, and then a new lease on that address.
const EXPIRED_LEASE_HOLD_MS: u64 = 10_000;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum ClientState {
    Selecting,
    Requesting {
        address: Ipv4Addr,
        server: Ipv4Addr,
    },
    /// The client uses a stored lease, and requests its confirmation from any server.
    Verifying,
    Bound,
    Renewing,
    Rebinding,
}

/// The effect of a DHCP server's reply on the client.
#[derive(Debug, Eq, PartialEq)]
pub(crate) enum ReplyOutcome {
    Ignored,
    OfferAccepted,
    Leased(Lease),
    Revoked,
}

pub(crate) struct Client {
    pub(crate) mac: MacAddr,
    /// Why the client rejected the last offer.
    pub(crate) last_offer_error: Option<OfferError>,
    /// The lease that a server last granted or refused to this client.
    pub(crate) last_granted_or_refused: Option<Lease>,
    started_ms: u64,
    id: Vec<u8>,
    state: ClientState,
    xid: u32,
    attempts: u32,
    sent_ms: u64,
    /// The retransmission delay, counted from `sent_ms`.
    retry_delay_ms: u64,
}

impl Client {
    pub(crate) fn new(mac: MacAddr, client_id: Vec<u8>, now_ms: u64) -> Self {
        Self {
            mac,
            last_offer_error: None,
            last_granted_or_refused: None,
            started_ms: now_ms,
            id: client_id,
            state: ClientState::Verifying,
            xid: 0,
            attempts: 0,
            sent_ms: 0,
            retry_delay_ms: 0,
        }
    }

    pub(crate) fn state_name(&self) -> &'static str {
        match self.state {
            ClientState::Selecting => "selecting",
            ClientState::Requesting { .. } => "requesting",
            ClientState::Bound => "bound",
            ClientState::Renewing => "renewing",
            ClientState::Verifying | ClientState::Rebinding => "rebinding",
        }
    }

    /// Whether the node may still use the address of `lease`.
    pub(crate) fn may_use_lease(&self, lease: &Lease, now_ms: u64) -> bool {
        self.is_lease_valid(lease, EXPIRED_LEASE_HOLD_MS, now_ms)
    }

    fn is_lease_valid(&self, lease: &Lease, hold_ms: u64, now_ms: u64) -> bool {
        !lease.is_withdrawn() && now_ms < lease.expires_ms.max(self.started_ms + hold_ms)
    }

    fn next_state(&self, lease: Option<&Lease>, now_ms: u64) -> ClientState {
        match (self.state, lease) {
            (ClientState::Requesting { .. }, None) if self.attempts <= MAX_REQUEST_ATTEMPTS => {
                self.state
            }
            (_, None) => ClientState::Selecting,
            (ClientState::Selecting | ClientState::Requesting { .. }, Some(_)) => {
                ClientState::Verifying
            }
            // The timers of a stored lease are estimates, so only an answer leads to `Bound`.
            (ClientState::Verifying, Some(lease))
                if self.attempts <= MAX_REQUEST_ATTEMPTS || now_ms < lease.renews_ms =>
            {
                ClientState::Verifying
            }
            (_, Some(lease)) if now_ms >= lease.rebinds_ms => ClientState::Rebinding,
            (_, Some(lease)) if now_ms >= lease.renews_ms => ClientState::Renewing,
            (_, Some(_)) => ClientState::Bound,
        }
    }

    /// Advances the client's state, and returns the DISCOVER or REQUEST that is due, if any. `last` is the stored
    /// lease, which may have expired.
    pub(crate) fn poll(
        &mut self,
        last: Option<&Lease>,
        now_ms: u64,
        random: u32,
    ) -> Option<OutgoingMessage> {
        let lease = last.filter(|it| self.is_lease_valid(it, EXPIRED_LEASE_HOLD_MS / 2, now_ms));
        let state = self.next_state(lease, now_ms);
        if state != self.state {
            self.enter_state(state);
        }
        if state == ClientState::Bound || now_ms.abs_diff(self.sent_ms) < self.retry_delay_ms {
            return None;
        }
        if self.attempts == 0 && !matches!(state, ClientState::Requesting { .. }) {
            self.xid = random;
        }
        self.sent_ms = now_ms;
        let limit_ms = lease.map_or(MAX_DISCOVER_RETRY_MS, |it| {
            (it.expires_ms.saturating_sub(now_ms) / 2).max(FIRST_RETRY_MS)
        });
        let backoff_ms = FIRST_RETRY_MS << self.attempts.min(MAX_RETRY_DOUBLINGS);
        self.retry_delay_ms = backoff_ms.min(limit_ms) + u64::from(random % 1_000);
        self.attempts += 1;

        let kind = if state == ClientState::Selecting {
            MessageType::DISCOVER
        } else {
            MessageType::REQUEST
        };
        let mut message = Message::new(kind, self.xid, self.mac);
        message.set(option::CLIENT_ID, self.id.clone());
        let wanted = [option::SUBNET_MASK, option::ROUTER, option::DOMAIN_SERVER];
        message.set(option::PARAMETER_LIST, wanted);
        if let ClientState::Requesting { address, server } = state {
            message.set(option::REQUESTED_ADDRESS, address.octets());
            message.set(option::SERVER_ID, server.octets());
        } else if let Some(lease) = lease {
            message.ciaddr = lease.address.addr();
        } else if let Some(expired) = last {
            message.set(option::REQUESTED_ADDRESS, expired.address.addr().octets());
        }
        let renewed = lease.filter(|_| state == ClientState::Renewing);
        let dst = renewed.map_or(BROADCAST, |it| (it.next_hop, it.server));
        Some(OutgoingMessage {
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
    ) -> ReplyOutcome {
        let kind = reply.kind();
        let is_answer = matches!(kind, Some(MessageType::ACK | MessageType::NAK));
        let is_expected = match self.state {
            ClientState::Selecting => kind == Some(MessageType::OFFER),
            ClientState::Requesting { server, .. } => {
                is_answer && reply.option_address(option::SERVER_ID) == Some(server)
            }
            ClientState::Verifying | ClientState::Renewing | ClientState::Rebinding => is_answer,
            ClientState::Bound => false,
        };
        if !is_expected || self.attempts == 0 || reply.xid != self.xid || reply.chaddr != self.mac {
            return ReplyOutcome::Ignored;
        }
        if kind == Some(MessageType::NAK) {
            self.enter_state(ClientState::Selecting);
            // A server that refuses its own offers must not cause a busy loop.
            self.retry_delay_ms = FIRST_RETRY_MS;
            return ReplyOutcome::Revoked;
        }
        let lease = Lease::from_reply(reply, from, self.sent_ms)
            .and_then(|it| it.check_overlap(subnets).map(|()| it));
        self.last_offer_error = lease.as_ref().err().copied();
        match lease {
            Err(_) => ReplyOutcome::Ignored,
            Ok(lease) if is_answer => {
                self.enter_state(ClientState::Bound);
                ReplyOutcome::Leased(lease)
            }
            Ok(offer) => {
                self.enter_state(ClientState::Requesting {
                    address: offer.address.addr(),
                    server: offer.server,
                });
                ReplyOutcome::OfferAccepted
            }
        }
    }

    fn enter_state(&mut self, state: ClientState) {
        (self.state, self.attempts, self.retry_delay_ms) = (state, 0, 0);
    }
}

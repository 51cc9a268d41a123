//! The DHCP client of one interface (RFC 2131 §4.4). It exists while the node is active there.

mod lease;
mod network;
mod plan;
mod replies;
mod requests;
mod status;
#[cfg(test)]
mod tests;

use std::net::Ipv4Addr;

use config::valid::DhcpClient;
use types::MacAddr;

use self::lease::OfferError;
pub use self::lease::{Lease, LeaseDetails};
pub use self::network::{ClientNetwork, UplinkHealth};
pub use self::plan::ClientPlan;
pub(crate) use self::replies::ReplyOutcome;
pub use self::status::{ClientCommand, ClientCommandError, ClientCounters, ClientStatus};
use crate::datagram::OutgoingMessage;

const FIRST_RETRY_MS: u64 = 2_000;
/// How often the retransmission delay may double. With a lease, it grows to 64 s.
const MAX_RETRY_DOUBLINGS: u32 = 5;
/// The longest retransmission delay without a lease. It is short, as the site may be offline until a reply.
const MAX_DISCOVER_RETRY_MS: u64 = 6_000;
/// Unanswered requests after which the client abandons an offer.
const MAX_REQUEST_ATTEMPTS: u32 = 2;
/// The number of unanswered INIT-REBOOT requests after which a client whose gateway works also sends DHCPDISCOVER.
const INIT_REBOOT_ATTEMPTS: u32 = 3;
/// The retransmission delays while the gateway is down: the delay after an INIT-REBOOT request, and the delay after a
/// DHCPDISCOVER.
const GATEWAY_DOWN_VERIFY_AND_DISCOVER_MS: (u64, u64) = (1_000, 3_000);
/// The number of ARP probes for a new address, and the wait after each.
const ARP_PROBE_COUNT_AND_WAIT_MS: (u32, u64) = (3, 150);
/// How long a newly started client keeps using the address of an expired lease, because the peer node may have renewed
/// it. In the first half of this time the client asks the server to confirm the lease; in the second half it requests a
/// new lease for the same address.
const STARTUP_EXPIRED_LEASE_GRACE_MS: u64 = 10_000;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum ClientState {
    Selecting,
    Requesting {
        address: Ipv4Addr,
        server: Ipv4Addr,
    },
    /// The client probes the address of `Client::granted` before it uses it.
    Checking,
    /// The client uses a stored lease, and verifies it by INIT-REBOOT. Without an answer, it alternates that request
    /// with DISCOVER.
    Rebooting,
    Bound,
    Renewing,
    Rebinding,
    /// An operator has released the lease. The client sends nothing.
    Released,
}

/// What the caller of [`Client::poll`] must do.
#[derive(Debug)]
pub(crate) enum Action {
    Send(Box<OutgoingMessage>),
    /// Send an ARP probe for the address, and pass the replies to [`Client::receive_arp`].
    Probe(Ipv4Addr),
    /// Store and use the lease.
    Bind(Lease),
}

/// How a client presents itself to servers. A change restarts the client.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct ClientIdentity {
    pub(crate) mac: MacAddr,
    pub(crate) id: Vec<u8>,
    /// Whether the default identifier derives from the cluster's name. Each lease records it.
    pub(crate) uses_cluster_client_id: bool,
    pub(crate) settings: DhcpClient,
}

pub(crate) struct Client {
    pub(crate) identity: ClientIdentity,
    pub(crate) last_offer_error: Option<OfferError>,
    pub(crate) lease_of_last_ack_or_nak: Option<Lease>,
    started_ms: u64,
    state: ClientState,
    health: UplinkHealth,
    /// The lease whose address is being probed.
    granted: Option<Lease>,
    /// Whether the client declined the last lease that it was granted.
    has_declined: bool,
    xid: u32,
    secs: u16,
    attempts: u32,
    /// When the first message with this `xid` was sent.
    began_ms: u64,
    sent_ms: u64,
    /// When the next message or probe of the current state is due.
    due_ms: u64,
    /// The client sends nothing before this time, whatever its state.
    paused_until_ms: u64,
}

impl Client {
    pub(crate) fn new(identity: ClientIdentity, now_ms: u64) -> Self {
        Self {
            identity,
            last_offer_error: None,
            lease_of_last_ack_or_nak: None,
            started_ms: now_ms,
            state: ClientState::Rebooting,
            health: UplinkHealth::Working,
            granted: None,
            has_declined: false,
            xid: 0,
            secs: 0,
            attempts: 0,
            began_ms: 0,
            sent_ms: 0,
            due_ms: 0,
            paused_until_ms: 0,
        }
    }

    pub(crate) fn state_name(&self) -> &'static str {
        match self.state {
            ClientState::Selecting => "selecting",
            ClientState::Requesting { .. } | ClientState::Checking => "requesting",
            ClientState::Rebooting => "rebooting",
            ClientState::Bound => "bound",
            ClientState::Renewing => "renewing",
            ClientState::Rebinding => "rebinding",
            ClientState::Released => "released",
        }
    }

    pub(crate) fn is_probing_address(&self) -> bool {
        self.state == ClientState::Checking
    }

    /// When the next retransmission is due. The caller also polls once a second, for the lease's timers.
    pub(crate) fn next_deadline_ms(&self) -> Option<u64> {
        let is_idle = matches!(self.state, ClientState::Bound | ClientState::Released);
        (!is_idle).then_some(self.due_ms.max(self.paused_until_ms))
    }

    pub(crate) fn may_use_lease(&self, lease: &Lease, now_ms: u64) -> bool {
        self.is_lease_valid(lease, STARTUP_EXPIRED_LEASE_GRACE_MS, now_ms)
    }

    fn is_lease_valid(&self, lease: &Lease, hold_ms: u64, now_ms: u64) -> bool {
        !lease.is_withdrawn() && now_ms < lease.expires_ms.max(self.started_ms + hold_ms)
    }

    /// Makes the next poll verify the lease, or search for one.
    pub(crate) fn restart(&mut self) {
        self.enter_state(ClientState::Rebooting);
        self.paused_until_ms = 0;
    }

    /// Records the health of the uplink. If it gets worse, a client with a lease verifies that lease by INIT-REBOOT. If
    /// it changes while such a verification is unanswered, the verification starts again.
    pub(crate) fn set_uplink_health(&mut self, health: UplinkHealth) {
        let before = std::mem::replace(&mut self.health, health);
        let restarts = match self.state {
            ClientState::Rebooting => health != before,
            ClientState::Bound | ClientState::Renewing | ClientState::Rebinding => health > before,
            ClientState::Selecting
            | ClientState::Requesting { .. }
            | ClientState::Checking
            | ClientState::Released => false,
        };
        if restarts {
            self.enter_state(ClientState::Rebooting);
        }
    }

    fn next_state(&self, lease: Option<&Lease>, now_ms: u64) -> ClientState {
        let interval_ms = self.health.lease_verify_interval_ms();
        let is_doubtful = interval_ms.is_some_and(|it| now_ms >= self.began_ms + it);
        match (self.state, lease) {
            (ClientState::Checking, _) => self.state,
            (ClientState::Requesting { .. }, _)
                if self.attempts < MAX_REQUEST_ATTEMPTS || now_ms < self.due_ms =>
            {
                self.state
            }
            (_, None) => ClientState::Selecting,
            (
                ClientState::Selecting | ClientState::Requesting { .. } | ClientState::Released,
                Some(_),
            ) => ClientState::Rebooting,
            // The timers of a stored lease are estimates, so only an answer leads to `Bound`.
            (ClientState::Rebooting, Some(lease))
                if self.attempts < INIT_REBOOT_ATTEMPTS
                    || now_ms < lease.renews_ms
                    || self.health == UplinkHealth::GatewayDown =>
            {
                ClientState::Rebooting
            }
            (ClientState::Bound, Some(_)) if is_doubtful => ClientState::Rebooting,
            (ClientState::Renewing | ClientState::Rebinding, Some(_))
                if self.health == UplinkHealth::GatewayDown =>
            {
                ClientState::Rebooting
            }
            (_, Some(lease)) if now_ms >= lease.rebinds_ms => ClientState::Rebinding,
            (_, Some(lease)) if now_ms >= lease.renews_ms => ClientState::Renewing,
            (_, Some(_)) => ClientState::Bound,
        }
    }

    /// Advances the client's state, and returns the action that is due, if any. `last` is the stored lease, which may
    /// have ended.
    pub(crate) fn poll(
        &mut self,
        last: Option<&Lease>,
        now_ms: u64,
        random: u32,
    ) -> Option<Action> {
        let lease =
            last.filter(|it| self.is_lease_valid(it, STARTUP_EXPIRED_LEASE_GRACE_MS / 2, now_ms));
        let state = if last.is_some_and(Lease::is_released) {
            ClientState::Released
        } else {
            self.next_state(lease, now_ms)
        };
        if state != self.state {
            self.enter_state(state);
        }
        if now_ms < self.next_deadline_ms()? {
            return None;
        }
        if state == ClientState::Checking {
            return self.send_arp_probe_or_bind(now_ms);
        }
        // A request for an offer repeats the `xid` and `secs` of the DISCOVER (RFC 2131 §4.4.1).
        if !matches!(state, ClientState::Requesting { .. }) {
            if self.attempts == 0 {
                (self.xid, self.began_ms) = (random, now_ms);
            }
            let seconds = now_ms.saturating_sub(self.began_ms) / 1_000;
            self.secs = u16::try_from(seconds).unwrap_or(u16::MAX);
        }
        let request = self.next_request(lease, last);
        self.sent_ms = now_ms;
        self.due_ms = now_ms + self.retry_delay_ms(lease, now_ms, random);
        self.attempts += 1;
        Some(Action::Send(Box::new(request)))
    }

    fn is_discover_due(&self) -> bool {
        let may_search =
            self.health == UplinkHealth::GatewayDown || self.attempts >= INIT_REBOOT_ATTEMPTS;
        let is_its_turn = self.state == ClientState::Rebooting && self.attempts % 2 == 1;
        self.state == ClientState::Selecting || may_search && is_its_turn
    }

    /// The delay after the message that is about to be sent.
    fn retry_delay_ms(&self, lease: Option<&Lease>, now_ms: u64, random: u32) -> u64 {
        let jitter_ms = u64::from(random % 1_000);
        if self.state == ClientState::Rebooting && self.health == UplinkHealth::GatewayDown {
            return if self.is_discover_due() {
                GATEWAY_DOWN_VERIFY_AND_DISCOVER_MS.1 + jitter_ms
            } else {
                GATEWAY_DOWN_VERIFY_AND_DISCOVER_MS.0
            };
        }
        let limit_ms = lease.map_or(MAX_DISCOVER_RETRY_MS, |it| {
            (it.expires_ms.saturating_sub(now_ms) / 2).max(FIRST_RETRY_MS)
        });
        let backoff_ms = FIRST_RETRY_MS << self.attempts.min(MAX_RETRY_DOUBLINGS);
        backoff_ms.min(limit_ms) + jitter_ms
    }

    /// Sends the next ARP probe, or binds the granted lease if no host has answered.
    fn send_arp_probe_or_bind(&mut self, now_ms: u64) -> Option<Action> {
        let (probes, interval_ms) = ARP_PROBE_COUNT_AND_WAIT_MS;
        if self.attempts < probes {
            self.attempts += 1;
            self.due_ms = now_ms + interval_ms;
            return Some(Action::Probe(self.granted.as_ref()?.address.addr()));
        }
        let lease = self.granted.take()?;
        self.has_declined = false;
        self.enter_state(ClientState::Bound);
        Some(Action::Bind(lease))
    }

    fn enter_state(&mut self, state: ClientState) {
        (self.state, self.attempts, self.due_ms) = (state, 0, 0);
        self.granted = None;
    }
}

//! Decides when to contact one peer, and whether it is up. This module does no I/O.
//!
//! WireGuard has no command that starts a handshake, so two side effects serve instead. Turning the persistent
//! keepalive on sends one at once, after a handshake if there are no keys. Removing and adding a peer discards its
//! keys, and lifts the limit of one initiation in five seconds.

#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::time::Duration;

use config::key_pair::PrivateKey;
use ipnet::IpNet;
use types::Instant;

use super::dump::PeerSample;
use super::settings::PeerSettings;
use crate::{DownReason, PeerStatus};

/// How long each of the first initiations may remain unanswered. The first two go to the same endpoint.
const ATTEMPT_TIMEOUTS_MS: [u64; 4] = [300, 1_000, 2_000, 3_000];
/// How long each endpoint of a site that is down is tried. WireGuard initiates every five seconds.
const ENDPOINT_PERIOD: Duration = Duration::from_secs(6);
/// The silence after which a site is probed.
const PROBE_AFTER: Duration = Duration::from_secs(10);
/// A peer answers data within 10 s. Otherwise WireGuard initiates after 15 s, and again after 20 s.
const REPLY_TIMEOUT: Duration = Duration::from_secs(23);
/// The silence after which a user no longer counts as connected. Generated clients send a keepalive every 25 s.
const USER_IDLE_AFTER: Duration = Duration::from_secs(35);
/// WireGuard's `Reject-After-Time`.
const KEY_LIFETIME: Duration = Duration::from_mins(3);
/// How long a fruitless handshake message from the peer is evidence of a wrong key.
const WRONG_KEY_MEMORY: Duration = Duration::from_secs(40);
/// The delays of the repeated keepalives after a change of the local address, last first.
const ANNOUNCEMENT_DELAYS_MS: [u64; 3] = [3_000, 1_000, 200];
const INITIATION_BYTES: u64 = 148;

/// One change to a peer of the device.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Change {
    Remove,
    Add {
        pre_shared_key: Option<PrivateKey>,
        endpoint: Option<SocketAddr>,
        allowed_ips: Vec<IpNet>,
    },
    AllowedIps(Vec<IpNet>),
    Endpoint(SocketAddr),
    KeepaliveSeconds(u16),
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum State {
    Standby,
    /// The timeout starts with the next sample, because the device may take a while to contact many peers.
    Connecting {
        attempt: usize,
        timeout_at: Option<Instant>,
    },
    Up {
        handshake_at: Instant,
    },
    Idle,
    /// A site that does not answer.
    Down {
        retry_at: Instant,
    },
}

pub(super) struct Peer {
    pub(super) settings: PeerSettings,
    /// The changes that the device has yet to receive.
    pub(super) changes: Vec<Change>,
    state: State,
    /// The device's last report, with the changes since then.
    sample: PeerSample,
    /// The counters and the last handshake of this activation. The device forgets them when the peer is added again.
    totals: PeerSample,
    preferred_endpoint: Option<SocketAddr>,
    last_reply_or_probe_at: Instant,
    received_bytes_at_last_reply: u64,
    /// Whether a user has sent nothing for [`USER_IDLE_AFTER`]. Its keys may still be valid.
    is_silent_user: bool,
    unanswered_since: Option<Instant>,
    handshake_message_at: Option<Instant>,
    announcements: Vec<Instant>,
}

impl Peer {
    /// Adds a peer that the device does not contact until it has a packet for it.
    pub(super) fn new(settings: PeerSettings) -> Self {
        let mut peer = Self {
            preferred_endpoint: settings.replicated_endpoint,
            settings,
            changes: Vec::new(),
            state: State::Standby,
            sample: PeerSample::default(),
            totals: PeerSample::default(),
            last_reply_or_probe_at: Instant::START,
            received_bytes_at_last_reply: 0,
            is_silent_user: false,
            unanswered_since: None,
            handshake_message_at: None,
            announcements: Vec::new(),
        };
        peer.add_again(peer.candidate(0));
        peer
    }

    /// Starts a handshake, unless the peer is active already.
    pub(super) fn activate(&mut self) {
        if self.state == State::Standby {
            self.start_attempt(0);
        }
    }

    /// Discards the traffic keys and stops the keepalives.
    pub(super) fn deactivate(&mut self) {
        *self = Self::new(self.settings.clone());
    }

    pub(super) fn update(&mut self, settings: PeerSettings, now: Instant) {
        let old = std::mem::replace(&mut self.settings, settings);
        let new = &self.settings;
        if old.allowed_ips != new.allowed_ips {
            self.changes
                .push(Change::AllowedIps(new.allowed_ips.clone()));
        }
        let has_new_key = old.pre_shared_key != new.pre_shared_key;
        if self.state == State::Standby {
            self.preferred_endpoint = new.replicated_endpoint;
            if has_new_key {
                self.deactivate();
            }
            return self.set_endpoint(self.candidate(0));
        }
        if old.keepalive_s != new.keepalive_s {
            self.changes.push(Change::KeepaliveSeconds(new.keepalive_s));
        }
        let has_moved =
            old.local_addresses != new.local_addresses && !new.local_addresses.is_empty();
        let needs_handshake_after_move = match self.state {
            State::Up { .. } if new.is_site() => self.candidate(0) != self.sample.endpoint,
            // A user's NAT may refuse the new address, which only a handshake shows.
            State::Up { .. } => self
                .sample
                .endpoint
                .is_some_and(|at| old.local_address_for(at) != new.local_address_for(at)),
            State::Idle => new.is_site(),
            State::Standby | State::Connecting { .. } | State::Down { .. } => true,
        };
        if let Some(endpoint) = self.endpoint_to_follow(&old) {
            self.preferred_endpoint = Some(endpoint);
            self.reconnect();
        } else if has_new_key || (has_moved && needs_handshake_after_move) {
            self.reconnect();
        } else if has_moved {
            self.announce(now);
        }
    }

    /// The endpoint to move to after a change of the settings. A working peer stays where it is while its host name
    /// still has that address.
    fn endpoint_to_follow(&self, old: &PeerSettings) -> Option<SocketAddr> {
        let (new, current) = (&self.settings, self.sample.endpoint);
        let lists_current =
            |it: &PeerSettings| current.is_some_and(|at| it.configured_endpoints.contains(&at));
        let usable = new.candidates(None);
        let added = usable
            .iter()
            .find(|it| !old.configured_endpoints.contains(it));
        if !lists_current(new) && (old.host != new.host || lists_current(old)) {
            added.or(usable.first()).copied()
        } else if self.is_up() {
            None
        } else {
            added
                .copied()
                .or(new.replicated_endpoint.filter(|_| current.is_none()))
        }
    }

    /// Lets a peer that is up learn the router's new address or port.
    pub(super) fn announce(&mut self, now: Instant) {
        if self.is_up() {
            self.send_keepalive();
            self.announcements = ANNOUNCEMENT_DELAYS_MS
                .map(|it| now + Duration::from_millis(it))
                .into();
        }
    }

    /// Takes the device's report, and then runs the timers. `handshake_sources` have sent handshake messages, valid or
    /// not, since the last report.
    pub(super) fn observe(
        &mut self,
        sample: PeerSample,
        handshake_sources: &[SocketAddr],
        now: Instant,
    ) {
        let before = std::mem::replace(&mut self.sample, sample);
        let received = sample.received_bytes.saturating_sub(before.received_bytes);
        let sent = sample.sent_bytes.saturating_sub(before.sent_bytes);
        if self.state == State::Standby {
            // A packet that was under way during the change of role has started a handshake.
            if received > 0 || sent > 0 {
                self.deactivate();
            }
            return;
        }
        self.totals.received_bytes += received;
        self.totals.sent_bytes += sent;
        if received > 0 {
            self.preferred_endpoint = sample.endpoint;
        }
        let has_new_keys = sample.handshake_unix_s != before.handshake_unix_s;
        let are_only_initiations =
            received.is_multiple_of(INITIATION_BYTES) && received < 4 * INITIATION_BYTES;
        if has_new_keys {
            self.state = State::Up { handshake_at: now };
            self.totals.handshake_unix_s = sample.handshake_unix_s;
        }
        if has_new_keys || !are_only_initiations {
            (self.unanswered_since, self.handshake_message_at) = (None, None);
            self.received_bytes_at_last_reply = sample.received_bytes;
            self.last_reply_or_probe_at = now;
        } else {
            // Fewer bytes may be keepalives, which a peer does not answer.
            if sent >= INITIATION_BYTES {
                self.unanswered_since.get_or_insert(now);
            }
            if received > 0
                || sample
                    .endpoint
                    .is_some_and(|it| handshake_sources.contains(&it))
            {
                self.handshake_message_at = Some(now);
            }
        }
        self.run_timers(now);
    }

    fn run_timers(&mut self, now: Instant) {
        self.handshake_message_at
            .take_if(|at| now - *at > WRONG_KEY_MEMORY);
        if self.announcements.pop_if(|at| *at <= now).is_some() {
            self.send_keepalive();
        }
        self.is_silent_user =
            !self.settings.is_site() && now - self.last_reply_or_probe_at >= USER_IDLE_AFTER;
        let is_unanswered = self
            .unanswered_since
            .is_some_and(|it| now - it >= REPLY_TIMEOUT);
        match self.state {
            State::Connecting {
                attempt,
                timeout_at: None,
            } => {
                let timeout_at = ATTEMPT_TIMEOUTS_MS
                    .get(attempt)
                    .map(|it| now + Duration::from_millis(*it));
                self.state = State::Connecting {
                    attempt,
                    timeout_at,
                };
            }
            State::Connecting {
                attempt,
                timeout_at: Some(at),
            } if at <= now => {
                if attempt + 1 < ATTEMPT_TIMEOUTS_MS.len() {
                    self.add_again(self.candidate(attempt));
                    self.start_attempt(attempt + 1);
                } else {
                    self.handle_no_reply(now);
                }
            }
            State::Up { .. } | State::Idle if is_unanswered => self.handle_no_reply(now),
            State::Up { handshake_at } if now - handshake_at >= KEY_LIFETIME => {
                self.state = State::Idle;
            }
            State::Down { retry_at } if retry_at <= now => self.handle_no_reply(now),
            State::Standby
            | State::Connecting { .. }
            | State::Up { .. }
            | State::Idle
            | State::Down { .. } => {}
        }
    }

    /// Tries a site's next endpoint. A user connects again when it needs to.
    fn handle_no_reply(&mut self, now: Instant) {
        self.unanswered_since = None;
        if !self.settings.is_site() {
            self.state = State::Idle;
            return;
        }
        let candidates = self.settings.candidates(self.preferred_endpoint);
        let current = candidates
            .iter()
            .position(|it| Some(*it) == self.sample.endpoint);
        let next = self.candidate(current.map_or(0, |it| it + 1));
        if self.is_up() {
            self.add_again(next);
        }
        self.set_endpoint(next);
        self.send_keepalive();
        self.state = State::Down {
            retry_at: now + ENDPOINT_PERIOD,
        };
    }

    /// Whether to send a probe now. Without data, a site has no reason to send anything until the next handshake.
    pub(super) fn take_due_probe(&mut self, now: Instant) -> bool {
        let is_monitored = self.is_up() && self.settings.is_site() && self.settings.keepalive_s > 0;
        let is_due = is_monitored
            && self.unanswered_since.is_none()
            && now - self.last_reply_or_probe_at >= PROBE_AFTER;
        if is_due {
            self.last_reply_or_probe_at = now;
        }
        is_due
    }

    /// When the peer needs a sample, if the regular health check is too late for it.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        if let State::Connecting { timeout_at, .. } = self.state {
            return timeout_at.or(Some(Instant::START));
        }
        self.announcements.last().copied()
    }

    pub(super) fn status(&self) -> PeerStatus {
        let down = self.down_reason();
        let detail = if down != Some(DownReason::WrongKey) {
            ""
        } else if self.sample.received_bytes > 0 && self.sample.handshake_unix_s == 0 {
            "the public keys match; check the pre-shared key, and that the peer receives the router's packets"
        } else {
            "the peer sends handshakes that do not complete; check both public keys and the pre-shared key"
        };
        PeerStatus {
            name: self.settings.name.clone(),
            down,
            endpoint: self.sample.endpoint,
            last_handshake_unix_ms: Some(self.totals.handshake_unix_s.saturating_mul(1_000))
                .filter(|it| *it > 0),
            received_bytes: self.totals.received_bytes,
            sent_bytes: self.totals.sent_bytes,
            detail: detail.to_owned(),
        }
    }

    fn down_reason(&self) -> Option<DownReason> {
        // A user's first initiation is no evidence yet, because its handshake may be about to complete.
        let has_retried =
            self.sample.received_bytes > self.received_bytes_at_last_reply + INITIATION_BYTES;
        let has_wrong_key =
            self.handshake_message_at.is_some() && (self.state != State::Idle || has_retried);
        Some(match (self.state, self.sample.endpoint) {
            (State::Up { .. }, _) => return self.is_silent_user.then_some(DownReason::Idle),
            (_, None) if self.settings.is_site() => DownReason::Unresolved,
            (State::Connecting { .. }, _) => DownReason::Connecting,
            _ if has_wrong_key => DownReason::WrongKey,
            (State::Down { .. }, Some(it)) if !self.settings.has_uplink_for(it) => {
                DownReason::NoUplink
            }
            (State::Down { .. }, _) => DownReason::NoReply,
            (State::Standby | State::Idle, _) => DownReason::Idle,
        })
    }

    const fn is_up(&self) -> bool {
        matches!(self.state, State::Up { .. })
    }

    fn candidate(&self, index: usize) -> Option<SocketAddr> {
        let candidates = self.settings.candidates(self.preferred_endpoint);
        candidates
            .get(index.checked_rem(candidates.len())?)
            .copied()
    }

    fn reconnect(&mut self) {
        self.handshake_message_at = None;
        self.add_again(self.candidate(0));
        self.start_attempt(0);
    }

    fn start_attempt(&mut self, attempt: usize) {
        self.send_keepalive();
        self.state = match self.sample.endpoint {
            Some(_) => State::Connecting {
                attempt,
                timeout_at: None,
            },
            None => State::Idle,
        };
    }

    fn add_again(&mut self, endpoint: Option<SocketAddr>) {
        let add = Change::Add {
            pre_shared_key: self.settings.pre_shared_key.clone(),
            endpoint,
            allowed_ips: self.settings.allowed_ips.clone(),
        };
        self.changes = vec![Change::Remove, add];
        self.sample = PeerSample {
            endpoint,
            ..PeerSample::default()
        };
        (self.unanswered_since, self.received_bytes_at_last_reply) = (None, 0);
    }

    fn set_endpoint(&mut self, endpoint: Option<SocketAddr>) {
        if let Some(endpoint) = endpoint.filter(|it| Some(*it) != self.sample.endpoint) {
            self.changes.push(Change::Endpoint(endpoint));
            self.sample.endpoint = Some(endpoint);
        }
    }

    /// Sends one keepalive, and leaves the configured interval in place.
    fn send_keepalive(&mut self) {
        let intervals = match self.settings.keepalive_s {
            0 if self.sample.endpoint.is_none() => return,
            0 => [u16::MAX, 0],
            configured => [0, configured],
        };
        self.changes.extend(intervals.map(Change::KeepaliveSeconds));
    }
}

//! The DHCP client's exchanges and their timers (RFC 8415 §15, §18.2).

mod omission;
mod replies;
mod requests;

use core::time::Duration;

use types::Instant;
use wire::dhcpv6::{IaKind, Message};

use self::omission::Omission;
use crate::backoff::Random;
use crate::{AddressMode, Checkpoint, Error, Settings, State};

/// `SOL_MAX_DELAY` and `INF_MAX_DELAY`.
const MAX_INITIAL_DELAY: Duration = Duration::from_secs(1);
/// The initial timeout of all messages but those that extend a lease.
const INITIAL_TIMEOUT: Duration = Duration::from_secs(1);
/// The default of `SOL_MAX_RT`, as in RFC 3315 and odhcp6c. With the hour of RFC 8415, IPv6 would return that long after
/// the provider's server.
const DEFAULT_SOL_MAX_RT: Duration = Duration::from_mins(2);
const DEFAULT_INF_MAX_RT: Duration = Duration::from_hours(1);
const REQ_MAX_RT: Duration = Duration::from_secs(30);
const REQ_MAX_RC: u32 = 10;
/// `REN_TIMEOUT`, which equals `REB_TIMEOUT`.
const REN_TIMEOUT: Duration = Duration::from_secs(10);
/// `REN_MAX_RT`, which equals `REB_MAX_RT`.
const REN_MAX_RT: Duration = Duration::from_mins(10);
const CNF_MAX_RT: Duration = Duration::from_secs(4);
const CNF_MAX_RD: Duration = Duration::from_secs(10);
/// The longest time between two attempts while a lease is unconfirmed or incomplete.
const RETRY_INTERVAL: Duration = Duration::from_mins(2);
/// The least time between two verifications that advertisements cause (RFC 8415 §18.2.12).
const MIN_VERIFY_INTERVAL: Duration = Duration::from_secs(30);
/// The time without an answer after which a retransmission reports an error.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum ExchangeKind {
    Solicit,
    Request,
    Renew,
    Rebind,
    /// A Rebind with the timers of Confirm, after the link may have changed (RFC 8415 §18.2.12).
    Verify,
    Information,
    Release,
}

/// One request and its retransmissions.
#[derive(Debug)]
struct Exchange {
    kind: ExchangeKind,
    transaction_id: [u8; 3],
    started_at: Instant,
    send_at: Instant,
    timeout: Duration,
    transmissions: u32,
    is_answered: bool,
    /// In a Solicit exchange, the best Advertise so far. In a Request exchange, the chosen server's last message.
    offer: Option<Message>,
}

/// Obtains and extends the DHCP leases of a [`Checkpoint`].
#[derive(Debug)]
pub(crate) struct Dhcp {
    random: Random,
    exchange: Option<Exchange>,
    /// The end of T1, or of the information refresh time.
    renew_at: Option<Instant>,
    /// The end of T2.
    rebind_at: Instant,
    may_verify_at: Instant,
    sol_max_rt: Duration,
    inf_max_rt: Duration,
    /// The delay before the next Solicit, which grows while Requests fail.
    restart_delay: Duration,
    has_requested_address: bool,
    omission: Omission,
    pub(crate) error: Option<Error>,
}

impl Dhcp {
    /// Removes the leases of `known` that `settings` do not allow, and starts to verify the others.
    pub(crate) fn new(
        settings: &Settings,
        known: &mut Checkpoint,
        seed: u64,
        now: Instant,
    ) -> Self {
        let is_same_client =
            known.binding.duid == settings.duid && known.binding.iaid == settings.iaid;
        let wanted = wanted_kinds(settings, known);
        known.retain_leases(|kind, it| {
            is_same_client
                && wanted.contains(&kind)
                && settings.check_lease(kind, it.prefix).is_ok()
        });
        known
            .binding
            .resolvers
            .retain(|it| settings.accepts_resolver(*it));
        known.binding.duid.clone_from(&settings.duid);
        known.binding.iaid = settings.iaid;
        let mut dhcp = Self {
            random: Random(seed),
            exchange: None,
            renew_at: None,
            rebind_at: now,
            may_verify_at: now,
            sol_max_rt: DEFAULT_SOL_MAX_RT,
            inf_max_rt: DEFAULT_INF_MAX_RT,
            restart_delay: Duration::ZERO,
            has_requested_address: false,
            omission: Omission::default(),
            error: None,
        };
        dhcp.verify(known, now);
        dhcp
    }

    /// Asks whether the lease still applies, or ends the back-off of a client without one. An exchange that has just
    /// begun continues, so that repeated calls neither flood the server nor prevent progress.
    pub(crate) fn verify(&mut self, known: &Checkpoint, now: Instant) {
        let exchange = self.exchange.as_ref();
        let is_recent = exchange.is_some_and(|it| {
            it.started_at <= now + MAX_INITIAL_DELAY && now < it.started_at + CNF_MAX_RD
        });
        match exchange.map(|it| it.kind) {
            None | Some(ExchangeKind::Renew | ExchangeKind::Rebind)
                if known.binding.has_lease() =>
            {
                self.start(ExchangeKind::Verify, None, now);
            }
            _ if !is_recent => self.restart(known, now),
            _ => {}
        }
    }

    /// Verifies the lease, or renews it early if the last verification was less than [`MIN_VERIFY_INTERVAL`] ago.
    pub(crate) fn verify_after_advertisement(&mut self, known: &Checkpoint, now: Instant) {
        if self.may_verify_at <= now {
            self.verify(known, now);
            if known.binding.has_lease() {
                self.may_verify_at = now + MIN_VERIFY_INTERVAL;
            }
        } else {
            self.renew_at = self.renew_at.map(|it| it.min(self.may_verify_at));
        }
    }

    /// Looks for a server again. The lease stays in use until it expires or a server replaces it.
    pub(crate) fn restart(&mut self, known: &Checkpoint, now: Instant) {
        (self.exchange, self.renew_at) = (None, None);
        self.omission = Omission::default();
        if known.binding.has_lease() {
            self.start(ExchangeKind::Solicit, None, now);
        }
    }

    /// Removes the leases, and returns their Release message. RFC 8415 §18.2.7 allows a single transmission.
    pub(crate) fn release(
        &mut self,
        settings: &Settings,
        known: &mut Checkpoint,
        now: Instant,
    ) -> Option<Vec<u8>> {
        self.start(ExchangeKind::Release, None, now);
        let exchange = self.exchange.take().filter(|_| known.binding.has_lease())?;
        let mut held = wanted_kinds(settings, known);
        held.retain(|it| known.binding.lease(*it).is_some());
        let frame = exchange.frame(&held, settings, known, now);
        known.retain_leases(|_, _| false);
        frame
    }

    /// The client's state while it obtains or extends a lease.
    pub(crate) fn state(&self) -> Option<State> {
        match self.exchange.as_ref()?.kind {
            ExchangeKind::Solicit => Some(State::Soliciting),
            ExchangeKind::Request => Some(State::Requesting),
            ExchangeKind::Renew => Some(State::Renewing),
            ExchangeKind::Rebind | ExchangeKind::Verify => Some(State::Rebinding),
            ExchangeKind::Information | ExchangeKind::Release => None,
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let exchange = self.exchange.as_ref();
        exchange
            .map(|it| it.send_at.min(self.end_of(it)))
            .or(self.renew_at)
    }

    /// When `exchange` is replaced by the next one.
    fn end_of(&self, exchange: &Exchange) -> Instant {
        match exchange.kind {
            ExchangeKind::Solicit if exchange.offer.is_some() => exchange.send_at,
            ExchangeKind::Request if exchange.transmissions >= REQ_MAX_RC => exchange.send_at,
            ExchangeKind::Renew => self.rebind_at,
            ExchangeKind::Verify => exchange.started_at + CNF_MAX_RD,
            ExchangeKind::Solicit
            | ExchangeKind::Request
            | ExchangeKind::Rebind
            | ExchangeKind::Information
            | ExchangeKind::Release => Instant::FAR_FUTURE,
        }
    }

    /// Starts and ends exchanges, and returns a message if one is due.
    pub(crate) fn poll(
        &mut self,
        settings: &Settings,
        known: &Checkpoint,
        now: Instant,
    ) -> Option<Vec<u8>> {
        let wanted = wanted_kinds(settings, known);
        if wanted.is_empty() {
            self.schedule_information_request(known, now);
        } else {
            self.schedule_lease_request(&wanted, settings, known, now);
            self.replace_ended_exchange(now);
        }
        let exchange = self.exchange.as_mut().filter(|it| it.send_at <= now)?;
        let (initial, max) = match exchange.kind {
            ExchangeKind::Solicit if known.binding.has_lease() => {
                (INITIAL_TIMEOUT, self.sol_max_rt.min(RETRY_INTERVAL))
            }
            ExchangeKind::Solicit => (INITIAL_TIMEOUT, self.sol_max_rt),
            ExchangeKind::Request | ExchangeKind::Release => (INITIAL_TIMEOUT, REQ_MAX_RT),
            ExchangeKind::Renew | ExchangeKind::Rebind => (REN_TIMEOUT, REN_MAX_RT),
            ExchangeKind::Verify => (INITIAL_TIMEOUT, CNF_MAX_RT),
            ExchangeKind::Information => (INITIAL_TIMEOUT, self.inf_max_rt),
        };
        if exchange.transmissions == 0 {
            exchange.started_at = now;
        } else if !exchange.is_answered && now - exchange.started_at >= ANSWER_TIMEOUT {
            self.error = Some(Error::NoServer);
        }
        exchange.transmissions = exchange.transmissions.saturating_add(1);
        exchange.timeout = self.random.next_timeout(exchange.timeout, initial, max);
        exchange.send_at = now + exchange.timeout;
        exchange.is_answered = false;
        self.has_requested_address = wanted.contains(&IaKind::Address);
        if self.omission.change_after_refusal(known) {
            // A server may repeat its answer to a transaction that it knows.
            exchange.transaction_id = self.random.transaction_id();
        }
        exchange.frame(&self.omission.apply(wanted), settings, known, now)
    }

    fn schedule_information_request(&mut self, known: &Checkpoint, now: Instant) {
        let is_offered =
            known.advertised.other_config_flag || known.advertised.managed_address_flag;
        if !is_offered || self.state().is_some() {
            (self.exchange, self.renew_at, self.error) = (None, None, None);
        }
        if is_offered && self.exchange.is_none() && self.renew_at.is_none_or(|it| it <= now) {
            let delay = self.random.up_to(MAX_INITIAL_DELAY);
            self.start(ExchangeKind::Information, None, now + delay);
        }
    }

    fn schedule_lease_request(
        &mut self,
        wanted: &[IaKind],
        settings: &Settings,
        known: &Checkpoint,
        now: Instant,
    ) {
        if known.binding.has_lease() {
            let needs_address = wanted.contains(&IaKind::Address) && !self.has_requested_address;
            let is_due = needs_address || self.renew_at.is_none_or(|it| it <= now);
            if is_due && self.exchange.is_none() {
                self.omission.end_if_required(settings);
                self.start(ExchangeKind::Renew, None, now);
            }
        } else if !matches!(self.state(), Some(State::Soliciting | State::Requesting)) {
            let delay = self.random.up_to(MAX_INITIAL_DELAY);
            self.omission = Omission::default();
            self.start(ExchangeKind::Solicit, None, now + delay);
        }
    }

    fn replace_ended_exchange(&mut self, now: Instant) {
        let has_ended = self
            .exchange
            .as_ref()
            .is_some_and(|it| self.end_of(it) <= now);
        let ended = self.exchange.take_if(|_| has_ended);
        match ended.map(|it| (it.kind, it.offer)) {
            Some((ExchangeKind::Solicit, offer)) => self.start(ExchangeKind::Request, offer, now),
            Some((ExchangeKind::Renew, _)) => self.start(ExchangeKind::Rebind, None, now),
            // A server that has lost the binding may ignore a Rebind, and does not route the prefix until a new Request.
            Some(_) => self.start(ExchangeKind::Solicit, None, now),
            None => {}
        }
    }

    fn start(&mut self, kind: ExchangeKind, offer: Option<Message>, at: Instant) {
        self.exchange = Some(Exchange {
            kind,
            transaction_id: self.random.transaction_id(),
            started_at: at,
            send_at: at,
            timeout: Duration::ZERO,
            transmissions: 0,
            is_answered: false,
            offer,
        });
    }
}

/// The identity associations that the client requests. It requests a prefix whatever the advertisement's flags,
/// because some providers advertise only after they have delegated one.
fn wanted_kinds(settings: &Settings, known: &Checkpoint) -> Vec<IaKind> {
    let wants_address = match settings.address_mode {
        AddressMode::Automatic => {
            known.advertised.managed_address_flag || known.binding.address.is_some()
        }
        AddressMode::Dhcp => true,
        AddressMode::Slaac | AddressMode::None => false,
    };
    let address = wants_address.then_some(IaKind::Address);
    let prefix = settings.requests_prefix.then_some(IaKind::Prefix);
    address.into_iter().chain(prefix).collect()
}

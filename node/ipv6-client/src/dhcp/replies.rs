//! Handles Advertise and Reply messages (RFC 8415 §16, §18.2.9, §18.2.10).

use core::time::Duration;
use std::ops::RangeInclusive;

use types::{DropReason, Instant};
use wire::dhcpv6::{IaKind, IdentityAssociation, Message, MessageType, Status};

use super::omission::names_lease;
use super::{Dhcp, ExchangeKind, INITIAL_TIMEOUT, RETRY_INTERVAL, wanted_kinds};
use crate::checkpoint::{Lease, MAX_ENTRIES, seconds};
use crate::{AddressMode, Checkpoint, Error, Settings};

/// The valid values of the `SOL_MAX_RT` and `INF_MAX_RT` options.
const MAX_RT_RANGE_S: RangeInclusive<u32> = 60..=86_400;
const IRT_DEFAULT: Duration = Duration::from_hours(24);
const IRT_MINIMUM: Duration = Duration::from_mins(10);
/// The least T1 and T2, which limits the rate of messages (RFC 8415 §14.1).
const MIN_RENEWAL_TIME: Duration = Duration::from_secs(1);

impl Dhcp {
    /// Handles a server's message, and returns whether it has granted or extended a lease.
    pub(crate) fn receive(
        &mut self,
        settings: &Settings,
        known: &mut Checkpoint,
        message: Message,
        now: Instant,
    ) -> Result<bool, DropReason> {
        let exchange = self.exchange.as_mut().filter(|it| {
            // A server that assumes Rapid Commit answers a Solicit with a Reply, which counts as an offer.
            (message.kind == MessageType::REPLY
                || message.kind == MessageType::ADVERTISE && it.kind == ExchangeKind::Solicit)
                && message.transaction_id == it.transaction_id
                && message.client_id == settings.duid
                && it.server_id(known).is_none_or(|id| id == message.server_id)
        });
        let exchange = exchange.ok_or(DropReason::Ipv6ClientUnexpected)?;
        if message.server_id.is_empty() {
            return Err(DropReason::Ipv6ClientMalformed);
        }
        exchange.is_answered = true;
        let kind = exchange.kind;
        let valid = |option: Option<u32>| option.filter(|it| MAX_RT_RANGE_S.contains(it));
        self.sol_max_rt = valid(message.sol_max_rt_s).map_or(self.sol_max_rt, seconds);
        self.inf_max_rt = valid(message.inf_max_rt_s).map_or(self.inf_max_rt, seconds);
        match (kind, message.status.code) {
            (ExchangeKind::Solicit, _) => self.consider_offer(settings, known, message, now),
            (ExchangeKind::Information, Status::SUCCESS) => {
                set_resolvers(settings, known, &message);
                let refresh = message.refresh_time_s.map_or(IRT_DEFAULT, seconds);
                self.renew_at = Some(now + refresh.max(IRT_MINIMUM));
                (self.exchange, self.error) = (None, None);
            }
            (
                _,
                Status::SUCCESS
                | Status::NO_ADDRS_AVAIL
                | Status::NO_BINDING
                | Status::NOT_ON_LINK
                | Status::NO_PREFIX_AVAIL,
            ) if kind != ExchangeKind::Information => {
                return Ok(self.apply_reply(kind, settings, known, message, now));
            }
            _ => self.error = Some(Error::refused(&message.status)),
        }
        Ok(false)
    }

    /// Keeps the best Advertise. The Request follows at the first timeout, or at once if that has passed or the server
    /// has the highest preference or granted the current lease.
    fn consider_offer(
        &mut self,
        settings: &Settings,
        known: &Checkpoint,
        message: Message,
        now: Instant,
    ) {
        let wanted = wanted_kinds(settings, known);
        let offered = |message: &Message, kind| {
            let lease = best_lease(message, kind, settings, known).ok();
            lease.filter(|_| wanted.contains(&kind)).map(|it| it.prefix)
        };
        if wanted.iter().all(|it| offered(&message, *it).is_none()) {
            return self.record_useless_offer(settings, known, &message);
        }
        let rank = |it: &Message| {
            let (prefix, address) = (offered(it, IaKind::Prefix), offered(it, IaKind::Address));
            (
                prefix.is_some(),
                it.preference,
                prefix == known.last_prefix,
                address.is_some(),
            )
        };
        if let Some(exchange) = &mut self.exchange {
            let is_known =
                known.binding.has_lease() && message.server_id == known.binding.server_id;
            if exchange.transmissions > 1 || message.preference == u8::MAX || is_known {
                exchange.send_at = now;
            }
            if exchange
                .offer
                .as_ref()
                .is_none_or(|it| rank(it) < rank(&message))
            {
                self.omission.follow_offer(&message, &wanted);
                exchange.offer = Some(message);
            }
        }
    }

    fn record_useless_offer(&mut self, settings: &Settings, known: &Checkpoint, message: &Message) {
        let wanted = wanted_kinds(settings, known);
        if self.exchange.as_ref().is_some_and(|it| it.offer.is_some()) {
            return;
        }
        if wanted.len() > 1 && wanted.iter().all(|it| !names_lease(message, *it)) {
            self.omission.record_refusal();
            // Neither answer says anything about the prefix.
            match (self.omission.kind(), message.status.code) {
                (None, Status::NO_ADDRS_AVAIL) | (Some(IaKind::Prefix), _) => return,
                _ => {}
            }
        }
        self.error = missing_lease_error(message, settings, known);
    }

    /// Applies the Reply to a Request, Renew or Rebind, and returns whether it has a usable lease.
    fn apply_reply(
        &mut self,
        exchange: ExchangeKind,
        settings: &Settings,
        known: &mut Checkpoint,
        reply: Message,
        now: Instant,
    ) -> bool {
        let is_request = exchange == ExchangeKind::Request;
        let wanted = wanted_kinds(settings, known);
        let has_status = |kind, code| {
            reply.status.code == code
                || association(&reply, kind, settings).is_some_and(|it| it.status.code == code)
        };
        let is_refused_whole = self.omission.apply(wanted.clone()).len() > 1
            && wanted.iter().all(|it| !names_lease(&reply, *it))
            && matches!(
                reply.status.code,
                Status::NO_ADDRS_AVAIL | Status::NO_PREFIX_AVAIL
            );
        if is_refused_whole {
            self.omission.record_refusal();
            return false;
        }
        self.error = missing_lease_error(&reply, settings, known);
        let mut granted = Vec::new();
        for &kind in &wanted {
            if let Ok(lease) = best_lease(&reply, kind, settings, known) {
                known.set_lease(kind, Some(lease));
                granted.push(kind);
            }
        }
        known.retain_leases(|kind, held| {
            let mut leases = association(&reply, kind, settings)
                .into_iter()
                .flat_map(|it| &it.leases);
            let is_withdrawn =
                leases.any(|it| it.prefix == held.prefix && it.valid_lifetime_s == 0);
            granted.contains(&kind)
                || !(is_request || is_withdrawn || has_status(kind, Status::NOT_ON_LINK))
        });
        if !granted.is_empty() {
            known.binding.server_id.clone_from(&reply.server_id);
            set_resolvers(settings, known, &reply);
            self.schedule_renewal(settings, known, &reply, now);
            (self.exchange, self.restart_delay) = (None, Duration::ZERO);
        } else if is_request {
            self.restart_delay =
                self.random
                    .next_timeout(self.restart_delay, INITIAL_TIMEOUT, self.sol_max_rt);
            self.start(ExchangeKind::Solicit, None, now + self.restart_delay);
        }
        if !is_request && wanted.iter().any(|it| has_status(*it, Status::NO_BINDING)) {
            self.error = None;
            self.start(ExchangeKind::Request, Some(reply), now);
        }
        !granted.is_empty()
    }

    /// Takes the earliest T1 and T2 of all leases. A time that is zero or outlasts its lease becomes 0.5 or 0.8 of the
    /// preferred lifetime (RFC 8415 §14.2, §21.4).
    fn schedule_renewal(
        &mut self,
        settings: &Settings,
        known: &Checkpoint,
        reply: &Message,
        now: Instant,
    ) {
        let (mut t1, mut t2) = (Duration::MAX, Duration::MAX);
        for kind in wanted_kinds(settings, known) {
            let Some(Lease {
                lifetimes,
                is_deprecated,
                ..
            }) = known.binding.lease(kind)
            else {
                if is_required(kind, settings) {
                    t1 = t1.min(RETRY_INTERVAL);
                }
                continue;
            };
            let lifetime = if is_deprecated {
                lifetimes.valid
            } else {
                lifetimes.preferred
            };
            let (t1_s, t2_s) =
                association(reply, kind, settings).map_or((0, 0), |it| (it.t1_s, it.t2_s));
            let usable =
                |time_s| Some(seconds(time_s)).filter(|it| time_s > 0 && *it < lifetimes.valid);
            t1 = t1.min(usable(t1_s).unwrap_or(lifetime / 2));
            t2 = t2.min(usable(t2_s).unwrap_or(lifetime * 4 / 5));
        }
        self.renew_at = Some(now + t1.min(t2).max(MIN_RENEWAL_TIME));
        self.rebind_at = now + t2.max(MIN_RENEWAL_TIME);
    }
}

/// The client's identity association in `message`, unless its T1 exceeds its T2 (RFC 8415 §21.4, §21.21). Like odhcp6c,
/// the client also accepts a prefix under another IAID.
fn association<'a>(
    message: &'a Message,
    kind: IaKind,
    settings: &Settings,
) -> Option<&'a IdentityAssociation> {
    let all = message.associations.iter();
    let valid = all.filter(|it| it.kind == kind && (it.t2_s == 0 || it.t1_s <= it.t2_s));
    let best = valid.min_by_key(|it| it.iaid != settings.iaid);
    best.filter(|it| it.iaid == settings.iaid || kind == IaKind::Prefix)
}

/// The one lease of `kind` that the client would use. It prefers one that is not deprecated, then a global one, and
/// then its current one.
pub(super) fn best_lease(
    message: &Message,
    kind: IaKind,
    settings: &Settings,
    known: &Checkpoint,
) -> Result<Lease, Error> {
    let association = association(message, kind, settings);
    let status = association.map_or(&message.status, |it| &it.status);
    let mut error = match (status.code, kind) {
        (Status::SUCCESS | Status::NO_ADDRS_AVAIL, IaKind::Address) => Error::NoAddress,
        (Status::SUCCESS | Status::NO_ADDRS_AVAIL | Status::NO_PREFIX_AVAIL, IaKind::Prefix) => {
            Error::NoPrefix
        }
        _ => Error::refused(status),
    };
    let successful = association.filter(|_| status.code == Status::SUCCESS);
    let mut usable = Vec::new();
    for lease in successful.into_iter().flat_map(|it| &it.leases) {
        let (preferred_s, valid_s) = (lease.preferred_lifetime_s, lease.valid_lifetime_s);
        if valid_s > 0 && preferred_s <= valid_s {
            match settings.check_lease(kind, lease.prefix) {
                Ok(()) => usable.push(Lease::new(lease.prefix, preferred_s, valid_s)),
                Err(refusal) => error = refusal,
            }
        }
    }
    let current = known.binding.lease(kind).map(|it| it.prefix);
    let rank = |it: &Lease| (it.rank(), Some(it.prefix) != current);
    usable.into_iter().min_by_key(rank).ok_or(error)
}

/// Whether the lack of a wanted lease is an error. Many providers set the M flag and assign only a prefix.
pub(super) fn is_required(kind: IaKind, settings: &Settings) -> bool {
    kind == IaKind::Prefix
        || settings.address_mode == AddressMode::Dhcp
        || !settings.requests_prefix
}

/// Why `message` lacks a required lease. A missing prefix is reported before a missing address.
fn missing_lease_error(
    message: &Message,
    settings: &Settings,
    known: &Checkpoint,
) -> Option<Error> {
    let wanted = wanted_kinds(settings, known).into_iter().rev();
    let mut required = wanted.filter(|it| is_required(*it, settings));
    required.find_map(|it| best_lease(message, it, settings, known).err())
}

fn set_resolvers(settings: &Settings, known: &mut Checkpoint, reply: &Message) {
    let accepted = reply
        .resolvers
        .iter()
        .filter(|it| settings.accepts_resolver(**it));
    known.binding.resolvers = accepted.take(MAX_ENTRIES).copied().collect();
}

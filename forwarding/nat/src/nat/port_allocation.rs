//! Port allocation for a session: a port of its own while one is free, otherwise one that is unused for its destination.
//!
//! Exclusive mappings do not list their destinations. Each has a 64-bit Bloom filter of them instead, so a port is sometimes
//! passed over although it could be shared, but two sessions never get the same five-tuple.

use std::net::IpAddr;

use types::{DropReason, Endpoint, FlowKey, Instant};

use super::{ExternalAddress, Nat, find};
use crate::port_space::{Reserved, SpaceKind};
use crate::random::Random;

/// Random ports that are tried before a destination counts as exhausted. Linux tries about as many.
const PROBES: usize = 128;

impl Nat {
    /// The translated source of a new session with `key`. Pair each `Ok` with a [`Nat::release_flow`].
    pub fn map_flow(
        &mut self,
        key: &FlowKey,
        external: IpAddr,
        now: Instant,
    ) -> Result<Endpoint, DropReason> {
        self.map_flow_where(key, external, now, |_| true)
    }

    /// Like [`Nat::map_flow`], but takes only a port that `is_allowed`.
    pub fn map_flow_where(
        &mut self,
        key: &FlowKey,
        external: IpAddr,
        now: Instant,
        is_allowed: impl Fn(u16) -> bool,
    ) -> Result<Endpoint, DropReason> {
        let address = find(&mut self.addresses, external).ok_or(DropReason::NatNoAddress)?;
        let Some(kind) = SpaceKind::of(key.protocol) else {
            let outside = is_allowed(0).then(|| address.share(key, 0));
            return outside.flatten().ok_or(DropReason::NatConflict);
        };
        if let Some(port) = address.shared_ports.get(key)
            && is_allowed(port)
            && !address.space(kind).has_sessions_of(key.src)
            && let Some(outside) = address.share(key, port)
        {
            return Ok(outside);
        }
        if let Ok(mapping) = self.map(key.protocol, key.src, external, now) {
            if is_allowed(mapping.outside.port) && self.add_destination(key, mapping.outside) {
                return Ok(mapping.outside);
            }
            self.release(key.protocol, key.src, mapping.outside, now);
        }
        find(&mut self.addresses, external)
            .and_then(|address| address.share_any(key, kind, &mut self.random, &is_allowed))
            .ok_or(DropReason::NatExhausted)
    }

    /// Whether [`Nat::map_flow`] would find a port. Allocates none.
    pub fn check_flow(
        &mut self,
        key: &FlowKey,
        external: IpAddr,
        now: Instant,
    ) -> Result<(), DropReason> {
        let address = find(&mut self.addresses, external).ok_or(DropReason::NatNoAddress)?;
        let Some(kind) = SpaceKind::of(key.protocol) else {
            let is_unused = address.is_unused(key, 0);
            return is_unused.then_some(()).ok_or(DropReason::NatConflict);
        };
        let linger = self.settings.linger;
        address.reclaim(kind, now, linger, super::RECLAIM_LIMIT_WHEN_EXHAUSTED);
        let space = address.space(kind);
        let has_port = space.free() > 0
            || space.has_sessions_of(key.src)
            || (0..PROBES).any(|_| {
                let port = address.space(kind).any_granted(&mut self.random);
                port.is_some_and(|it| address.is_unused(key, it))
            });
        has_port.then_some(()).ok_or(DropReason::NatExhausted)
    }

    /// Maps a new session to `outside`, unless another inside endpoint may be using that for the same destination.
    pub fn map_flow_to(&mut self, key: &FlowKey, outside: Endpoint, now: Instant) -> bool {
        find(&mut self.addresses, outside.ip).is_some_and(|it| it.is_unused(key, outside.port))
            && matches!(
                self.reserve_flow(key, outside, now),
                Reserved::Fresh | Reserved::Shared
            )
    }

    /// Records the mapping of a session that is known to be unique, such as a replicated one.
    pub fn reserve_flow(&mut self, key: &FlowKey, outside: Endpoint, now: Instant) -> Reserved {
        let Some(address) = find(&mut self.addresses, outside.ip) else {
            return Reserved::Unmanaged;
        };
        if let Some(holder) = address.rival(key, outside.port) {
            return Reserved::Conflict { holder };
        }
        let reserved = self.reserve(key.protocol, key.src, outside, now);
        if key.protocol.is_portless() || matches!(reserved, Reserved::Conflict { .. }) {
            if let Some(address) = find(&mut self.addresses, outside.ip) {
                address.insert_shared(key, outside.port);
            }
            return Reserved::Shared;
        }
        self.add_destination(key, outside);
        reserved
    }

    /// Releases the mapping of a session that has ended.
    pub fn release_flow(&mut self, key: &FlowKey, outside: Endpoint, now: Instant) {
        let Some(address) = find(&mut self.addresses, outside.ip) else {
            return;
        };
        let reply = address.reply(key, outside.port);
        match address.directory.shared.remove(&reply, key.src) {
            Some(()) => address.shared_ports.remove(key, outside.port),
            None => self.release(key.protocol, key.src, outside, now),
        }
    }

    /// Adds the destination of `key` to an exclusive mapping; `false` if a shared mapping has it already.
    fn add_destination(&mut self, key: &FlowKey, outside: Endpoint) -> bool {
        let address = find(&mut self.addresses, outside.ip)
            .filter(|it| it.rival(key, outside.port).is_none());
        let Some((address, kind)) = address.zip(SpaceKind::of(key.protocol)) else {
            return false;
        };
        address.space(kind).add_destination(outside.port, key.dst);
        true
    }
}

impl ExternalAddress {
    const fn reply(&self, key: &FlowKey, port: u16) -> FlowKey {
        FlowKey {
            src: key.dst,
            dst: Endpoint::new(self.ip, port),
            protocol: key.protocol,
        }
    }

    /// Another inside endpoint that shares `port` for the destination of `key`.
    fn rival(&self, key: &FlowKey, port: u16) -> Option<Endpoint> {
        let inside = self.directory.shared.inside_of(&self.reply(key, port));
        inside.filter(|inside| *inside != key.src)
    }

    fn is_unused(&mut self, key: &FlowKey, port: u16) -> bool {
        SpaceKind::of(key.protocol).is_none_or(|kind| !self.space(kind).may_collide(port, key))
            && self.rival(key, port).is_none()
    }

    fn share(&mut self, key: &FlowKey, port: u16) -> Option<Endpoint> {
        self.is_unused(key, port).then(|| {
            self.insert_shared(key, port);
            Endpoint::new(self.ip, port)
        })
    }

    fn share_any(
        &mut self,
        key: &FlowKey,
        kind: SpaceKind,
        random: &mut Random,
        is_allowed: impl Fn(u16) -> bool,
    ) -> Option<Endpoint> {
        (0..PROBES).find_map(|probe| {
            let port = self.space(kind).any_granted(random)?;
            // RFC 4787 REQ-4 recommends the parity of the inside port.
            let parity = if probe < PROBES / 2 {
                key.src.port
            } else {
                port
            };
            let port = port & !1 | parity & 1;
            is_allowed(port).then(|| self.share(key, port))?
        })
    }

    fn insert_shared(&mut self, key: &FlowKey, port: u16) {
        self.directory.shared.insert(self.reply(key, port), key.src);
        self.shared_ports.insert(key, port);
    }
}

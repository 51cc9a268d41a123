//! Port allocation for a session: a port of its own while one is free, otherwise one that is unused for its destination.
//!
//! Exclusive mappings do not list their destinations. Each has a 64-bit Bloom filter of them instead, so a port is sometimes
//! passed over although it could be shared, but two sessions never get the same five-tuple.

use std::net::IpAddr;
use std::sync::Arc;

use types::{DropReason, Endpoint, FlowKey, Instant};

use super::{ExternalAddress, Nat, SourcePort, find_address};
use crate::port_space::{PortSpaceKind, ReserveOutcome};
use crate::random::Random;

/// The number of random ports tried for sharing before a destination counts as exhausted. Linux tries about as many.
const MAX_PORT_SHARING_ATTEMPTS: usize = 128;

impl Nat {
    /// Allocates the translated source endpoint on `external` for a new session with `key`. Pair each `Ok` with a
    /// [`Nat::release_flow`].
    pub fn map_flow(
        &mut self,
        key: &FlowKey,
        external: IpAddr,
        now: Instant,
    ) -> Result<Endpoint, DropReason> {
        self.map_flow_where(key, external, now, SourcePort::Keep, |_| true)
    }

    /// Allocates the translated source endpoint for a new session with `key`, on a port that `is_allowed` accepts.
    pub fn map_flow_where(
        &mut self,
        key: &FlowKey,
        external: IpAddr,
        now: Instant,
        source_port: SourcePort,
        is_allowed: impl Fn(u16) -> bool,
    ) -> Result<Endpoint, DropReason> {
        let address =
            find_address(&mut self.addresses, external).ok_or(DropReason::NatNoAddress)?;
        let Some(kind) = PortSpaceKind::of(key.protocol) else {
            let outside = is_allowed(0).then(|| address.try_share_port(key, 0));
            return outside.flatten().ok_or(DropReason::NatConflict);
        };
        if let Some(port) = address.shared_ports.get(key)
            && is_allowed(port)
            && !address.port_space(kind).has_sessions_of(key.src)
            && let Some(outside) = address.try_share_port(key, port)
        {
            return Ok(outside);
        }
        let (protocol, inside) = (key.protocol, key.src);
        // A port without an exclusive mapping counts as free, even while sessions share it.
        let has_shared_ports = !address.directory.shared_port_flows.is_empty();
        let directory = has_shared_ports.then(|| Arc::clone(&address.directory));
        let is_usable = |port| {
            let reply = FlowKey {
                src: key.dst,
                dst: Endpoint::new(external, port),
                protocol,
            };
            let user = directory
                .as_ref()
                .and_then(|it| it.shared_port_flows.inside_endpoint(&reply));
            user.is_none_or(|it| it == inside) && is_allowed(port)
        };
        if let Ok(mapping) =
            self.map_endpoint_where(protocol, inside, external, now, source_port, is_usable)
        {
            if is_allowed(mapping.outside.port) && self.add_destination(key, mapping.outside) {
                return Ok(mapping.outside);
            }
            self.release_mapping(key.protocol, key.src, mapping.outside, now);
        }
        let is_allowed = |port| self.limits.may_allocate(port) && is_allowed(port);
        find_address(&mut self.addresses, external)
            .and_then(|address| address.share_random_port(key, kind, &mut self.random, is_allowed))
            .ok_or(DropReason::NatExhausted)
    }

    /// Maps a new session with `key` to `outside`, even if other endpoints use that port for other destinations. Returns
    /// whether it did; pair each `true` with a [`Nat::release_flow`].
    ///
    /// The mapping is a shared one, because those record their destination exactly.
    pub fn try_map_flow_to_shared_port(&mut self, key: &FlowKey, outside: Endpoint) -> bool {
        self.can_map_flow_to_shared_port(key, outside)
            && find_address(&mut self.addresses, outside.ip)
                .is_some_and(|it| it.try_share_port(key, outside.port).is_some())
    }

    /// Whether [`Nat::try_map_flow_to_shared_port`] would succeed.
    pub fn can_map_flow_to_shared_port(&mut self, key: &FlowKey, outside: Endpoint) -> bool {
        PortSpaceKind::of(key.protocol).is_some_and(|kind| kind.is_preservable_port(outside.port))
            && find_address(&mut self.addresses, outside.ip)
                .is_some_and(|it| it.is_port_free_for(key, outside.port))
    }

    /// Whether the source port of `key` is free on `external`.
    pub fn can_preserve_source_port(
        &mut self,
        key: &FlowKey,
        external: IpAddr,
        now: Instant,
    ) -> bool {
        let linger = self.settings.port_linger_time;
        self.limits.may_keep(key.src.port)
            && find_address(&mut self.addresses, external)
                .is_some_and(|it| it.can_preserve_source_port(key.protocol, key.src, now, linger))
    }

    /// Checks whether this node's blocks of `external` have a port for a new session with `key`, without allocating it.
    pub fn check_port_available(
        &mut self,
        key: &FlowKey,
        external: IpAddr,
        now: Instant,
    ) -> Result<(), DropReason> {
        let address =
            find_address(&mut self.addresses, external).ok_or(DropReason::NatNoAddress)?;
        let Some(kind) = PortSpaceKind::of(key.protocol) else {
            let is_unused = address.is_port_free_for(key, 0);
            return is_unused.then_some(()).ok_or(DropReason::NatConflict);
        };
        let linger = self.settings.port_linger_time;
        address.reclaim_expired_ports(kind, now, linger, super::MAX_PORTS_RECLAIMED_IF_NONE_FREE);
        let space = address.port_space(kind);
        let has_port = space.has_free_port_within(self.limits)
            || space.has_sessions_of(key.src)
            || (0..MAX_PORT_SHARING_ATTEMPTS).any(|_| {
                let port = address.port_space(kind).random_port(&mut self.random);
                port.is_some_and(|it| {
                    self.limits.may_allocate(it) && address.is_port_free_for(key, it)
                })
            });
        has_port.then_some(()).ok_or(DropReason::NatExhausted)
    }

    /// Maps a new session with `key` to exactly `outside`. Returns `false` if another inside endpoint may be using that
    /// for the same destination.
    pub fn map_flow_to(&mut self, key: &FlowKey, outside: Endpoint, now: Instant) -> bool {
        find_address(&mut self.addresses, outside.ip)
            .is_some_and(|it| it.is_port_free_for(key, outside.port))
            && matches!(
                self.record_flow_mapping(key, outside, now),
                ReserveOutcome::Created | ReserveOutcome::Shared
            )
    }

    /// Records the mapping of a session that is known to be unique, such as a replicated one.
    pub fn record_flow_mapping(
        &mut self,
        key: &FlowKey,
        outside: Endpoint,
        now: Instant,
    ) -> ReserveOutcome {
        let Some(address) = find_address(&mut self.addresses, outside.ip) else {
            return ReserveOutcome::Unmanaged;
        };
        if let Some(holder) = address.conflicting_user_of_shared_port(key, outside.port) {
            return ReserveOutcome::Conflict { holder };
        }
        let reserved = self.reserve_replicated_mapping(key.protocol, key.src, outside, now);
        if key.protocol.is_portless() || matches!(reserved, ReserveOutcome::Conflict { .. }) {
            if let Some(address) = find_address(&mut self.addresses, outside.ip) {
                address.insert_shared_port_flow(key, outside.port);
            }
            return ReserveOutcome::Shared;
        }
        self.add_destination(key, outside);
        reserved
    }

    /// Releases the mapping of a session that has ended.
    pub fn release_flow(&mut self, key: &FlowKey, outside: Endpoint, now: Instant) {
        let Some(address) = find_address(&mut self.addresses, outside.ip) else {
            return;
        };
        let reply = address.reply_key(key, outside.port);
        match address.directory.shared_port_flows.remove(&reply, key.src) {
            Some(()) => address.shared_ports.remove(key, outside.port),
            None => self.release_mapping(key.protocol, key.src, outside, now),
        }
    }

    /// Records the destination of `key` in the exclusive mapping at `outside`. Returns `false` if another inside
    /// endpoint shares that port for the same destination.
    fn add_destination(&mut self, key: &FlowKey, outside: Endpoint) -> bool {
        let address = find_address(&mut self.addresses, outside.ip).filter(|it| {
            it.conflicting_user_of_shared_port(key, outside.port)
                .is_none()
        });
        let Some((address, kind)) = address.zip(PortSpaceKind::of(key.protocol)) else {
            return false;
        };
        let space = address.port_space(kind);
        space.add_to_destination_filter(outside.port, key.dst);
        true
    }
}

impl ExternalAddress {
    const fn reply_key(&self, key: &FlowKey, port: u16) -> FlowKey {
        FlowKey {
            src: key.dst,
            dst: Endpoint::new(self.ip, port),
            protocol: key.protocol,
        }
    }

    /// The inside endpoint, other than the source of `key`, that already shares `port` for the same destination.
    fn conflicting_user_of_shared_port(&self, key: &FlowKey, port: u16) -> Option<Endpoint> {
        let reply = self.reply_key(key, port);
        let inside = self.directory.shared_port_flows.inside_endpoint(&reply);
        inside.filter(|inside| *inside != key.src)
    }

    fn is_port_free_for(&mut self, key: &FlowKey, port: u16) -> bool {
        PortSpaceKind::of(key.protocol).is_none_or(|kind| {
            !self
                .port_space(kind)
                .may_conflict_with_port_holder(port, key)
        }) && self.conflicting_user_of_shared_port(key, port).is_none()
    }

    fn try_share_port(&mut self, key: &FlowKey, port: u16) -> Option<Endpoint> {
        self.is_port_free_for(key, port).then(|| {
            self.insert_shared_port_flow(key, port);
            Endpoint::new(self.ip, port)
        })
    }

    fn share_random_port(
        &mut self,
        key: &FlowKey,
        kind: PortSpaceKind,
        random: &mut Random,
        is_allowed: impl Fn(u16) -> bool,
    ) -> Option<Endpoint> {
        (0..MAX_PORT_SHARING_ATTEMPTS).find_map(|probe| {
            let port = self.port_space(kind).random_port(random)?;
            // RFC 4787 REQ-4 recommends the parity of the inside port.
            let parity = if probe < MAX_PORT_SHARING_ATTEMPTS / 2 {
                key.src.port
            } else {
                port
            };
            let port = port & !1 | parity & 1;
            is_allowed(port).then(|| self.try_share_port(key, port))?
        })
    }

    fn insert_shared_port_flow(&mut self, key: &FlowKey, port: u16) {
        let reply = self.reply_key(key, port);
        self.directory.shared_port_flows.insert(reply, key.src);
        self.shared_ports.insert(key, port);
    }
}

//! Allocates the translation of a new session, and translates ICMP errors.
//!
//! Mappings are shared by all shards behind one lock, taken when a session begins or ends and never
//! for a packet of a known one.

use core::cell::Cell;
use std::net::IpAddr;

use nat::SourcePort;
use session::Translation;
use session::policy::PortMode;
use types::{Direction, DropReason, Endpoint, FlowKey, MacAddr};
use wire::packet::IcmpError;
use wire::rewrite;

use super::classify::reply_key;
use super::decision::SessionPath;
use super::egress::EgressAction;
use super::port_choice::SourcePortChoice;
use super::{Outcome, Packet, Pipeline};
use crate::model::plan::Interface;
use crate::state::env::BatchEnv;
use crate::state::nat_batch::NatUpdateBatch;
use crate::state::outbox::Outbox;

/// The number of source ports tried, `SOURCE_PORT_SEARCH_STRIDE` apart, on a NAT address without port blocks.
const SOURCE_PORT_SEARCH_TRIES: usize = 128;
const SOURCE_PORT_SEARCH_STRIDE: u16 = 4_994;
const FIRST_UNPRIVILEGED_PORT: u16 = 1_024;

impl BatchEnv {
    /// The MAC address for proxy ARP and ND replies about a NAT address that no interface has; `None` on standby.
    pub(super) fn proxy_arp_mac(&self, interface: &Interface, address: IpAddr) -> Option<MacAddr> {
        let rules = self.topology.plan.policy.nat();
        (self.role_on(interface).is_forwarding()
            && rules.has_proxy_arp_for(interface.plan.giid, address))
        .then(|| interface.source_mac_for_forwarding(address))
    }
}

impl<O: Outbox> Pipeline<'_, O> {
    /// Allocates the NAT source endpoint and the steering aliases of a new session, and returns the flow key of its
    /// replies.
    pub(super) fn allocate_translation(
        &mut self,
        key: &FlowKey,
        path: SessionPath,
    ) -> Result<FlowKey, DropReason> {
        let steering = &self.env.shared.steering;
        let dst = path.destination;
        let inside = FlowKey { dst, ..*key };
        let is_redirected = inside != *key;
        let source = match path.source_nat_address {
            Some(external) if steering.has_nat_port_blocks(external) => {
                // A direct session between the same endpoints has no alias that would mark its port as used.
                let direct = is_redirected
                    .then(|| self.state.table.lookup(&inside))
                    .flatten();
                let direct =
                    direct.and_then(|it| self.state.table.get(it.slot)?.source_nat_mapping());
                let taken = direct.map(|(_, outside)| outside);
                self.allocate_nat_port_except(&inside, (external, taken), path.port_mode)?
            }
            Some(external) => {
                self.claim_port_without_port_blocks((key, &inside), external, path.port_mode)?
            }
            // The two hosts have another session between these ports. Like Linux, give this one another source port.
            None if self.needs_other_source_port(&inside, is_redirected) => {
                self.claim_port_without_port_blocks((key, &inside), key.src.ip, PortMode::Keep)?
            }
            None => key.src,
        };
        let reply = reply_key(&inside, source);
        if is_redirected {
            steering.flow_key_aliases.insert(*key, inside);
            if source != key.src {
                steering.flow_key_aliases.insert(reply, inside);
            }
        }
        Ok(reply)
    }

    /// Whether another session has the key of the replies to `inside`, and another source port may resolve that. A flow
    /// without destination NAT qualifies only if its own host has opened that session.
    fn needs_other_source_port(&self, inside: &FlowKey, is_redirected: bool) -> bool {
        let table = &self.state.table;
        let other = table
            .lookup(&inside.reversed())
            .and_then(|it| table.get(it.slot));
        other.is_some_and(|it| is_redirected || it.key(Direction::Forward).src.ip == inside.src.ip)
    }

    /// Releases the translation of a session that was not opened.
    pub(super) fn release_translation(&self, forward: FlowKey, reverse: FlowKey) {
        NatUpdateBatch::new(&self.env.shared, self.env.now)
            .release(&Translation::from_keys(forward, reverse));
    }

    /// Claims a source endpoint on an address without port blocks. Keeps the original or forwarded port unless another
    /// session has the resulting key.
    fn claim_port_without_port_blocks(
        &self,
        (key, inside): (&FlowKey, &FlowKey),
        address: IpAddr,
        mode: PortMode,
    ) -> Result<Endpoint, DropReason> {
        let choice = SourcePortChoice::new(self.env, inside, address, mode);
        let (is_portless, forwarded) = (
            key.protocol.is_portless(),
            choice.port_forwarded_to_source(),
        );
        let first = if choice.source_port_policy() == SourcePort::Replace && !is_portless {
            rand::random::<u16>().max(FIRST_UNPRIVILEGED_PORT)
        } else {
            forwarded.unwrap_or(key.src.port)
        };
        let next =
            |port: &u16| (!is_portless).then(|| port.wrapping_add(SOURCE_PORT_SEARCH_STRIDE));
        let aliases = &self.env.shared.steering.flow_key_aliases;
        let is_claimed = |source: &Endpoint| {
            let reply = reply_key(inside, *source);
            reply != *key
                && self.state.table.lookup(&reply).is_none()
                && aliases.insert_if_absent(reply, *inside)
        };
        core::iter::successors(Some(first), next)
            .take(SOURCE_PORT_SEARCH_TRIES)
            .filter(|port| *port >= FIRST_UNPRIVILEGED_PORT || *port == first)
            .filter(|port| Some(*port) == forwarded || !choice.is_local_service_port(*port))
            .map(|port| Endpoint::new(address, port))
            .find(is_claimed)
            .ok_or(DropReason::NatConflict)
    }

    /// Allocates a port of `external` for `key.src`, and keeps the source port if that is free.
    pub(super) fn allocate_nat_port(
        &mut self,
        key: &FlowKey,
        external: IpAddr,
    ) -> Result<Endpoint, DropReason> {
        self.allocate_nat_port_except(key, (external, None), PortMode::Keep)
    }

    /// Allocates a port of `external` for `key.src`. The ports of the router's services, and those that are forwarded to
    /// other hosts, are used only if no other is left. The endpoint `taken` is never used.
    fn allocate_nat_port_except(
        &mut self,
        key: &FlowKey,
        (external, taken): (IpAddr, Option<Endpoint>),
        mode: PortMode,
    ) -> Result<Endpoint, DropReason> {
        let env = self.env;
        let choice = SourcePortChoice::new(env, key, external, mode);
        let (pinned, has_skipped) = (choice.forwarded_or_static_endpoint(), Cell::new(false));
        let is_unused =
            |port| taken != Some(Endpoint::new(external, port)) && choice.is_unused_port(port);
        let is_preferred = |port| {
            let is_reserved = choice.is_reserved_port(port);
            has_skipped.set(has_skipped.get() || is_reserved);
            !is_reserved && is_unused(port)
        };
        let mut nat = env.shared.nat.lock();
        if let Some(outside) = pinned.filter(|it| taken != Some(*it))
            && nat.try_map_flow_to_shared_port(key, outside)
        {
            return Ok(outside);
        }
        let mut mapping = nat.map_flow_where(
            key,
            external,
            env.now,
            choice.source_port_policy(),
            is_preferred,
        );
        if mapping.is_err() && has_skipped.get() {
            mapping = nat.map_flow_where(key, external, env.now, SourcePort::Replace, is_unused);
        }
        let wants_blocks = nat.has_queued_shortage();
        drop(nat);
        if wants_blocks {
            env.shared.nat_port_shortage.notify_one();
        }
        if mapping != Err(DropReason::NatExhausted) {
            return mapping;
        }
        let evicted = self.evict(key, session::Shortage::NatPorts(external));
        let evicted = evicted.ok_or(DropReason::NatExhausted)?;
        // Under one lock, so that no other shard takes the port in between.
        let (mut batch, outside) = (
            NatUpdateBatch::new(&env.shared, env.now),
            evicted.reverse.dst,
        );
        batch.release(&Translation::of(&evicted));
        match batch
            .lock_nat()
            .record_flow_mapping(key, outside, self.env.now)
        {
            nat::ReserveOutcome::Created | nat::ReserveOutcome::Shared => Ok(outside),
            nat::ReserveOutcome::Conflict { .. } | nat::ReserveOutcome::Unmanaged => {
                Err(DropReason::NatExhausted)
            }
        }
    }

    /// Releases the source NAT mapping of a session that could not be opened.
    pub(super) fn release_nat_port(&mut self, key: &FlowKey, outside: Endpoint) {
        self.release_translation(*key, reply_key(key, outside));
    }

    /// Translates and forwards an ICMP error about the session of `key`. The error neither refreshes nor ends the
    /// session (RFC 5508 REQ-4, RFC 5382 REQ-10).
    pub(super) fn forward_icmp_error(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        error: &IcmpError,
        key: &FlowKey,
    ) -> Result<Outcome, DropReason> {
        let Some(hit) = self.lookup_revalidated_session(key) else {
            return self.handle_unmatched_icmp_error(interface, packet);
        };
        self.check_arrival_interface(hit, interface)?;
        if self.is_owned_by_peer(hit) {
            return self.relay_to_owner_node(interface, packet);
        }
        self.forward_icmp_error_of_session(packet, error, hit)
    }

    /// Translates and forwards an ICMP error that travels in the direction `hit` of its session.
    pub(super) fn forward_icmp_error_of_session(
        &mut self,
        packet: &mut Packet<'_>,
        error: &IcmpError,
        hit: session::SessionMatch,
    ) -> Result<Outcome, DropReason> {
        self.apply_session_marking(packet, hit)?;
        let session = self.state.table.get(hit.slot);
        let session = session.ok_or(DropReason::UnsolicitedIcmp)?;
        if session.is_encrypted() {
            return self.encrypted_icmp_error(packet, hit, error.kind);
        }
        // A commit has enabled encryption, and revalidation has not ended this session yet.
        if session.svr_state().is_some() && self.is_encrypted_service(session.service()) {
            return Err(DropReason::EncryptionMismatch);
        }
        let key = session.key(hit.direction);
        let leaving = session.translated_key(hit.direction);
        let FlowKey { src, dst, protocol } = leaving;
        // An echo is carried to an SVR peer in UDP, and an error about that UDP packet does not apply to the echo.
        if protocol != key.protocol {
            return Err(DropReason::UnsolicitedIcmp);
        }
        let hop = session.hop(hit.direction);
        let translated = match hit.direction {
            Direction::Forward => session.translation().translated_source,
            Direction::Reverse => session.translation().destination_before_dnat,
        };
        // Routers on a translated side appear under the translated address (RFC 5508 REQ-5). Others keep their own.
        let hidden = translated.is_some() || session.goes_to_peer(hit.direction);
        let outer_src = if hidden || packet.ip.src == key.src.ip {
            src.ip
        } else {
            packet.ip.src
        };
        if session.relays(hit.direction) {
            let outer = (outer_src, dst.ip);
            rewrite::translate_icmp_error(packet.frame, &packet.ip, outer, (dst, src))?;
            return self.relay_to_other_leg(packet, hit);
        }
        if self.env.consume_ping_response(packet, &leaving, 0) {
            return Ok(Outcome::Consumed);
        }
        let mode = self.resolve_egress(packet, hop, dst.ip)?;
        if matches!(mode, EgressAction::AwaitingNeighbor) {
            return Ok(Outcome::Waiting);
        }
        let quoted = error.quoted.key;
        let outer = (outer_src, dst.ip);
        if (dst, src) != (quoted.src, quoted.dst) || outer != (packet.ip.src, packet.ip.dst) {
            rewrite::translate_icmp_error(packet.frame, &packet.ip, outer, (dst, src))?;
        }
        self.send(packet, mode)
    }
}

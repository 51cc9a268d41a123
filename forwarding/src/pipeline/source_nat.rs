//! Allocates the translation of a new session, and translates ICMP errors.
//!
//! Mappings are shared by all shards behind one lock, taken when a session begins or ends and never
//! for a packet of a known one.

use core::cell::Cell;
use std::net::IpAddr;

use session::Translation;
use types::{Direction, DropReason, Endpoint, FlowKey, MacAddr};
use wire::packet::IcmpError;
use wire::rewrite;

use super::classify::answers;
use super::decision::SessionPath;
use super::egress::EgressMode;
use super::{Outcome, Packet, Pipeline};
use crate::model::plan::Interface;
use crate::state::env::Env;
use crate::state::nat_batch::NatBatch;
use crate::state::outbox::Outbox;

/// Source ports that are tried on an address without port blocks, and the step between them.
const STATIC_TRIES: usize = 128;
const STATIC_STEP: u16 = 4_994;
const FIRST_UNPRIVILEGED: u16 = 1_024;

impl Env {
    /// The MAC address that answers for a NAT address which no interface has. The standby does not answer.
    pub(super) fn proxy_mac(&self, interface: &Interface, address: IpAddr) -> Option<MacAddr> {
        let is_ours = self.part(interface).forwards();
        (is_ours
            && self
                .topology
                .plan
                .policy
                .nat()
                .is_proxied(interface.plan.giid, address))
        .then(|| interface.forwarding_mac(address))
    }
}

impl<O: Outbox> Pipeline<'_, O> {
    /// Allocates the source and the aliases of a new session, and returns the key of its replies.
    pub(super) fn translate(
        &mut self,
        key: &FlowKey,
        path: SessionPath,
    ) -> Result<FlowKey, DropReason> {
        let steering = &self.env.shared.steering;
        let inside = FlowKey {
            dst: path.destination,
            ..*key
        };
        let is_redirected = inside != *key;
        let source = match path.external {
            Some(external) if steering.has_port_blocks(external) => {
                self.map_source(&inside, external)?
            }
            Some(external) => self.claim_source(key, &inside, external)?,
            // The two hosts have another session between these ports. Like Linux, give this one another source port.
            None if is_redirected && self.state.table.lookup(&inside.reversed()).is_some() => {
                self.claim_source(key, &inside, key.src.ip)?
            }
            None => key.src,
        };
        let reply = answers(&inside, source);
        if is_redirected {
            steering.aliases.insert(*key, inside);
            if source != key.src {
                steering.aliases.insert(reply, inside);
            }
        }
        Ok(reply)
    }

    /// Releases the translation of a session that was not opened.
    pub(super) fn untranslate(&self, forward: FlowKey, reverse: FlowKey) {
        NatBatch::new(&self.env.shared, self.env.now)
            .release(&Translation::between(forward, reverse));
    }

    /// A source on an address without port blocks: the original port, unless another session has the resulting key.
    fn claim_source(
        &self,
        key: &FlowKey,
        inside: &FlowKey,
        address: IpAddr,
    ) -> Result<Endpoint, DropReason> {
        let next =
            |port: &u16| (!key.protocol.is_portless()).then(|| port.wrapping_add(STATIC_STEP));
        let is_claimed = |source: &Endpoint| {
            let reply = answers(inside, *source);
            reply != *key
                && self.state.table.lookup(&reply).is_none()
                && self.env.shared.steering.aliases.claim(reply, *inside)
        };
        core::iter::successors(Some(key.src.port), next)
            .take(STATIC_TRIES)
            .filter(|port| *port >= FIRST_UNPRIVILEGED || *port == key.src.port)
            .map(|port| Endpoint::new(address, port))
            .find(is_claimed)
            .ok_or(DropReason::NatConflict)
    }

    /// Allocates a port of `external` for `key.src`. Forwarded ports are used only if no other is left.
    pub(super) fn map_source(
        &mut self,
        key: &FlowKey,
        external: IpAddr,
    ) -> Result<Endpoint, DropReason> {
        let env = self.env;
        let public = |port| Endpoint::new(external, port);
        let is_unused = |port| {
            env.shared
                .steering
                .aliases
                .get(&answers(key, public(port)))
                .is_none()
        };
        let has_skipped = Cell::new(false);
        let is_preferred = |port| {
            let is_reserved = env
                .topology
                .plan
                .policy
                .is_reserved(key.protocol, public(port));
            has_skipped.set(has_skipped.get() || is_reserved);
            !is_reserved && is_unused(port)
        };
        let mut nat = env.shared.nat.lock();
        let mut mapping = nat.map_flow_where(key, external, env.now, is_preferred);
        if mapping.is_err() && has_skipped.get() {
            mapping = nat.map_flow_where(key, external, env.now, is_unused);
        }
        let wants_blocks = nat.take_low_water();
        drop(nat);
        self.state.low_blocks.extend(wants_blocks);
        if mapping != Err(DropReason::NatExhausted) {
            return mapping;
        }
        let evicted = self
            .evict(key, session::Shortage::Ports(external))
            .ok_or(DropReason::NatExhausted)?;
        // Under one lock, so that no other shard takes the port in between.
        let (mut batch, outside) = (NatBatch::new(&env.shared, env.now), evicted.reverse.dst);
        batch.release(&Translation::of(&evicted));
        match batch.nat().reserve_flow(key, outside, self.env.now) {
            nat::Reserved::Fresh | nat::Reserved::Shared => Ok(outside),
            nat::Reserved::Conflict { .. } | nat::Reserved::Foreign => {
                Err(DropReason::NatExhausted)
            }
        }
    }

    /// Gives a mapping back whose session was not opened.
    pub(super) fn unmap_source(&mut self, key: &FlowKey, outside: Endpoint) {
        self.untranslate(*key, answers(key, outside));
    }

    /// An ICMP error on its way to the shard of the session it is about.
    pub(super) fn icmp_error(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        quoted: &FlowKey,
    ) -> Result<Outcome, DropReason> {
        // The error travels against the packet it quotes.
        let key = quoted.reversed();
        self.follow(interface, packet, &key)
    }

    /// An ICMP error about a packet of the session with key `key`; it neither keeps the session alive
    /// nor ends it (RFC 5508 REQ-4, RFC 5382 REQ-10).
    pub(super) fn pass_icmp_error(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        error: &IcmpError,
        key: &FlowKey,
    ) -> Result<Outcome, DropReason> {
        let Some(hit) = self.state.table.lookup(key) else {
            return self.unmatched_icmp_error(interface, packet);
        };
        self.check_side(hit, interface)?;
        if self.is_foreign(hit) {
            return self.cross(interface, packet);
        }
        let session = self
            .state
            .table
            .get(hit.slot)
            .ok_or(DropReason::UnsolicitedIcmp)?;
        if session.is_encrypted() {
            return self.encrypted_icmp_error(packet, hit, error.kind);
        }
        let FlowKey { src, dst, protocol } = session.outgoing(hit.direction);
        // An echo travels to a peer in UDP, and what is said of the one is not true of the other.
        if protocol != key.protocol {
            return Err(DropReason::UnsolicitedIcmp);
        }
        let hop = session.hop(hit.direction);
        let translated = match hit.direction {
            Direction::Forward => session.translation().source,
            Direction::Reverse => session.translation().destination,
        };
        // Routers on a translated side appear under the translated address (RFC 5508 REQ-5). Others keep their own.
        let hidden = translated.is_some() || session.goes_to_peer(hit.direction);
        let outer_src = if hidden || packet.ip.src == key.src.ip {
            src.ip
        } else {
            packet.ip.src
        };
        if self
            .env
            .take_ping_response(packet, &FlowKey { src, dst, protocol }, 0)
        {
            return Ok(Outcome::Consumed);
        }
        let way = self.way(packet, hop, dst.ip)?;
        if matches!(way, EgressMode::Waits) {
            return Ok(Outcome::Waiting);
        }
        let quoted = error.embedded.key;
        if (dst, src) != (quoted.src, quoted.dst)
            || (outer_src, dst.ip) != (packet.ip.src, packet.ip.dst)
        {
            rewrite::translate_icmp_error(
                packet.frame,
                &packet.ip,
                (outer_src, dst.ip),
                (dst, src),
            )?;
        }
        self.send(packet, way)
    }
}

//! Allocates the translation of a new session.
//!
//! Mappings are shared by all shards behind one lock, taken when a session begins or ends and never
//! for a packet of a known one.

use core::cell::Cell;
use core::ops::Range;
use std::net::IpAddr;

use nat::SourcePort;
use session::Translation;
use session::policy::PortMode;
use types::{Direction, DropReason, Endpoint, FlowKey, Protocol};

use super::Sessions;
use super::port_choice::SourcePortChoice;
use crate::decision::SessionPath;
use crate::model::flow::reply_key;
use crate::pipeline::output::Output;
use crate::state::env::BatchEnv;
use crate::state::nat_batch::NatUpdateBatch;
use crate::state::outbox::Outbox;

/// The source ports that redirected flows are translated to before a local service sees them. The range is below the
/// ephemeral ports of common hosts, which avoids collisions with requests sent directly to the service: those have no
/// session.
const REDIRECT_SOURCE_PORTS: Range<u16> = 1_024..32_768;
/// The number of source ports tried for a redirected flow, `REDIRECT_PORT_SEARCH_STRIDE` apart.
const REDIRECT_PORT_TRIES: u16 = 128;
const REDIRECT_PORT_SEARCH_STRIDE: u16 = 241;

/// The number of source ports tried, `SOURCE_PORT_SEARCH_STRIDE` apart, on a NAT address without port blocks.
const SOURCE_PORT_SEARCH_TRIES: usize = 128;
const SOURCE_PORT_SEARCH_STRIDE: u16 = 4_994;

const FIRST_UNPRIVILEGED_PORT: u16 = 1_024;

impl BatchEnv {
    /// Allocates a source port for the new flow `key`, which is redirected to the router's endpoint `target`, and adds
    /// its keys to the alias table that steers translated flows to their shard. Returns the flow key of the service's
    /// replies.
    ///
    /// The source port always changes. The replies then have an entry in the alias table, which tells them apart from
    /// the service's other replies without a lookup on another shard.
    pub(super) fn allocate_redirect_reply_key(
        &self,
        key: &FlowKey,
        target: Endpoint,
    ) -> Result<FlowKey, DropReason> {
        if !matches!(key.protocol, Protocol::TCP | Protocol::UDP) {
            return Err(DropReason::UnsupportedProtocol);
        }
        let aliases = &self.shared.steering.flow_key_aliases;
        let inside = FlowKey {
            dst: target,
            ..*key
        };
        let count = REDIRECT_SOURCE_PORTS.end - REDIRECT_SOURCE_PORTS.start;
        let offset = |attempt| {
            key.src
                .port
                .wrapping_add(attempt * REDIRECT_PORT_SEARCH_STRIDE)
                % count
        };
        let reply = (0..REDIRECT_PORT_TRIES)
            .map(|attempt| Endpoint::new(key.src.ip, REDIRECT_SOURCE_PORTS.start + offset(attempt)))
            .filter(|source| *source != key.src)
            .map(|source| reply_key(&inside, source))
            .find(|reply| aliases.insert_if_absent(*reply, inside))
            .ok_or(DropReason::NatConflict)?;
        aliases.insert(*key, inside);
        Ok(reply)
    }

    /// Releases the translation of a session that was not opened.
    pub(super) fn release_translation(&self, forward: FlowKey, reverse: FlowKey) {
        NatUpdateBatch::new(&self.shared, self.now)
            .release(&Translation::from_keys(forward, reverse));
    }

    /// Releases the source NAT mapping of a session that could not be opened.
    pub(in crate::pipeline) fn release_nat_port(&self, key: &FlowKey, outside: Endpoint) {
        self.release_translation(*key, reply_key(key, outside));
    }
}

impl Sessions {
    /// Allocates the NAT source endpoint and the steering aliases of a new session, and returns the flow key of its
    /// replies.
    pub(in crate::pipeline) fn allocate_translation(
        &mut self,
        output: &Output<'_, impl Outbox>,
        key: &FlowKey,
        path: SessionPath,
    ) -> Result<FlowKey, DropReason> {
        let steering = &output.env.shared.steering;
        let dst = path.destination;
        let inside = FlowKey { dst, ..*key };
        let is_redirected = inside != *key;
        let source = match path.source_nat_address {
            Some(external) if steering.has_nat_port_blocks(external) => {
                // A direct session between the same endpoints has no alias that would mark its port as used.
                let direct = is_redirected.then(|| self.table.lookup(&inside)).flatten();
                let direct = direct.and_then(|it| self.table.get(it.slot)?.source_nat_mapping());
                let taken = direct.map(|(_, outside)| outside);
                self.allocate_nat_port_except(output, &inside, (external, taken), path.port_mode)?
            }
            Some(external) => self.claim_port_without_port_blocks(
                output.env,
                (key, &inside),
                external,
                path.port_mode,
            )?,
            // The two hosts have another session between these ports. Like Linux, give this one another source port.
            None if self.needs_other_source_port(&inside, is_redirected) => self
                .claim_port_without_port_blocks(
                    output.env,
                    (key, &inside),
                    key.src.ip,
                    PortMode::Keep,
                )?,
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
        let table = &self.table;
        let other = table
            .lookup(&inside.reversed())
            .and_then(|it| table.get(it.slot));
        other.is_some_and(|it| is_redirected || it.key(Direction::Forward).src.ip == inside.src.ip)
    }

    /// Claims a source endpoint on an address without port blocks. Keeps the original or forwarded port unless another
    /// session has the resulting key.
    fn claim_port_without_port_blocks(
        &self,
        env: &BatchEnv,
        (key, inside): (&FlowKey, &FlowKey),
        address: IpAddr,
        mode: PortMode,
    ) -> Result<Endpoint, DropReason> {
        let choice = SourcePortChoice::new(env, inside, address, mode);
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
        let aliases = &env.shared.steering.flow_key_aliases;
        let is_claimed = |source: &Endpoint| {
            let reply = reply_key(inside, *source);
            reply != *key
                && self.table.lookup(&reply).is_none()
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
    pub(in crate::pipeline) fn allocate_nat_port(
        &mut self,
        output: &Output<'_, impl Outbox>,
        key: &FlowKey,
        external: IpAddr,
    ) -> Result<Endpoint, DropReason> {
        self.allocate_nat_port_except(output, key, (external, None), PortMode::Keep)
    }

    /// Allocates a port of `external` for `key.src`. The ports of the router's services, and those that are forwarded to
    /// other hosts, are used only if no other is left. The endpoint `taken` is never used.
    fn allocate_nat_port_except(
        &mut self,
        output: &Output<'_, impl Outbox>,
        key: &FlowKey,
        (external, taken): (IpAddr, Option<Endpoint>),
        mode: PortMode,
    ) -> Result<Endpoint, DropReason> {
        let env = output.env;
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
        let evicted = self.evict(output, key, session::Shortage::NatPorts(external));
        let evicted = evicted.ok_or(DropReason::NatExhausted)?;
        // Under one lock, so that no other shard takes the port in between.
        let (mut batch, outside) = (
            NatUpdateBatch::new(&env.shared, env.now),
            evicted.reverse.dst,
        );
        batch.release(&Translation::of(&evicted));
        match batch.lock_nat().record_flow_mapping(key, outside, env.now) {
            nat::ReserveOutcome::Created | nat::ReserveOutcome::Shared => Ok(outside),
            nat::ReserveOutcome::Conflict { .. } | nat::ReserveOutcome::Unmanaged => {
                Err(DropReason::NatExhausted)
            }
        }
    }
}

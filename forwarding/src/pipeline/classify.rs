//! The first packet of a session: may it be, where does it leave, what is it translated to?
//!
//! tenant → service → access policy → service-route → FIB → way back → source NAT → table. A refusal
//! by policy is silent, as firewalls are; a missing route is told by ICMP. While there is more to do than a session
//! processor keeps up with, whatever policy allows waits for its turn.

use std::net::IpAddr;

use session::Segment;
use session::policy::{Ingress, Route, TransportEnforcement, Verdict};
use session::table::{Hit, Hops, NewSession, Slot};
use types::{
    Coverage, Direction, DropReason, End, Endpoint, FlowKey, GroupId, Hop, Name, Peering, Protocol,
};
use wire::Payload;
use wire::build;
use wire::icmp::Cause;

use super::ingress::check_martian;
use super::{Packet, Pipeline};
use crate::lives::{Setup, Transport};
use crate::outbox::{Outbox, OwnedParcel, Stage};
use crate::plan::Interface;

/// How a session's packets arrive and leave.
pub(super) struct Wiring {
    pub(super) forward: FlowKey,
    pub(super) reverse: FlowKey,
    pub(super) hops: Hops,
    pub(super) peering: Option<Box<Peering>>,
}

impl<O: Outbox> Pipeline<'_, O> {
    /// Opens the session that this packet begins; `None` when it has to wait for that.
    pub(super) fn open(
        &mut self,
        interface: &Interface,
        packet: &Packet<'_>,
        key: &FlowKey,
        segment: Option<Segment>,
    ) -> Result<Option<Hit>, DropReason> {
        let env = self.env;
        check_opener(packet)?;
        check_martian(&packet.ip)?;
        if env.topology.own(key.src.ip).is_some() {
            return Err(DropReason::MartianSource);
        }
        let verdict = env
            .topology
            .plan
            .policy
            .classify(&ingress(interface), key)?;
        // The peer may know the connection, and judges it if it does not.
        let asks_peer = matches!(verdict.route, Route::Peers(_)) && env.peers.recovers();
        if !asks_peer {
            self.check_mid_flow(interface, (packet, key), segment, &verdict)?;
        }
        if self.state.is_crowded && packet.stage != Stage::Hairpin {
            self.let_wait(packet, key, verdict.tenant)?;
            return Ok(None);
        }
        let wiring = if let Route::Peers(preference) = verdict.route {
            self.wire_to_peer(interface, key, preference)?
        } else {
            let hops = self.hops(interface, packet, key, &verdict)?;
            let source = match self.external(&verdict, hops.forward)? {
                Some(external) => self.map_source(key, external)?,
                None => key.src,
            };
            Wiring {
                forward: *key,
                reverse: answers(key, source),
                hops,
                peering: None,
            }
        };
        let slot = self.establish(wiring, &verdict, segment)?;
        Ok(Some(Hit {
            slot,
            direction: Direction::Forward,
        }))
    }

    /// Puts a session into the table. If that refuses, the mapping of its source is given back.
    pub(super) fn establish(
        &mut self,
        wiring: Wiring,
        verdict: &Verdict<'_>,
        segment: Option<Segment>,
    ) -> Result<Slot, DropReason> {
        let mapping = match wiring.peering.as_deref() {
            None => Some(wiring.forward),
            Some(peering) => (peering.end == End::Responder).then_some(peering.context),
        };
        let source = wiring.reverse.dst;
        let context = wiring.peering.as_deref().map(|it| it.context);
        let protocol = context.unwrap_or(wiring.forward).protocol;
        let new = NewSession {
            id: self.state.ids.make(self.group_of(wiring.hops.forward)),
            forward: wiring.forward,
            reverse: wiring.reverse,
            ingress: wiring.hops.reverse.interface,
            forward_hop: wiring.hops.forward,
            reverse_hop: wiring.hops.reverse,
            service: verdict.service.clone(),
            tenant: verdict.tenant.cloned(),
            segment,
            timeouts: verdict.timeouts,
            opened_unix_ms: self.env.unix_ms,
            peering: wiring.peering,
        };
        let opened = self.state.table.open(new, self.env.now);
        match (opened, mapping) {
            (Ok(_), _) => {
                self.env.counters.opened.add(1);
                self.note_setup(protocol, true);
            }
            (Err(_), Some(inside)) => self.unmap_source(&inside, source),
            (Err(_), None) => {}
        }
        opened
    }

    /// A first packet has been judged; the worker times that when its turn is over.
    pub(super) fn note_setup(&mut self, protocol: Protocol, is_opened: bool) {
        self.state.setups.push(Setup {
            transport: Transport::of(protocol),
            is_opened,
            since: self.env.now,
        });
    }

    /// Sets a first packet aside until its tenant's turn.
    pub(super) fn let_wait(
        &mut self,
        packet: &Packet<'_>,
        key: &FlowKey,
        tenant: Option<&Name>,
    ) -> Result<(), DropReason> {
        if !self.state.first_packets.has_room(tenant) {
            return Err(DropReason::QueueFull);
        }
        let parcel = self.set_aside(packet, key);
        self.state.first_packets.push(tenant, parcel);
        Ok(())
    }

    /// A copy of a packet that goes on later, in this shard.
    pub(super) fn set_aside(&self, packet: &Packet<'_>, key: &FlowKey) -> OwnedParcel {
        OwnedParcel {
            ingress: packet.ingress,
            frame: self.env.shared.pool.copy(packet.frame),
            offload: packet.offload,
            stage: Stage::Home(*key),
            queued_at: self.env.now,
        }
    }

    /// TCP that does not begin with SYN belongs to a connection whose session is lost.
    pub(super) fn check_mid_flow(
        &mut self,
        interface: &Interface,
        (packet, key): (&Packet<'_>, &FlowKey),
        segment: Option<Segment>,
        verdict: &Verdict<'_>,
    ) -> Result<(), DropReason> {
        if matches!(segment, None | Some(Segment::Syn)) {
            return Ok(());
        }
        // Whoever has given the role away does not know what began at the next active node.
        let way_out = self.forward_hop(verdict, key);
        let group = way_out.map_or(interface.plan.group, |hop| self.group_of(hop));
        let coverage = if self.env.parts[group].has_role() && !self.awaits_peers() {
            self.env.shared.coverage(group)
        } else {
            Coverage::CatchingUp
        };
        if coverage != Coverage::CatchingUp && self.state.orphans.is_new(key) {
            self.env.counters.orphans.add(1);
        }
        match (verdict.enforcement, coverage) {
            // A session opened now would be another one, with another port; a reset would end it for good.
            (TransportEnforcement::Allow | TransportEnforcement::Reset, Coverage::CatchingUp)
            | (TransportEnforcement::Reset, Coverage::Severed) => Err(DropReason::SessionAwaited),
            // Cut off from everybody, what policy allows is better than nothing.
            (TransportEnforcement::Allow, Coverage::Complete | Coverage::Severed) => Ok(()),
            (
                TransportEnforcement::Block,
                Coverage::Complete | Coverage::CatchingUp | Coverage::Severed,
            ) => Err(DropReason::MidFlowTcp),
            (TransportEnforcement::Reset, Coverage::Complete) => {
                if build::tcp_reset(&mut self.state.scratch, &packet.ip) {
                    self.send_own(interface);
                }
                Err(DropReason::MidFlowTcp)
            }
        }
    }

    /// How the session of `key`, whose packets come in by `interface`, would leave if it began now, and the address that
    /// would hide its source from the outside; `None` if it may be, and a route is missing there or back.
    pub(super) fn decide(
        &self,
        interface: &Interface,
        key: &FlowKey,
    ) -> Result<Option<(Hops, Option<IpAddr>)>, DropReason> {
        let verdict = self
            .env
            .topology
            .plan
            .policy
            .classify(&ingress(interface), key)?;
        let forward = self.forward_hop(&verdict, key);
        let hops = forward.and_then(|forward| self.both_ways(interface, key, forward).ok());
        let whole = |hops: Hops| Ok((hops, self.external(&verdict, hops.forward)?));
        hops.map(whole).transpose()
    }

    /// The group that a session of `key` would be of; `None` if there would be no session.
    pub(super) fn group_for(&self, interface: &Interface, key: &FlowKey) -> Option<GroupId> {
        let verdict = self
            .env
            .topology
            .plan
            .policy
            .classify(&ingress(interface), key);
        let forward = self.forward_hop(&verdict.ok()?, key)?;
        Some(self.group_of(forward))
    }

    /// The group of sessions that leave by `forward`.
    fn group_of(&self, forward: Hop) -> GroupId {
        let egress = self.env.topology.by_giid(forward.interface);
        egress.map_or(GroupId::First, |egress| egress.plan.group)
    }

    /// Where both directions leave; the sender is told if there is no route.
    fn hops(
        &mut self,
        interface: &Interface,
        packet: &Packet<'_>,
        key: &FlowKey,
        verdict: &Verdict<'_>,
    ) -> Result<Hops, DropReason> {
        let Some(forward) = self.forward_hop(verdict, key) else {
            self.tell_sender(packet, Cause::NoRoute);
            return Err(DropReason::NoRoute);
        };
        self.both_ways(interface, key, forward)
    }

    fn both_ways(
        &self,
        interface: &Interface,
        key: &FlowKey,
        forward: Hop,
    ) -> Result<Hops, DropReason> {
        if self.env.topology.is_broadcast(forward.neighbor) {
            return Err(DropReason::Multicast);
        }
        // What would leave where it came from has lost its way: its sender has the shorter one.
        if forward.interface == interface.plan.giid {
            return Err(DropReason::NoRoute);
        }
        let reverse = self.reverse_hop(interface, key)?;
        Ok(Hops { forward, reverse })
    }

    /// The address behind which the source hides on its way out, if it does.
    pub(super) fn external(
        &self,
        verdict: &Verdict<'_>,
        hop: Hop,
    ) -> Result<Option<IpAddr>, DropReason> {
        let egress = self.env.topology.by_giid(hop.interface);
        let egress = egress.ok_or(DropReason::NoRoute)?;
        if !(verdict.source_nat && egress.plan.source_nat) {
            return Ok(None);
        }
        let address = egress.source_for(hop.neighbor);
        address
            .map(|address| Some(address.ip))
            .ok_or(DropReason::NatExhausted)
    }

    /// The service-route's first next hop on an interface of ours, else what the FIB says.
    pub(super) fn forward_hop(&self, verdict: &Verdict<'_>, key: &FlowKey) -> Option<Hop> {
        let topology = &self.env.topology;
        match verdict.route {
            Route::Hops(hops) => hops
                .iter()
                .find(|hop| topology.by_giid(hop.interface).is_some())
                .map(|hop| Hop {
                    interface: hop.interface,
                    neighbor: hop.neighbor(key.dst.ip),
                }),
            Route::Learned => {
                let is_ours = |interface| topology.by_giid(interface).is_some();
                self.env.route(key.dst.ip, key, is_ours)
            }
            Route::Peers(_) => None,
        }
    }

    /// The way back must leave where the packet came in: else its source is forged, or our routes are
    /// asymmetric in a way that no session survives.
    pub(super) fn reverse_hop(
        &self,
        interface: &Interface,
        key: &FlowKey,
    ) -> Result<Hop, DropReason> {
        let is_ingress = |giid| giid == interface.plan.giid;
        let hop = self.env.route(key.src.ip, key, is_ingress);
        hop.ok_or(DropReason::MartianSource)
    }
}

/// The key with which answers to `key` arrive, if its source leaves as `source`.
pub(super) const fn answers(key: &FlowKey, source: Endpoint) -> FlowKey {
    FlowKey {
        src: key.dst,
        dst: source,
        protocol: key.protocol,
    }
}

/// An interface as policy knows it.
pub(super) const fn ingress(interface: &Interface) -> Ingress<'_> {
    Ingress {
        interface: interface.plan.giid,
        tenant: interface.plan.tenant.as_ref(),
    }
}

/// What can open a session: not a fragment that says nothing of ports, nor an answer to a ping that
/// nobody sent.
fn check_opener(packet: &Packet<'_>) -> Result<(), DropReason> {
    match packet.ip.payload {
        Payload::Tcp { .. } | Payload::Udp { .. } | Payload::Echo { request: true, .. } => Ok(()),
        Payload::LaterFragment => Err(DropReason::FragmentWithoutFirst),
        Payload::Echo { request: false, .. }
        | Payload::IcmpError(_)
        | Payload::Ndp(_)
        | Payload::OtherIcmp => Err(DropReason::UnsolicitedIcmp),
        Payload::Vrrp | Payload::Other => Err(DropReason::UnsupportedProtocol),
    }
}

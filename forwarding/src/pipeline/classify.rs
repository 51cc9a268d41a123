//! Classifies the first packet of a flow and opens its session.
//!
//! `decision.rs` decides the flow. A policy denial is silent unless a rule rejects; a missing route
//! causes an ICMP error. Under overload, permitted first packets are queued.

use session::Segment;
use session::policy::{Route, TransportEnforcement, Verdict};
use session::table::{Hit, Hops, NewSession, Slot};
use types::{
    Coverage, Direction, DropReason, End, Endpoint, FlowKey, GroupId, Name, Peering, Protocol,
};
use wire::Payload;
use wire::build;
use wire::icmp::Cause;

use super::decision::{SessionDecision, SessionPath, ingress};
use super::ingress::check_martian;
use super::{Packet, Pipeline};
use crate::model::plan::Interface;
use crate::state::outbox::{Outbox, QueuedFrame, Stage};
use crate::state::steering::Arrival;
use crate::stats::sessions::{Setup, Transport};

/// How a session's packets arrive and leave.
pub(super) struct Wiring {
    pub(super) ingress: types::Giid,
    pub(super) forward: FlowKey,
    pub(super) reverse: FlowKey,
    pub(super) hops: Hops,
    pub(super) peering: Option<Box<Peering>>,
}

impl<O: Outbox> Pipeline<'_, O> {
    /// Opens the session that this packet begins; `None` if the packet was queued, here or for another shard.
    pub(super) fn open(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
        segment: Option<Segment>,
    ) -> Result<Option<Hit>, DropReason> {
        let env = self.env;
        check_martian(&packet.ip)?;
        if env.topology.own(key.src.ip).is_some() {
            return Err(DropReason::MartianSource);
        }
        let decision = env.decider().decide(interface, key);
        if let Ok(SessionDecision { path: Ok(path), .. }) = &decision
            && self.hand_to_owner(packet, key, path.destination)?
        {
            return Ok(None);
        }
        let is_one_armed = decision.as_ref().is_ok_and(SessionDecision::is_one_armed);
        let must_wait = self.state.is_crowded && packet.stage != Stage::Hairpin;
        // The first fragment may be queued. A later one follows it, and is checked when it leaves the queue.
        if !(must_wait && decision.is_ok() && packet.ip.is_later_fragment()) {
            check_opener(packet, is_one_armed)?;
        }
        let SessionDecision {
            verdict,
            group,
            path,
            ..
        } = decision.map_err(|it| env.refuse(&ingress(interface), key, it))?;
        // The peer may know the connection, and judges it if it does not.
        let asks_peer = matches!(verdict.route, Route::Peers(_)) && env.peers.recovers();
        if !asks_peer && !is_one_armed {
            self.check_mid_flow(interface, (packet, key), segment, (&verdict, group))?;
        }
        if must_wait {
            self.let_wait(packet, key, verdict.tenant)?;
            return Ok(None);
        }
        env.check_rate(interface.plan.giid, key, &verdict)?;
        let wiring = if let Route::Peers(preference) = verdict.route {
            if key.protocol.is_portless() {
                return Err(DropReason::UnsupportedProtocol);
            }
            self.check_limits(key)?;
            self.wire_to_peer(interface, key, preference, self.encrypts(verdict.service))?
        } else {
            if matches!(path, Err(DropReason::NoRoute)) {
                self.send_icmp_error(packet, Cause::NoRoute);
            }
            self.wire_locally(interface, key, path?)?
        };
        let slot = self.establish(wiring, &verdict, segment)?;
        Ok(Some(Hit {
            slot,
            direction: Direction::Forward,
        }))
    }

    /// With destination NAT, only the decision tells which shard owns a new flow. Returns whether that is another one.
    fn hand_to_owner(
        &mut self,
        packet: &mut Packet<'_>,
        key: &FlowKey,
        dst: Endpoint,
    ) -> Result<bool, DropReason> {
        if dst == key.dst {
            return Ok(false);
        }
        let owner = self
            .env
            .shared
            .steering
            .shard(&FlowKey { dst, ..*key }, Arrival::Inside);
        Ok(self.give(owner, packet, Stage::Home(*key))?.is_some())
    }

    /// Allocates the translation of a session that involves no peer.
    fn wire_locally(
        &mut self,
        interface: &Interface,
        key: &FlowKey,
        path: SessionPath,
    ) -> Result<Wiring, DropReason> {
        self.check_limits(key)?;
        Ok(Wiring {
            ingress: interface.plan.giid,
            forward: *key,
            reverse: self.translate(key, path)?,
            hops: path.hops,
            peering: None,
        })
    }

    /// Puts a session into the table. If that refuses, the mapping of its source is given back.
    pub(super) fn establish(
        &mut self,
        wiring: Wiring,
        verdict: &Verdict<'_>,
        segment: Option<Segment>,
    ) -> Result<Slot, DropReason> {
        let original = match wiring.peering.as_deref() {
            None => Some(wiring.forward),
            Some(peering) => (peering.end == End::Responder).then_some(peering.context),
        };
        let context = wiring.peering.as_deref().map(|it| it.context);
        let protocol = context.unwrap_or(wiring.forward).protocol;
        let new = NewSession {
            id: self
                .state
                .ids
                .make(self.env.decider().group_of(wiring.hops.forward)),
            forward: wiring.forward,
            reverse: wiring.reverse,
            ingress: wiring.ingress,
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
        match (opened, original) {
            (Ok(slot), _) => {
                self.env.log_start(self.state.table.get(slot), verdict);
                self.env.counters.opened.add(1);
                self.note_setup(protocol, true);
            }
            (Err(_), Some(key)) => self.untranslate(key, wiring.reverse),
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
        let is_heavy = self.state.table.is_heavy(key.src.ip);
        if !self.state.first_packets.has_room(tenant, is_heavy) {
            return Err(DropReason::QueueFull);
        }
        let input = self.set_aside(packet, key);
        self.state.first_packets.push(tenant, is_heavy, input);
        Ok(())
    }

    /// A copy of a packet that goes on later, in this shard.
    pub(super) fn set_aside(&self, packet: &Packet<'_>, key: &FlowKey) -> QueuedFrame {
        QueuedFrame {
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
        (verdict, group): (&Verdict<'_>, Option<GroupId>),
    ) -> Result<(), DropReason> {
        if matches!(segment, None | Some(Segment::Syn)) {
            return Ok(());
        }
        if self.state.aborted.contains(key) {
            return self.reset_sender(interface, packet);
        }
        // A node that has released the role does not know the sessions of the next active node.
        let group = group.unwrap_or(interface.plan.group);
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
                self.reset_sender(interface, packet)
            }
        }
    }

    fn reset_sender(
        &mut self,
        interface: &Interface,
        packet: &Packet<'_>,
    ) -> Result<(), DropReason> {
        if build::tcp_reset(&mut self.state.scratch, &packet.ip) {
            self.send_own(interface);
        }
        Err(DropReason::MidFlowTcp)
    }

    /// Routes an ICMP error about a flow that bypassed the router, between two hosts behind one interface.
    pub(super) fn pass_one_armed(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<super::Outcome, DropReason> {
        let (env, ip) = (self.env, packet.ip);
        let key = FlowKey {
            src: Endpoint::new(ip.src, 0),
            dst: Endpoint::new(ip.dst, 0),
            protocol: ip.protocol,
        };
        let is_transit = [ip.src, ip.dst]
            .iter()
            .all(|it| env.topology.own(*it).is_none())
            && check_martian(&ip).is_ok();
        let decision = env
            .decider()
            .decide(interface, &key)
            .ok()
            .filter(|it| is_transit && it.is_one_armed());
        let path = decision.ok_or(DropReason::UnsolicitedIcmp)?.path?;
        let way = self.way(packet, path.hops.forward, ip.dst)?;
        self.send(packet, way)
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

/// What can open a session: not a fragment that says nothing of ports, nor an answer to a ping that
/// nobody sent.
fn check_opener(packet: &Packet<'_>, is_one_armed: bool) -> Result<(), DropReason> {
    match packet.ip.payload {
        Payload::Tcp { .. }
        | Payload::Udp { .. }
        | Payload::Echo { request: true, .. }
        | Payload::Other => Ok(()),
        // The request went to the host directly.
        Payload::Echo { .. } if is_one_armed => Ok(()),
        Payload::LaterFragment => Err(DropReason::FragmentWithoutFirst),
        Payload::Echo { request: false, .. }
        | Payload::IcmpError(_)
        | Payload::Ndp(_)
        | Payload::OtherIcmp => Err(DropReason::UnsolicitedIcmp),
        Payload::Vrrp => Err(DropReason::UnsupportedProtocol),
    }
}

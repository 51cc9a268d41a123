//! The per-packet pipeline, with one stage per file.
//!
//! ```text
//!  frame ─► parse ─► ingress ─► arp_nd
//!                       ├─► punt (routing protocols, DHCP, router solicitations)
//!                       ├─► multicast (IGMP, MLD, routable groups)
//!                       ├─► steer, migrate (find the owning shard)
//!                       ├─► session_lookup ── hit ─────────────────────┐ (revalidate, cross_node)
//!                       │        │ miss                                │
//!                       ├─► svr (packets from peers) ──────────────────┤
//!                       ├─► local (addresses of this node)             │
//!                       │        │ transit                             │
//!                       └─► classify ─► source_nat ─► session opened ──┤ (queued under load)
//!                                                                      ▼
//!                                       icmp_errors ◄── TTL, MTU ── egress ─► offload
//! ```
//!
//! Each stage returns an outcome or a drop reason. The shard counts the drop reasons in one place.

mod admission;
mod arp_nd;
mod classify;
mod cross_node;
mod decision;
mod egress;
mod fate;
mod firewall;
mod flooded;
mod flow_log;
mod icmp_errors;
mod ingress;
mod inject;
mod local;
mod migrate;
mod mss;
mod multicast;
mod offload;
mod ping;
mod punt;
mod return_path;
mod revalidate;
mod service_path;
mod session_lookup;
mod source_nat;
mod steer;
mod svr;
mod trace;

use types::DropReason;
use wire::packet::{Frame, parse};
use wire::{IpPacket, Payload, rewrite};

use crate::io::port::Offload;
use crate::model::plan::{Interface, PortIndex};
use crate::state::env::Env;
use crate::state::local::State;
use crate::state::outbox::{InputFrame, Outbox, Stage};

pub(crate) use decision::{Decider, Delivery, ingress as policy_ingress};
pub(crate) use fate::Revalidated;
pub use punt::flow_of;

/// What became of a packet that was not dropped.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Outcome {
    /// It was sent on, or answered.
    Sent,
    /// It was for this node and has done its work.
    Consumed,
    /// It waits for a neighbour's MAC address, for the first fragment of its datagram, or for its session.
    Waiting,
    /// Another shard has it.
    HandedOver,
    /// The other node has it.
    Crossed,
}

/// A packet between two stages.
pub(crate) struct Packet<'f> {
    /// The frame it was parsed from.
    pub(crate) frame: &'f mut [u8],
    /// What it says.
    pub(crate) ip: IpPacket,
    /// Where it came in.
    pub(crate) ingress: PortIndex,
    /// What the kernel left undone.
    pub(crate) offload: Offload,
    /// How far it had come.
    pub(crate) stage: Stage,
}

/// What stages share: the world as of this batch, the shard's own state, the way out.
pub(crate) struct Pipeline<'a, O> {
    /// Read only.
    pub(crate) env: &'a Env,
    /// The shard's.
    pub(crate) state: &'a mut State,
    /// Effects.
    pub(crate) out: &'a mut O,
}

impl<O: Outbox> Pipeline<'_, O> {
    /// All stages.
    pub(crate) fn run(&mut self, input: InputFrame<'_>) -> Result<Outcome, DropReason> {
        let env = self.env;
        let InputFrame {
            ingress,
            frame,
            offload,
            stage,
        } = input;
        let interface = env
            .topology
            .interface(ingress)
            .ok_or(DropReason::NotForUs)?;
        let parsed = parse(frame);
        // The heartbeat thread answers these.
        if parsed.is_err() && wire::liveness::parse(frame).is_some() {
            return Ok(Outcome::Consumed);
        }
        let ip = match parsed? {
            Frame::Arp(_) if stage == Stage::Verbatim => {
                return Ok(self.send_verbatim(interface, frame));
            }
            Frame::Arp(_) if matches!(stage, Stage::Spoken | Stage::Routed) => {
                return Ok(Outcome::Consumed);
            }
            // The heartbeat thread's business. An answer would call the switches to a node that may be about to give way.
            Frame::Arp(_)
            | Frame::Ip(IpPacket {
                payload: Payload::Ndp(_),
                ..
            }) if wire::probe::parse(frame).is_some() => return Ok(Outcome::Consumed),
            Frame::Arp(packet) => return Ok(self.arp(interface, packet)),
            Frame::Ip(ip) => ip,
        };
        let mut packet = Packet {
            frame,
            ip,
            ingress,
            offload,
            stage,
        };
        match stage {
            Stage::Spoken => self.send_from_frr(interface, &mut packet),
            Stage::Verbatim => Ok(self.send_verbatim(interface, packet.frame)),
            Stage::Routed => self.send_routed(&mut packet),
            Stage::Arrived => self.arrived(interface, &mut packet),
            Stage::Fragment => self.fragment(interface, &mut packet),
            Stage::Flow(key) => self.follow(interface, &mut packet, &key),
            // Should it have to wait, it may belong elsewhere when it goes on.
            Stage::Fetching(key) => {
                packet.stage = Stage::Flow(key);
                self.let_go(interface, &mut packet, &key)
            }
            Stage::Home(key) => {
                packet.stage = Stage::Flow(key);
                self.flow(interface, &mut packet, &key)
            }
            Stage::Hairpin | Stage::Crossed => self.unicast(interface, &mut packet),
        }
    }

    /// A packet as it comes from the link.
    fn arrived(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        if self.punt_on_arrival(interface, packet)? {
            return Ok(Outcome::Consumed);
        }
        let is_group = packet.ip.dst_mac.is_group();
        if is_group && let Some(outcome) = self.multicast(interface, packet)? {
            return Ok(outcome);
        }
        match self.check_ingress(interface, &packet.ip) {
            Err(DropReason::Standby) => return self.flooded(interface, packet),
            checked => checked?,
        }
        if let Payload::Ndp(message) = packet.ip.payload {
            return Ok(self.ndp(interface, &packet.ip, message));
        }
        if matches!(packet.ip.payload, Payload::Vrrp)
            && (is_group || self.env.topology.own(packet.ip.dst).is_some())
        {
            return Ok(Outcome::Consumed);
        }
        self.unicast(interface, packet)
    }

    /// A packet to one receiver: what standby answers is its own, everything else goes to its shard.
    fn unicast(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        if self.env.take_probe_reply(packet) || self.env.take_local_ping_response(packet) {
            return Ok(Outcome::Consumed);
        }
        if !self.env.parts.forwards() {
            return self.standby(interface, packet);
        }
        if packet.ip.fragment.is_some() {
            return self.fragment(interface, packet);
        }
        if let Payload::IcmpError(error) = packet.ip.payload {
            return self.icmp_error(interface, packet, &error.embedded.key);
        }
        match packet.ip.flow_key() {
            Some(key) => self.follow(interface, packet, &key),
            None => self.without_session(interface, packet),
        }
    }

    /// Sends the frame of our own that stands in the scratch buffer.
    fn send_own(&mut self, interface: &Interface) {
        let frame = &mut self.state.scratch;
        if !self.env.part(interface).has_role() {
            rewrite::set_source_mac(frame, interface.mac);
        }
        self.out.transmit(interface.port, frame, Offload::None);
    }

    /// Nothing is forwarded on standby; the node's own addresses still answer.
    fn standby(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        match self.env.topology.own(packet.ip.dst) {
            Some(own) if self.answers(own) => self.local(interface, packet, own),
            Some(_) | None => Err(DropReason::Standby),
        }
    }

    /// What no session carries: for us, or nowhere.
    fn without_session(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        match self.env.topology.own(packet.ip.dst) {
            Some(own) => self.local(interface, packet, own),
            None => Err(match packet.ip.payload {
                Payload::OtherIcmp | Payload::Ndp(_) => DropReason::UnsolicitedIcmp,
                Payload::Vrrp
                | Payload::Other
                | Payload::Tcp { .. }
                | Payload::Udp { .. }
                | Payload::Echo { .. }
                | Payload::IcmpError(_)
                | Payload::LaterFragment => DropReason::UnsupportedProtocol,
            }),
        }
    }
}

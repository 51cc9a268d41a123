//! The last stage: checks TTL and MTU, resolves the next hop, rewrites the packet and sends it.
//!
//! Everything that can end in an ICMP error or a wait comes before the first byte is changed.

use std::net::IpAddr;

use session::Segment;
use session::table::Hit;
use types::{DropReason, Hop, MacAddr};
use wire::icmp::Cause;
use wire::{Payload, build, rewrite};

use super::{Outcome, Packet, Pipeline};
use crate::io::gso::seed_checksum;
use crate::io::port::Offload;
use crate::model::plan::PortIndex;
use crate::neighbors::table::NeighborKey;
use crate::state::outbox::{Outbox, Stage};
use crate::state::unresolved::{First, Held};

/// How the egress stage forwards a packet.
#[derive(Clone, Copy)]
pub(super) enum EgressMode {
    /// To a neighbour.
    Out {
        /// By this interface.
        egress: PortIndex,
        /// To this station.
        dst: MacAddr,
        /// As this one.
        src: MacAddr,
        /// In one piece or several.
        size: Size,
    },
    /// To an address of ours behind which is another inside.
    Hairpin {
        /// Where it would have left.
        egress: PortIndex,
    },
    /// It waits for its neighbour; a copy is held.
    Waits,
}

impl EgressMode {
    const fn egress(self) -> Option<PortIndex> {
        match self {
            Self::Out { egress, .. } => Some(egress),
            Self::Hairpin { .. } | Self::Waits => None,
        }
    }
}

/// Whether a packet fits through its egress interface.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Size {
    /// As it is, or as the segments it is going to be cut into.
    Fits,
    /// In fragments.
    Fragments,
    /// Not at all: the sender forbids fragments.
    TooBig,
}

impl<O: Outbox> Pipeline<'_, O> {
    /// A packet of a session.
    pub(super) fn forward(
        &mut self,
        packet: &mut Packet<'_>,
        hit: Hit,
        segment: Option<Segment>,
    ) -> Result<Outcome, DropReason> {
        let session = self.state.table.get(hit.slot).ok_or(DropReason::NoRoute)?;
        let arrived = session.key(hit.direction);
        let leaving = session.outgoing(hit.direction);
        let hop = session.hop(hit.direction);
        let is_peered = session.peered().is_some();
        if session.is_encrypted() {
            return self.send_encrypted(packet, hit, segment);
        }
        // A commit has enabled encryption, and revalidation has not ended this session yet.
        if is_peered && self.encrypts(session.service()) {
            return Err(DropReason::EncryptionMismatch);
        }
        let is_ping = super::ping::is_ping_reply(&leaving);
        if is_ping && self.env.take_ping_response(packet, &leaving, 0) {
            return Ok(Outcome::Consumed);
        }
        if is_peered && self.sends_only_the_copy(packet, hit, hop)? {
            return Ok(self.has_gone(packet, hit, segment, None));
        }
        let way = self.way(packet, hop, leaving.dst.ip)?;
        if matches!(way, EgressMode::Waits) {
            return Ok(Outcome::Waiting);
        }
        super::mss::enforce(&self.env.topology, packet, hop.interface);
        if is_peered && self.sends_rebuilt(packet, hit, way)? {
            return Ok(self.has_gone(packet, hit, segment, way.egress()));
        }
        if packet.offload == Offload::ChecksumMissing {
            rewrite::complete_l4_checksum(packet.frame, &packet.ip)?;
        }
        if arrived != leaving {
            rewrite::translate(packet.frame, &packet.ip, leaving.src, leaving.dst)?;
            offset_fragments(packet, way, arrived.src.ip, leaving.src.ip)?;
        }
        if let Offload::Segments(segments) = packet.offload {
            seed_checksum(
                packet.frame,
                &packet.ip,
                (leaving.src.ip, leaving.dst.ip),
                segments,
            )?;
        }
        let bytes = packet.ip.ip_len();
        let _progress = self.state.table.touch(hit, segment, bytes, self.env.now);
        // The fast path would deliver later replies of a service-ping to the host.
        if matches!(way, EgressMode::Out { .. }) && !is_ping {
            self.offload_flow(packet, hit);
        }
        self.send(packet, way)
    }

    /// Where a packet with destination `dst` (as it leaves) goes, by `hop`.
    pub(super) fn way(
        &mut self,
        packet: &Packet<'_>,
        hop: Hop,
        dst: IpAddr,
    ) -> Result<EgressMode, DropReason> {
        let env = self.env;
        let egress = env
            .topology
            .by_giid(hop.interface)
            .ok_or(DropReason::NoRoute)?;
        if packet.ip.ttl <= 1 {
            self.send_icmp_error(packet, Cause::TtlExceeded);
            return Err(DropReason::TtlExceeded);
        }
        if hop.is_closed() {
            self.send_icmp_error(packet, Cause::NoRoute);
            return Err(DropReason::NoRoute);
        }
        let own = env
            .topology
            .translates(egress)
            .then(|| env.topology.own(dst));
        if own.flatten().is_some_and(|own| own.translated) {
            return Ok(EgressMode::Hairpin {
                egress: egress.port,
            });
        }
        let size = size(packet, egress.plan.mtu);
        if size == Size::TooBig {
            let mtu = egress.plan.mtu;
            self.send_icmp_error(packet, Cause::TooBig { mtu });
            return Err(DropReason::TooBig);
        }
        let neighbor = NeighborKey {
            interface: hop.interface,
            ip: hop.neighbor,
        };
        match env.neighbors.get(&neighbor) {
            Some(known) => Ok(EgressMode::Out {
                egress: egress.port,
                dst: known.use_mac(),
                src: env.source_mac(egress, egress.forwarding_mac(dst)),
                size,
            }),
            None => self.wait_for(neighbor, packet).map(|()| EgressMode::Waits),
        }
    }

    /// Holds a copy of the packet as it arrived until `neighbor` has answered.
    pub(super) fn wait_for(
        &mut self,
        neighbor: NeighborKey,
        packet: &Packet<'_>,
    ) -> Result<(), DropReason> {
        let held = Held {
            ingress: packet.ingress,
            frame: packet.frame.to_vec(),
            offload: packet.offload,
            stage: packet.stage,
        };
        match self.state.pending.hold(neighbor, held, self.env.now) {
            Some(First::Yes) => {
                self.out.notify_neighbors(neighbor::Event::Needed {
                    interface: neighbor.interface,
                    ip: neighbor.ip,
                });
                Ok(())
            }
            Some(First::No) => Ok(()),
            None => Err(DropReason::NeighborPending),
        }
    }

    /// Sends a packet whose addresses are those it leaves with.
    pub(super) fn send(
        &mut self,
        packet: &mut Packet<'_>,
        way: EgressMode,
    ) -> Result<Outcome, DropReason> {
        rewrite::decrement_ttl(packet.frame, &packet.ip)?;
        match way {
            EgressMode::Waits => Ok(Outcome::Waiting),
            EgressMode::Hairpin { egress } => {
                let frame = packet.frame.to_vec();
                self.state
                    .follow_up(egress, frame, packet.offload, Stage::Hairpin, self.env.now);
                Ok(Outcome::HandedOver)
            }
            EgressMode::Out {
                egress,
                dst,
                src,
                size,
            } => {
                rewrite::set_macs(packet.frame, dst, src);
                self.transmit(packet, egress, size)?;
                self.env.counters.forwarded.add(1);
                self.note_first(packet.ingress);
                self.note_first(egress);
                Ok(Outcome::Sent)
            }
        }
    }

    pub(super) fn transmit(
        &mut self,
        packet: &Packet<'_>,
        egress: PortIndex,
        size: Size,
    ) -> Result<(), DropReason> {
        let whole = packet
            .frame
            .get(..packet.ip.layout.end)
            .ok_or(DropReason::Malformed)?;
        match size {
            Size::Fits => {
                let offload = match packet.offload {
                    Offload::None | Offload::ChecksumMissing => Offload::None,
                    Offload::Segments(segments) => Offload::Segments(segments),
                };
                self.out.transmit(egress, whole, offload);
                Ok(())
            }
            Size::Fragments => {
                let mtu = self
                    .env
                    .topology
                    .interface(egress)
                    .map_or(u16::MAX, |interface| interface.plan.mtu);
                let Self { state, out, .. } = self;
                let cut = build::fragments(&mut state.scratch, whole, &packet.ip, mtu, |piece| {
                    out.transmit(egress, piece, Offload::None);
                });
                cut.map(|_| ()).map_err(|_| DropReason::TooBig)
            }
            Size::TooBig => Err(DropReason::TooBig),
        }
    }

    /// A packet has passed the interface at `port`: the first one of its group's epoch is reported.
    pub(super) fn note_first(&mut self, port: PortIndex) {
        let Some(interface) = self.env.topology.interface(port) else {
            return;
        };
        let group = interface.plan.group;
        if let Some(epoch) = self.env.parts[group].epoch()
            && self.state.first_sent[group] != Some(epoch)
        {
            self.state.first_sent[group] = Some(epoch);
            if self.env.shared.claim_first_packet(group, epoch) {
                self.out.first_packet(group, epoch);
            }
        }
    }
}

/// Applies [`identification_offset`] to a translated packet that leaves in fragments.
fn offset_fragments(
    packet: &mut Packet<'_>,
    way: EgressMode,
    inside: IpAddr,
    outside: IpAddr,
) -> Result<(), DropReason> {
    let is_fragmented = packet.ip.fragment.is_some()
        || matches!(
            way,
            EgressMode::Out {
                size: Size::Fragments,
                ..
            }
        );
    if let IpAddr::V4(inside) = inside
        && is_fragmented
        && outside != inside
    {
        rewrite::offset_identification(packet.frame, &packet.ip, identification_offset(inside))?;
    }
    Ok(())
}

/// Keeps equal identifications of different inside hosts apart after translation (RFC 6864 §5.3.1). The offset is unique
/// within a /16, and the same for all fragments and on both nodes.
pub(super) const fn identification_offset(inside: std::net::Ipv4Addr) -> u16 {
    let [a, b, c, d] = inside.octets();
    u16::from_be_bytes([a ^ c, b ^ d]).wrapping_mul(0x9e37)
}

/// Compares with what the link carries. Of a large frame its segments count, not itself.
pub(super) fn size(packet: &Packet<'_>, mtu: u16) -> Size {
    let whole = packet.ip.ip_len();
    let carried = match (packet.offload, packet.ip.payload) {
        (
            Offload::Segments(segments),
            Payload::Tcp { payload_len, .. } | Payload::Udp { payload_len, .. },
        ) => whole.saturating_sub(usize::from(payload_len)) + usize::from(segments.size()),
        (Offload::Segments(_) | Offload::None | Offload::ChecksumMissing, _) => whole,
    };
    if carried <= usize::from(mtu) {
        Size::Fits
    } else if packet.ip.dont_fragment || matches!(packet.offload, Offload::Segments(_)) {
        Size::TooBig
    } else {
        Size::Fragments
    }
}

//! The last stage: checks TTL and MTU, resolves the next hop and sends the packet.
//!
//! Every check that can cause an ICMP error or queue the packet runs before the packet is modified.

use std::net::IpAddr;

use types::{DropReason, FlowKey, Hop, MacAddr};
use wire::icmp::ErrorCause;
use wire::{Payload, build, rewrite};

use super::Output;
use crate::io::gso::write_pseudo_header_checksum;
use crate::io::port::Offload;
use crate::model::flow::flow_of;
use crate::model::plan::PortIndex;
use crate::neighbors::table::NeighborKey;
use crate::pipeline::Outcome;
use crate::pipeline::packet::{Packet, complete_checksum_and_unpad, translate_packet};
use crate::pipeline::sessions::Sessions;
use crate::state::outbox::{Outbox, PipelineStage};

/// Why a packet cannot be sent, and the ICMP error that its sender is due.
#[derive(Clone, Copy)]
pub(in crate::pipeline) struct Undeliverable {
    reason: DropReason,
    error: Option<ErrorCause>,
}

#[derive(Clone, Copy)]
pub(in crate::pipeline) enum EgressAction {
    Transmit {
        egress: PortIndex,
        dst: MacAddr,
        src: MacAddr,
        size: MtuCheckResult,
    },
    /// The destination is one of the router's NAT addresses, so the packet re-enters the pipeline to reach an inside
    /// host. Holds the interface through which the packet would have left.
    Hairpin(PortIndex),
    /// A copy of the packet is queued until the next hop is resolved.
    AwaitingNeighbor,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(in crate::pipeline) enum MtuCheckResult {
    /// The packet, or each of its GSO segments, fits the MTU.
    Fits,
    NeedsFragmentation,
    /// The packet exceeds the MTU and may not be fragmented.
    TooBig,
}

impl Undeliverable {
    /// Passes the ICMP error, if any, to `send_error`, and returns the drop reason.
    pub(in crate::pipeline) fn report(self, send_error: impl FnOnce(ErrorCause)) -> DropReason {
        if let Some(cause) = self.error {
            send_error(cause);
        }
        self.reason
    }
}

impl From<DropReason> for Undeliverable {
    fn from(reason: DropReason) -> Self {
        Self {
            reason,
            error: None,
        }
    }
}

impl EgressAction {
    pub(in crate::pipeline) const fn egress(self) -> Option<PortIndex> {
        match self {
            Self::Transmit { egress, .. } => Some(egress),
            Self::Hairpin(_) | Self::AwaitingNeighbor => None,
        }
    }
}

impl<O: Outbox> Output<'_, O> {
    /// Checks TTL and MTU, and resolves `hop` for a packet whose translated destination is `dst`.
    #[inline]
    pub(in crate::pipeline) fn resolve_egress(
        &mut self,
        sessions: &Sessions,
        packet: &Packet<'_>,
        hop: Hop,
        dst: IpAddr,
    ) -> Result<EgressAction, Undeliverable> {
        let env = self.env;
        let egress = env.egress_interface_of(hop)?;
        if packet.ip.ttl <= 1 {
            return Err(Undeliverable {
                reason: DropReason::TtlExceeded,
                error: Some(ErrorCause::TtlExceeded),
            });
        }
        if hop.is_awaiting_route() {
            let is_reported = !sessions.is_between_peers(env, packet);
            return Err(Undeliverable {
                reason: DropReason::NoRoute,
                error: is_reported.then_some(ErrorCause::NoRoute),
            });
        }
        if env.topology.has_source_nat(egress)
            && let Some(own) = env.topology.own_address(dst)
            && own.is_nat_address
        {
            return Ok(EgressAction::Hairpin(egress.port));
        }
        let size = check_mtu(packet, egress.plan.mtu);
        if size == MtuCheckResult::TooBig {
            let mtu = egress.plan.mtu;
            return Err(Undeliverable {
                reason: DropReason::TooBig,
                error: Some(ErrorCause::TooBig { mtu }),
            });
        }
        let neighbor = NeighborKey::from(hop);
        let Some(known) = env.neighbors.get(&neighbor) else {
            self.neighbors().queue_for_neighbor(neighbor, packet)?;
            return Ok(EgressAction::AwaitingNeighbor);
        };
        Ok(EgressAction::Transmit {
            egress: egress.port,
            dst: known.mac_and_mark_used(),
            src: env.source_mac(egress, egress.source_mac_for_forwarding(dst)),
            size,
        })
    }

    /// Decrements the TTL of an already translated packet, and sends it.
    pub(in crate::pipeline) fn send(
        &mut self,
        packet: &mut Packet<'_>,
        mode: EgressAction,
    ) -> Result<Outcome, DropReason> {
        rewrite::decrement_ttl(packet.frame, &packet.ip)?;
        match mode {
            EgressAction::AwaitingNeighbor => Ok(Outcome::Waiting),
            EgressAction::Hairpin(egress) => {
                let mut held = packet.to_owned_frame(PipelineStage::Hairpin);
                held.ingress = egress;
                self.state.requeue_frame(held, self.env.now);
                Ok(Outcome::HandedOver)
            }
            EgressAction::Transmit {
                egress,
                dst,
                src,
                size,
            } => {
                rewrite::set_macs(packet.frame, dst, src);
                self.transmit(packet, egress, size)?;
                self.env
                    .counters
                    .packets_forwarded
                    .add(packet.volume().packets);
                self.report_first_packet_of_epoch(packet.ingress);
                self.report_first_packet_of_epoch(egress);
                Ok(Outcome::Sent)
            }
        }
    }

    pub(in crate::pipeline) fn transmit(
        &mut self,
        packet: &Packet<'_>,
        egress: PortIndex,
        size: MtuCheckResult,
    ) -> Result<(), DropReason> {
        let whole = packet.frame_without_padding()?;
        match size {
            MtuCheckResult::Fits => {
                let offload = match packet.offload {
                    Offload::None | Offload::ChecksumMissing => Offload::None,
                    Offload::Segments(segments) => Offload::Segments(segments),
                };
                self.shaping
                    .transmit(&self.env.topology, self.out, egress, whole, offload);
                Ok(())
            }
            MtuCheckResult::NeedsFragmentation => {
                let interface = self.env.topology.interface(egress);
                let mtu = interface.map_or(u16::MAX, |it| it.plan.mtu);
                let Self {
                    env,
                    out,
                    shaping,
                    frame_buffer,
                    ..
                } = self;
                let send = |piece: &[u8]| {
                    shaping.transmit(&env.topology, *out, egress, piece, Offload::None);
                };
                let cut = build::fragment_ipv4(frame_buffer, whole, &packet.ip, mtu, send);
                cut.map(|_| ()).map_err(|_| DropReason::TooBig)
            }
            MtuCheckResult::TooBig => Err(DropReason::TooBig),
        }
    }

    /// Reports the first packet that passes an interface in each epoch of its redundancy group.
    pub(in crate::pipeline) fn report_first_packet_of_epoch(&mut self, port: PortIndex) {
        let Some(interface) = self.env.topology.interface(port) else {
            return;
        };
        let group = interface.plan.group;
        if let Some(epoch) = self.env.roles[group].epoch()
            && self.state.epoch_of_last_sent_packet[group] != Some(epoch)
        {
            self.state.epoch_of_last_sent_packet[group] = Some(epoch);
            if self
                .env
                .shared
                .should_report_epoch_first_packet(group, epoch)
            {
                self.out.report_first_packet_of_epoch(group, epoch);
            }
        }
    }

    /// Sends a local service's packet to `hop`, translated to the flow `leaving`. Its TTL is unchanged.
    pub(in crate::pipeline) fn transmit_local_service_packet(
        &mut self,
        packet: &mut Packet<'_>,
        hop: Hop,
        leaving: &FlowKey,
    ) -> Result<Outcome, DropReason> {
        let env = self.env;
        let egress = env.egress_interface_of(hop)?;
        if hop.is_awaiting_route() {
            return Err(DropReason::NoRoute);
        }
        let neighbor = NeighborKey::from(hop);
        let Some(known) = env.neighbors.get(&neighbor) else {
            return self.neighbors().queue_for_neighbor(neighbor, packet);
        };
        self.shape_local_packet(packet);
        complete_checksum_and_unpad(packet)?;
        if flow_of(&packet.ip) != *leaving {
            translate_packet(packet, leaving)?;
        }
        let ip = packet.ip;
        if let Offload::Segments(segments) = packet.offload {
            write_pseudo_header_checksum(packet.frame, &ip, (ip.src, ip.dst), segments)?;
        }
        let mac = match env.topology.own_address(ip.src) {
            Some(own) => egress.mac_for(own.kind, ip.dst),
            None => egress.source_mac_for_forwarding(ip.dst),
        };
        rewrite::set_macs(
            packet.frame,
            known.mac_and_mark_used(),
            env.source_mac(egress, mac),
        );
        self.transmit(packet, egress.port, check_mtu(packet, egress.plan.mtu))?;
        Ok(Outcome::Sent)
    }
}

/// Compares a packet with the MTU. For a GSO frame, the size of one segment counts instead of the total length. The
/// only GSO frames that get here are TCP that may not be fragmented, because the shard splits all others beforehand.
pub(in crate::pipeline) fn check_mtu(packet: &Packet<'_>, mtu: u16) -> MtuCheckResult {
    let whole = packet.ip.ip_len();
    let carried = match (packet.offload, packet.ip.payload) {
        (Offload::Segments(segments), Payload::Tcp { payload_len, .. }) => whole.saturating_sub(
            payload_len
                .saturating_sub(segments.segment_payload_bytes())
                .into(),
        ),
        (Offload::Segments(_) | Offload::None | Offload::ChecksumMissing, _) => whole,
    };
    if carried <= usize::from(mtu) {
        MtuCheckResult::Fits
    } else if packet.ip.dont_fragment {
        MtuCheckResult::TooBig
    } else {
        MtuCheckResult::NeedsFragmentation
    }
}

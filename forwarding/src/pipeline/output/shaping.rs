//! Applies a session's DSCP, and selects the shaping queue of each frame that a packet causes.
//!
//! Only a packet that was classified here can enter a queue. ARP, Neighbor Discovery, routing protocols and other control
//! traffic are never classified, and so never delayed.

use std::net::IpAddr;

use session::table::{SessionMatch, SessionTable};
use types::DropReason;
use types::shaping::{LinkDirection, Priority, QueueMark};
use wire::{Payload, rewrite};

use super::Output;
use crate::io::port::Offload;
use crate::model::plan::{PortIndex, Topology};
use crate::pipeline::packet::Packet;
use crate::pipeline::sessions::marking::refresh_marking;
use crate::state::outbox::{Outbox, PipelineStage};

/// What the choice of a queue needs to know about the packet in the pipeline. By default, the packet is not shaped.
#[derive(Clone, Copy, Default)]
pub(in crate::pipeline) struct ShapingClass {
    /// The sender and priority for the upload queue, which depends on each frame's egress.
    upload: Option<(IpAddr, Priority)>,
    /// The mark for the download queue of the packet's ingress.
    download: Option<QueueMark>,
    /// Whether the packet belongs to one of the router's own protocols.
    is_control: bool,
}

impl ShapingClass {
    /// The mark of a frame that leaves by `egress`. Between two shaped uplinks, it takes the upload queue.
    #[inline]
    pub(in crate::pipeline) fn mark(
        &self,
        topology: &Topology,
        egress: PortIndex,
        frame: &[u8],
    ) -> Option<QueueMark> {
        let (sender, priority) = self.upload?;
        let egress = topology.interface(egress)?;
        let upload = egress.plan.queue_mark(LinkDirection::Upload);
        let upload = upload.map(|it| it.with_host(sender).with_priority(priority));
        let mark = upload.or(self.download)?;
        let is_from_own_mac = frame.get(6..12) == Some(&egress.mac.0);
        Some(if is_from_own_mac {
            mark
        } else {
            mark.with_fence(egress.plan.group)
        })
    }

    /// Sends a frame through its shaping queue, if it has one.
    #[inline]
    pub(in crate::pipeline) fn transmit(
        &self,
        topology: &Topology,
        out: &mut impl Outbox,
        egress: PortIndex,
        frame: &[u8],
        offload: Offload,
    ) {
        match self.mark(topology, egress, frame) {
            Some(mark) => out.transmit_shaped(egress, frame, offload, mark),
            None if self.is_control => out.transmit_control(egress, frame, offload),
            None => out.transmit(egress, frame, offload),
        }
    }
}

impl<O: Outbox> Output<'_, O> {
    /// Classifies a packet of a session for shaping, and gives it the session's DSCP.
    #[inline]
    pub(in crate::pipeline) fn apply_session_marking(
        &mut self,
        table: &mut SessionTable,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
    ) -> Result<(), DropReason> {
        let topology = &*self.env.topology;
        if !topology.has_shaping_or_marking {
            return Ok(());
        }
        let session = table.get(hit.slot).ok_or(DropReason::NoRoute)?;
        let sender = session.key(hit.direction).src.ip;
        let receiver = session.translated_key(hit.direction).dst.ip;
        let marking = session.marking();
        let marking = marking.unwrap_or_else(|| refresh_marking(self.env, table, hit.slot));
        let ingress = topology.interface(packet.ingress);
        // A hairpinned packet has the uplink as its ingress, but has not crossed the line.
        let download = ingress
            .and_then(|it| it.plan.queue_mark(LinkDirection::Download))
            .filter(|_| !topology.is_router_address(sender));
        self.shaping = ShapingClass {
            upload: Some((sender, marking.priority())),
            download: download.map(|it| it.with_host(receiver).with_priority(marking.priority())),
            is_control: false,
        };
        if let Some(dscp) = marking.dscp() {
            rewrite::set_dscp(packet.frame, &mut packet.ip, dscp)?;
        }
        Ok(())
    }

    /// Classifies a packet that only an upload queue limits.
    pub(in crate::pipeline) fn shape_as_upload(&mut self, sender: IpAddr) {
        if self.env.topology.has_shaping_or_marking {
            self.shaping.upload = Some((sender, Priority::Normal));
        }
    }

    /// Classifies a local service's packet for shaping, or as control traffic if it is BFD or DHCP.
    pub(super) fn shape_local_packet(&mut self, packet: &Packet<'_>) {
        let is_dhcp = matches!(
            packet.ip.payload,
            Payload::Udp {
                src_port: 67 | 68 | 546 | 547,
                ..
            }
        );
        self.shaping.is_control = packet.stage == PipelineStage::Bfd || is_dhcp;
        if !self.shaping.is_control {
            self.shape_as_upload(packet.ip.src);
        }
    }
}

//! A frame in the pipeline, with its parsed headers.

use session::SegmentKind;
use types::{DropReason, FlowKey, TrafficCounts};
use wire::packet::{Frame, parse};
use wire::{IpPacket, Payload, rewrite};

use crate::io::port::Offload;
use crate::model::plan::PortIndex;
use crate::state::outbox::PipelineStage;
use crate::state::unresolved::DeferredFrame;

pub(super) struct Packet<'f> {
    pub(super) frame: &'f mut [u8],
    pub(super) ip: IpPacket,
    pub(super) ingress: PortIndex,
    pub(super) offload: Offload,
    /// The stage at which the packet entered or resumes the pipeline.
    pub(super) stage: PipelineStage,
}

impl Packet<'_> {
    /// The packet and byte counts of this packet on the wire. A GSO frame counts as all its segments, and bytes are
    /// counted from the IP header on.
    #[inline]
    pub(super) fn volume(&self) -> TrafficCounts {
        let frame = self.frame_without_padding().unwrap_or_default();
        let TrafficCounts { packets, bytes } = self.offload.wire_counts(frame);
        TrafficCounts {
            packets,
            bytes: bytes.saturating_sub(packets * self.ip.layout.l3 as u64),
        }
    }

    pub(super) fn frame_without_padding(&self) -> Result<&[u8], DropReason> {
        let frame = self.frame.get(..self.ip.layout.ip_end);
        frame.ok_or(DropReason::Malformed)
    }

    pub(super) fn to_owned_frame(&self, stage: PipelineStage) -> DeferredFrame {
        DeferredFrame {
            ingress: self.ingress,
            frame: self.frame.to_vec(),
            offload: self.offload,
            stage,
        }
    }
}

/// Completes the checksum of `packet`, rewrites its flow to `leaving`, and updates its parsed headers.
pub(super) fn translate_packet(
    packet: &mut Packet<'_>,
    leaving: &FlowKey,
) -> Result<(), DropReason> {
    complete_checksum_and_unpad(packet)?;
    let ip = packet.ip;
    if let Payload::IcmpError(error) = ip.payload {
        // An error from a router on the path keeps its source.
        let is_from_peer = ip.src == error.quoted.key.dst.ip;
        let from = if is_from_peer { leaving.src.ip } else { ip.src };
        let (outer, quoted) = ((from, leaving.dst.ip), (leaving.dst, leaving.src));
        rewrite::translate_icmp_error(packet.frame, &ip, outer, quoted)?;
    } else {
        rewrite::translate(packet.frame, &ip, leaving.src, leaving.dst)?;
    }
    let Frame::Ip(translated) = parse(packet.frame)? else {
        return Err(DropReason::Malformed);
    };
    packet.ip = translated;
    Ok(())
}

pub(super) fn complete_checksum_and_unpad<'f>(
    packet: &'f mut Packet<'_>,
) -> Result<(&'f [u8], Offload), DropReason> {
    if packet.offload == Offload::ChecksumMissing {
        rewrite::complete_l4_checksum(packet.frame, &packet.ip)?;
        packet.offload = Offload::None;
    }
    Ok((packet.frame_without_padding()?, packet.offload))
}

/// Classifies a TCP packet by its flags; `None` for other protocols and non-first fragments.
pub(super) fn classify_tcp_segment(ip: &IpPacket) -> Result<Option<SegmentKind>, DropReason> {
    let Payload::Tcp { flags, .. } = ip.payload else {
        return Ok(None);
    };
    let segment = SegmentKind::from_flags(flags.0);
    segment.map(Some).ok_or(DropReason::InvalidTcp)
}

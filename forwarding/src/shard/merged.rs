//! Splits merged (GRO or GSO) frames before the pipeline sees them.
//!
//! Only plain TCP that may not be fragmented stays merged: the kernel can segment it at the egress, and every stage can
//! treat it as one long segment. The offload header cannot describe a tunnel, fragments are made from single packets,
//! and each UDP datagram is a message of its own.

use types::{DropReason, Protocol};
use wire::merged::GsoFrame;
use wire::packet::{Frame, parse};

use super::Shard;
use crate::io::port::{GsoParameters, Offload};
use crate::pipeline::Outcome;
use crate::state::outbox::{InputFrame, Outbox};

impl Shard {
    /// Processes the packets of a merged frame one by one, and returns the result of the last. Returns `None` if the
    /// pipeline takes the frame whole.
    pub(super) fn split_and_process_segments(
        &mut self,
        input: &InputFrame<'_>,
        segments: GsoParameters,
        out: &mut impl Outbox,
    ) -> Option<Result<Outcome, DropReason>> {
        let Ok(Frame::Ip(ip)) = parse(input.frame) else {
            return None;
        };
        let (transport, _) = segments.checksum_offsets();
        if ip.protocol == Protocol::TCP && ip.dont_fragment && transport == ip.layout.l4_offset {
            return None;
        }
        let mut result = Err(DropReason::Malformed);
        let size = segments.segment_payload_bytes().into();
        let Some(merged) = GsoFrame::parse(input.frame, &ip, transport, size) else {
            self.env.counters.frames_processed.add(1);
            self.env.counters.drops.increment(DropReason::Malformed);
            self.env
                .log_dropped_frame(input.ingress, input.frame, DropReason::Malformed);
            return Some(result);
        };
        let (mut frame, mut index) = (self.env.shared.buffer_pool.copy_into_pooled_buffer(&[]), 0);
        while merged.write_packet(index, &mut frame).is_some() {
            let packet = InputFrame {
                ingress: input.ingress,
                frame: &mut frame,
                offload: Offload::None,
                stage: input.stage,
            };
            result = self.count_and_process_frame(packet, out);
            self.process_requeued_frames(out);
            index += 1;
        }
        self.env.shared.buffer_pool.recycle(frame);
        Some(result)
    }
}

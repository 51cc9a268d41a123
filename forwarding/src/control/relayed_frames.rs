//! Sends the other node's frames for a tunnel, a PPPoE line or another uplink with one MAC address, which only the active node may use.

use std::collections::VecDeque;
use std::time::Duration;

use types::{DropReason, Giid, Instant, MacAddr};
use wire::{pppoe, rewrite};

use crate::control::context::DataPlaneContext;
use crate::io::port::Offload;
use crate::state::outbox::PipelineStage;

/// How long a frame waits for this node to become active. In a switchover, the other node stops sending on the line
/// just before this one starts.
const MAX_WAIT: Duration = Duration::from_millis(100);
const ROLE_POLL_INTERVAL: Duration = Duration::from_millis(1);
const MAX_WAITING_FRAMES: usize = 1_024;

/// The frames from the other node that have not been sent yet, each with its interface and time of arrival.
#[derive(Default)]
pub(super) struct RelayedFrames(VecDeque<(Giid, Instant, Vec<u8>, Offload)>);

impl RelayedFrames {
    /// Queues `frame`. Returns `None` unless `interface` is a tunnel, or the frame is for its provider.
    pub(super) fn offer(
        &mut self,
        context: &DataPlaneContext,
        interface: Giid,
        (frame, offload): (&[u8], Offload),
        now: Instant,
    ) -> Option<Result<(), DropReason>> {
        let live = context.running_plan.load();
        let egress = live.topology.by_giid(interface)?;
        if egress.plan.has_one_mac {
            // The frames that the other node has received for this one go to the virtual MAC address or to a group.
            let dst = MacAddr(*frame.first_chunk()?);
            (!dst.is_multicast_or_broadcast() && dst != egress.pppoe_mac()).then_some(())?;
        } else if !egress.plan.is_tunnel {
            let session = egress.plan.encapsulation.pppoe_session()?;
            (pppoe::carries_ip(frame) && frame.starts_with(&session.concentrator.0))
                .then_some(())?;
        }
        if self.0.len() >= MAX_WAITING_FRAMES {
            return Some(Err(DropReason::QueueFull));
        }
        let mut frame = frame.to_vec();
        // The other node may have written that of its own device.
        rewrite::set_source_mac(&mut frame, egress.pppoe_mac());
        self.0.push_back((interface, now, frame, offload));
        Some(Ok(()))
    }

    /// Passes on the frames whose interface is active, and those that have waited too long, which are then dropped.
    pub(super) fn send_ready(&mut self, context: &DataPlaneContext, now: Instant) {
        let roles = context.epoch_gates.forwarding_states();
        self.0.retain(|(interface, arrived_at, frame, offload)| {
            let live = context.running_plan.load();
            let egress = live.topology.by_giid(*interface);
            let waits = egress.is_some_and(|it| !roles[it.plan.group].is_active())
                && now < *arrived_at + MAX_WAIT;
            if !waits {
                let target = (*interface, PipelineStage::LocalFrame);
                context.inject_frame(target, (frame, *offload), now);
            }
            waits
        });
    }

    /// The time until [`Self::send_ready`] must be called again.
    pub(super) fn poll_interval(&self) -> Duration {
        if self.0.is_empty() {
            Duration::MAX
        } else {
            ROLE_POLL_INTERVAL
        }
    }
}

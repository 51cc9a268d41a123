//! Lets the standby forward frames for the virtual MAC address, if `forward-flooded` allows it.
//!
//! Only packets that leave their session unchanged pass, because the active node still owns it. They leave from the device's
//! own MAC address.

use std::sync::atomic::Ordering;

use session::SegmentKind;
use types::{DropReason, FlowKey};
use wire::Payload;

use super::packet::{Packet, classify_tcp_segment};
use super::{Outcome, Pipeline};
use crate::model::plan::Interface;
use crate::state::env::BatchEnv;
use crate::state::outbox::Outbox;

impl<O: Outbox> Pipeline<'_, O> {
    /// Passes a frame that a switch has flooded to this standby to the shard of its flow, if `forward-flooded` allows
    /// that.
    pub(super) fn pass_flooded_frame_to_shard(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        let key = packet.ip.flow_key();
        let key = key.filter(|_| self.env.may_forward_flooded_on_standby(interface, packet));
        self.steer_flow(interface, packet, &key.ok_or(DropReason::Standby)?)
    }

    /// Forwards a frame that a switch has flooded to this standby, if it belongs to an established session of this
    /// shard.
    pub(super) fn forward_flooded_frame_on_standby(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Result<Outcome, DropReason> {
        let hit = self.sessions.table.lookup(key).ok_or(DropReason::Standby)?;
        let session = self
            .sessions
            .table
            .get(hit.slot)
            .ok_or(DropReason::Standby)?;
        let passes = self.env.may_forward_flooded_on_standby(interface, packet)
            && session.is_established_and_offloadable()
            && session.svr_state().is_none()
            && !self.sessions.is_local_service_session(self.env, hit)
            && !self.sessions.is_tunnel_session(self.env, hit)
            && session.ingress_interface(hit.direction) == interface.plan.giid;
        match classify_tcp_segment(&packet.ip) {
            Ok(segment @ (None | Some(SegmentKind::Ack))) if passes => {
                self.forward(packet, hit, segment)
            }
            Ok(_) | Err(_) => Err(DropReason::Standby),
        }
    }
}

impl BatchEnv {
    fn may_forward_flooded_on_standby(&self, interface: &Interface, packet: &Packet<'_>) -> bool {
        self.shared.standby_forwards_flooded_frames[interface.plan.group].load(Ordering::Relaxed)
            && !self.roles.is_any_forwarding()
            && packet.ip.fragment.is_none()
            && !matches!(packet.ip.payload, Payload::IcmpError(_))
    }
}

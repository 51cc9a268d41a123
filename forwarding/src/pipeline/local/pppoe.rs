//! Passes PPPoE control frames to and from the PPPoE client.

use std::net::Ipv4Addr;

use types::DropReason;

use super::LocalSender;
use crate::io::port::Offload;
use crate::model::plan::Interface;
use crate::pipeline::Outcome;
use crate::state::outbox::{Outbox, PipelineStage};

impl<O: Outbox> LocalSender<'_, '_, O> {
    /// Sends a frame of the PPPoE client, or punts a received one.
    pub(in crate::pipeline) fn handle_pppoe_frame(
        &mut self,
        interface: &Interface,
        frame: &[u8],
        stage: PipelineStage,
    ) -> Result<Outcome, DropReason> {
        // The client ends its session after a commit has removed PPPoE from the interface.
        if stage == PipelineStage::LocalFrame {
            if !wire::pppoe::carries_ip(frame) {
                return Ok(self.output.send_verbatim(interface, frame));
            }
            // The other node has relayed such a frame. All its hosts count as one.
            self.output.shape_as_upload(Ipv4Addr::UNSPECIFIED.into());
            let topology = &self.env.topology;
            self.output.shaping.transmit(
                topology,
                self.output.out,
                interface.port,
                frame,
                Offload::None,
            );
            return Ok(Outcome::Sent);
        }
        if !interface.plan.encapsulation.is_pppoe() {
            return Err(DropReason::UnknownEtherType);
        }
        if interface.plan.shared && !self.env.role_on(interface).is_active() {
            return Err(DropReason::Standby);
        }
        self.output.punt().punt_to_pppoe_client(interface, frame)
    }
}

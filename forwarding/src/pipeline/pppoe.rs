//! Passes PPPoE control frames to and from the PPPoE client.

use std::net::Ipv4Addr;

use types::{DropReason, PacketSender};
use wire::ethernet;

use super::{Outcome, Pipeline};
use crate::io::port::Offload;
use crate::model::plan::Interface;
use crate::state::outbox::{Outbox, PipelineStage};
use crate::state::punt::{PuntService, PuntedFrame};

impl<O: Outbox> Pipeline<'_, O> {
    /// Sends a frame of the PPPoE client, or punts a received one.
    pub(super) fn handle_pppoe_frame(
        &mut self,
        interface: &Interface,
        frame: &[u8],
        stage: PipelineStage,
    ) -> Result<Outcome, DropReason> {
        // The client ends its session after a commit has removed PPPoE from the interface.
        if stage == PipelineStage::LocalFrame {
            if !wire::pppoe::carries_ip(frame) {
                return Ok(self.send_verbatim(interface, frame));
            }
            // The other node has relayed such a frame. All its hosts count as one.
            self.shape_as_upload(Ipv4Addr::UNSPECIFIED.into());
            let topology = &self.env.topology;
            self.shaping
                .transmit(topology, self.out, interface.port, frame, Offload::None);
            return Ok(Outcome::Sent);
        }
        if !interface.plan.encapsulation.is_pppoe() {
            return Err(DropReason::UnknownEtherType);
        }
        if interface.plan.shared && !self.env.role_on(interface).is_active() {
            return Err(DropReason::Standby);
        }
        self.punt_to_pppoe_client(interface, frame)
    }

    fn punt_to_pppoe_client(
        &self,
        interface: &Interface,
        frame: &[u8],
    ) -> Result<Outcome, DropReason> {
        let (env, plan, service) = (self.env, &interface.plan, PuntService::Pppoe);
        let (punt, resource) = (
            &env.shared.punt_dispatcher,
            service.rate_limit_resource_label(),
        );
        let subscribers = punt.subscribers.load();
        let subscriber = subscribers
            .get(&service)
            .ok_or(DropReason::PppoeUnexpected)?;
        let (header, _) = ethernet::Header::parse(frame).ok_or(DropReason::Malformed)?;
        let sender = PacketSender {
            interface: plan.giid,
            mac: header.src,
            ip: Ipv4Addr::UNSPECIFIED.into(),
        };
        // The session has a rate limit class of its own, so that no number of other senders can displace its echoes.
        let session = plan.encapsulation.pppoe_session();
        let class = u8::from(session.is_some_and(|it| it.is_source_of(frame)));
        let taken = punt.check_rate_limit((service, class), plan, sender, env.now);
        env.record_limit_hit(resource, taken.err());
        taken.map_err(|_| DropReason::PuntRateLimited)?;
        let punted = PuntedFrame {
            interface: plan.giid,
            frame: frame.to_vec(),
            offload: Offload::None,
        };
        let queued = subscriber.try_enqueue(sender, punted);
        env.record_limit_hit(resource, queued.err().flatten());
        queued
            .map(|()| Outcome::Consumed)
            .map_err(|_| DropReason::QueueFull)
    }
}

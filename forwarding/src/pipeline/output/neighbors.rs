//! Queues packets until their next hop is resolved, and limits the messages to the neighbour actor.

use session::PolicyIngress;
use session::policy::{FirewallRule, transport_key};
use types::{DropReason, FlowKey, PacketSender, Resource, SenderLimiter};

use super::Output;
use crate::decision::ServiceAndEgress;
use crate::neighbors::table::NeighborKey;
use crate::pipeline::Outcome;
use crate::pipeline::packet::Packet;
use crate::state::env::BatchEnv;
use crate::state::outbox::Outbox;
use crate::state::unresolved::ResolutionQueue;

/// The messages per second and the burst that a shard passes to the neighbour actor from one address.
const NEIGHBOR_MESSAGE_RATE_AND_BURST: (u32, u32) = (1_000, 1_000);

pub(in crate::pipeline) struct NeighborResolver<'a, O> {
    env: &'a BatchEnv,
    waiting: &'a mut ResolutionQueue,
    limiter: &'a mut SenderLimiter,
    out: &'a mut O,
}

impl<O: Outbox> Output<'_, O> {
    pub(in crate::pipeline) const fn neighbors(&mut self) -> NeighborResolver<'_, O> {
        NeighborResolver {
            env: self.env,
            waiting: &mut self.state.frames_awaiting_neighbor,
            limiter: &mut self.state.neighbor_message_limiter,
            out: self.out,
        }
    }
}

impl<O: Outbox> NeighborResolver<'_, O> {
    /// Queues a copy of the unmodified packet until `neighbor` is resolved.
    pub(in crate::pipeline) fn queue_for_neighbor(
        &mut self,
        neighbor: NeighborKey,
        packet: &Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        let held = packet.to_owned_frame(packet.stage);
        let queue = &mut *self.waiting;
        let is_first = queue.hold(neighbor, held, self.env.sender_of(packet), self.env.now);
        self.env
            .record_limit_hit(Resource::NeighborResolution, is_first.err().flatten());
        if is_first.map_err(|_| DropReason::NeighborPending)? {
            self.request_neighbor_resolution(neighbor);
        }
        Ok(Outcome::Waiting)
    }

    pub(in crate::pipeline) fn request_neighbor_resolution(
        &mut self,
        NeighborKey { interface, ip }: NeighborKey,
    ) {
        let event = neighbor::Event::Needed { interface, ip };
        self.out.notify_neighbor_actor(event);
    }

    /// Queues a first packet until its next hop is resolved, if a rule may name that as a host. Returns whether it has.
    pub(in crate::pipeline) fn await_destination_host(
        &mut self,
        packet: &Packet<'_>,
        from: &PolicyIngress<'_>,
        key: &FlowKey,
        delivery: &ServiceAndEgress<'_>,
    ) -> Result<bool, DropReason> {
        let (env, policy) = (self.env, &self.env.topology.plan.policy);
        let egress = delivery
            .egress
            .filter(|it| policy.names_hosts() && env.neighbors.mac_of(it.hop).is_none());
        let Some(egress) = egress.filter(|it| {
            !it.hop.is_awaiting_route() && !env.topology.is_router_address(it.destination.ip)
        }) else {
            return Ok(false);
        };
        let may_match = |FirewallRule { conditions: it, .. }: &FirewallRule| {
            it.dynamic
                .as_ref()
                .is_some_and(|it| !it.destination.is_empty())
                && it.matches_sender(from.interface, delivery.classification.tenant)
                && it
                    .transport
                    .matches(transport_key(key.protocol, egress.destination.port))
        };
        let must_wait = policy.firewall().rules().iter().any(may_match);
        if must_wait {
            self.queue_for_neighbor(egress.hop.into(), packet)?;
        }
        Ok(must_wait)
    }

    /// Whether a message of `sender` may be passed to the neighbour actor, whose queue all interfaces share.
    pub(in crate::pipeline) fn may_send_to_neighbor_actor(&mut self, sender: PacketSender) -> bool {
        let (env, limiter) = (self.env, &mut *self.limiter);
        let taken = limiter.take(sender, NEIGHBOR_MESSAGE_RATE_AND_BURST, env.now);
        env.record_limit_hit(Resource::NeighborMessages, taken.err());
        taken.is_ok()
    }
}

//! Applies the per-sender limits of a shard's shared resources, and reports the hosts that reach them.

use session::{FragmentKey, Shortage};
use types::{DropReason, FlowKey, Giid, Host, PacketSender, Resource};

use super::{Packet, Pipeline};
use crate::state::env::BatchEnv;
use crate::state::outbox::Outbox;

/// The ICMP errors per second and the burst that a shard sends to one address.
const ICMP_ERROR_RATE_AND_BURST: (u32, u32) = (1_000, 100);
/// The messages per second and the burst that a shard passes to the neighbour actor from one address.
const NEIGHBOR_MESSAGE_RATE_AND_BURST: (u32, u32) = (1_000, 1_000);

impl BatchEnv {
    pub(crate) fn sender_of(&self, packet: &Packet<'_>) -> PacketSender {
        let ingress = self.topology.interface(packet.ingress);
        PacketSender {
            interface: ingress.map_or(Giid(0), |it| it.plan.giid),
            mac: packet.ip.src_mac,
            ip: packet.ip.src,
        }
    }

    /// Reports that `host` uses too much of `resource`, if there is such a host.
    pub(crate) fn record_limit_hit(&self, resource: Resource, host: Option<Host>) {
        if let Some(host) = host {
            self.shared.hosts_at_limits.record(resource, host, self.now);
        }
    }
}

impl<O: Outbox> Pipeline<'_, O> {
    /// Applies the rate limit for ICMP errors and similar replies, and returns whether one may be sent about `packet`
    /// (RFC 1812 §4.3.2.8, RFC 4443 §2.4 (f)). Counts a drop if not.
    pub(super) fn may_send_icmp_error(&mut self, packet: &Packet<'_>) -> bool {
        let (env, limiter) = (self.env, &mut self.state.icmp_limiter);
        let taken = limiter.take(env.sender_of(packet), ICMP_ERROR_RATE_AND_BURST, env.now);
        if taken.is_err() {
            env.counters.drops.increment(DropReason::IcmpRateLimited);
        }
        env.record_limit_hit(Resource::IcmpErrors, taken.err());
        taken.is_ok()
    }

    /// Whether a message of `sender` may be passed to the neighbour actor, whose queue all interfaces share.
    pub(super) fn may_send_to_neighbor_actor(&mut self, sender: PacketSender) -> bool {
        let (env, limiter) = (self.env, &mut self.state.neighbor_message_limiter);
        let taken = limiter.take(sender, NEIGHBOR_MESSAGE_RATE_AND_BURST, env.now);
        env.record_limit_hit(Resource::NeighborMessages, taken.err());
        taken.is_ok()
    }

    /// Refuses a non-first fragment of an unknown datagram if its sender has no space left in the queue of held
    /// fragments. The check runs first, so that a refused fragment takes no entry in the fragment tracker.
    pub(super) fn check_fragment_can_be_queued(
        &self,
        datagram: &FragmentKey,
        packet: &Packet<'_>,
    ) -> Result<(), DropReason> {
        if !packet.ip.is_later_fragment() || self.state.fragment_tracker.contains(datagram) {
            return Ok(());
        }
        let checked = self
            .state
            .held_fragments
            .check_sender_quota(self.env.sender_of(packet));
        self.env
            .record_limit_hit(Resource::Fragments, checked.err());
        checked.map_err(|_| DropReason::FragmentTableFull)
    }

    /// Reports the source of the refused flow `key`, if its own sessions are a cause of `shortage`.
    pub(super) fn report_host_causing_shortage(&self, key: &FlowKey, shortage: Shortage) {
        let resource = match shortage {
            Shortage::HostLimit | Shortage::TableFull => Resource::Sessions,
            Shortage::NatPorts(_) => Resource::NatPorts,
        };
        if shortage == Shortage::HostLimit
            || self.state.table.is_host_with_many_sessions(key.src.ip)
        {
            self.env.record_limit_hit(resource, Some(key.src.ip.into()));
        }
    }
}

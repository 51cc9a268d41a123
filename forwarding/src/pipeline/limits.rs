//! Identifies the sender of a packet for the per-sender limits, and reports the hosts that reach them.

use types::{DropReason, Giid, Host, PacketSender, Resource};

use super::packet::Packet;
use crate::model::plan::Interface;
use crate::state::env::BatchEnv;
use crate::state::punt::PuntService;

impl BatchEnv {
    pub(super) fn sender_of(&self, packet: &Packet<'_>) -> PacketSender {
        let ingress = self.topology.interface(packet.ingress);
        PacketSender {
            interface: ingress.map_or(Giid(0), |it| it.plan.giid),
            mac: packet.ip.src_mac,
            ip: packet.ip.src,
        }
    }

    /// Reports that `host` uses too much of `resource`, if there is such a host.
    pub(super) fn record_limit_hit(&self, resource: Resource, host: Option<Host>) {
        if let Some(host) = host {
            self.shared.hosts_at_limits.record(resource, host, self.now);
        }
    }

    /// Counts `packet` against its sender's rate limit for a service and class.
    pub(super) fn check_punt_rate(
        &self,
        class: (PuntService, u8),
        interface: &Interface,
        packet: &Packet<'_>,
    ) -> Result<(), DropReason> {
        let sender = self.sender_of(packet);
        let taken =
            self.shared
                .punt_dispatcher
                .check_rate_limit(class, &interface.plan, sender, self.now);
        self.record_limit_hit(class.0.rate_limit_resource_label(), taken.err());
        taken.map_err(|_| DropReason::PuntRateLimited)
    }
}

//! Sends reachability probes and announcements of NAT addresses through the neighbour task's sockets.

use types::{Hop, Instant, MacAddr};

use super::{EventOrigin, NeighborActor};
use crate::io::port::Offload;
use crate::model::routing::ProbeTarget;
use crate::neighbors::path_probes::PROBE_ECHO_ID;

impl NeighborActor {
    /// Sends the ICMP reachability probes of service paths that are due. On a shared interface only the active node
    /// probes, because the source is the virtual address.
    pub(super) fn probe_paths(&mut self, now: Instant) {
        let routing = self.shared.routing.load_full();
        let roles = self.epoch_fences.forwarding_states();
        let all = routing.next_hops.probe_interval_s_by_target.iter();
        let all = all.map(|(target, interval)| (*target, *interval));
        let targets: Vec<_> = all
            .filter(|(target, _)| {
                let interface = self.topology.by_giid(target.hop.interface);
                interface.is_some_and(|it| !it.plan.shared || roles[it.plan.group].is_active())
            })
            .collect();
        for (target, _) in &targets {
            let (interface, ip) = (target.hop.interface, target.hop.neighbor);
            let event = match self.next_hop_mac(target.hop) {
                Some(_) => neighbor::Event::Used { interface, ip },
                None => neighbor::Event::Needed { interface, ip },
            };
            self.handle_neighbor_event(event, EventOrigin::Local, now);
        }
        let probes = &self.shared.path_probes;
        let due = probes.lock().take_due_probes(&targets, now);
        for (target, sequence) in due {
            // A probe that cannot be sent counts as lost.
            self.send_probe(target, sequence);
        }
    }

    fn next_hop_mac(&self, hop: Hop) -> Option<MacAddr> {
        let link = self.topology.by_giid(hop.interface)?.plan.encapsulation;
        link.remote_mac()
            .or_else(|| self.neighbor_cache.lookup(hop.interface, hop.neighbor))
    }

    fn send_probe(
        &mut self,
        ProbeTarget { address, hop }: ProbeTarget,
        sequence: u16,
    ) -> Option<()> {
        let interface = self.topology.by_giid(hop.interface)?;
        let source = self
            .topology
            .router_source(interface, hop.neighbor, address)?
            .ip;
        let from = (interface.source_mac_for_forwarding(address), source);
        let to = (self.next_hop_mac(hop)?, address);
        wire::build::echo_request(&mut self.state.scratch, from, to, (PROBE_ECHO_ID, sequence))?;
        self.tx_ports
            .queue_control_frame(interface.port, &self.state.scratch, Offload::None);
        Some(())
    }

    pub(super) fn announce_nat_addresses(&mut self) {
        let roles = self.epoch_fences.forwarding_states();
        for interface in self.topology.ethernet_interfaces() {
            let role = roles[interface.plan.group];
            let epoch = role.epoch().filter(|_| role.is_active());
            let announcements = &mut self.state.nat_announcements;
            announcements.send_due(interface, epoch, |frame| {
                self.tx_ports
                    .queue_control_frame(interface.port, frame, Offload::None);
            });
        }
    }
}

//! Installs a flow in the fast path's maps after egress.

use session::table::Hit;

use super::{Packet, Pipeline};
use crate::fast_path::FlowEntry;

use crate::neighbors::table::NeighborKey;
use crate::state::offload::{groups, waypoint};
use crate::state::outbox::{Outbox, Stage};

impl<O: Outbox> Pipeline<'_, O> {
    /// Offloads the flow of a forwarded packet, if the session table allows it.
    pub(super) fn offload_flow(&mut self, packet: &Packet<'_>, hit: Hit) {
        let Some(generation) = self.env.generation else {
            return;
        };
        let plain = packet.ip.fragment.is_none() && packet.stage != Stage::Hairpin;
        if !plain || !self.state.table.offload_flow(hit, generation) {
            return;
        }
        self.state.evict_offloaded(self.out);
        if let Some(session) = self.state.table.get(hit.slot) {
            let hop = session.hop(hit.direction);
            let ingress = session.arrives_at(hit.direction);
            // On an asymmetric path, this packet has the MAC address of another interface.
            let expected = self
                .env
                .topology
                .by_giid(ingress)
                .filter(|it| it.port != packet.ingress);
            self.out.offload_flow(&FlowEntry {
                ingress,
                mac: expected.map_or(packet.ip.dst_mac, |it| it.forwarding_mac(packet.ip.dst)),
                arrives: session.key(hit.direction),
                leaves: session.outgoing(hit.direction),
                waypoint: waypoint(session, hit.direction),
                groups: groups(self.env, session, hit.direction),
                neighbor: NeighborKey {
                    interface: hop.interface,
                    ip: hop.neighbor,
                },
            });
        }
    }
}

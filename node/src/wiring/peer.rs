//! Starts the services whose state replicates outside Raft.

use runtime::Subsystem;

use super::SharedHandles;
use crate::address_sets;
use crate::multicast;
use crate::peer::certificates::CertificateReplication;
use crate::peer::leases::DhcpLeaseReplication;
use crate::peer::paths::PeerPathReplication;
use crate::peer::rpc::PeerClient;
use crate::routing::tunnel_networks::TunnelNetworkReplication;
use crate::status::NodeView;

pub(super) fn peer_client(parts: &SharedHandles) -> PeerClient {
    PeerClient {
        site: parts.identity.clone(),
        cluster: parts.cluster.clone(),
    }
}

pub(super) fn start_replicated_services(
    parts: &SharedHandles,
    view: &NodeView,
    subsystem: &mut Subsystem,
) {
    let replicator = &view.peer_replicator;
    let leases = DhcpLeaseReplication::new(view.dhcp.clone(), peer_client(parts));
    replicator.spawn_stream(leases, subsystem);
    replicator.spawn_stream(
        view.uplinks.replication_stream(peer_client(parts)),
        subsystem,
    );
    let ctx = crate::tunnels::TunnelsContext {
        site: parts.identity.clone(),
        clock: parts.clock,
        data_plane: parts.data_plane.clone(),
        roles: parts.roles.clone(),
        running: view.running_config.clone(),
    };
    view.tunnels.start(ctx, subsystem);
    let tunnels = view.tunnels.replication_stream(peer_client(parts));
    replicator.spawn_stream(tunnels, subsystem);
    let paths = PeerPathReplication::new(parts.data_plane.clone(), peer_client(parts));
    replicator.spawn_stream(paths, subsystem);
    let certificates = CertificateReplication::new(view.web.certificates(), peer_client(parts));
    replicator.spawn_stream(certificates, subsystem);
    let bfd_sessions = view.routing_bfd.replication_stream(peer_client(parts));
    replicator.spawn_stream(bfd_sessions, subsystem);
    let (networks, peer) = (parts.tunnel_networks.subscribe(), peer_client(parts));
    replicator.spawn_stream(TunnelNetworkReplication { networks, peer }, subsystem);
    let ctx = multicast::MulticastContext {
        clock: parts.clock,
        data_plane: parts.data_plane.clone(),
        roles: parts.roles.clone(),
        peer: peer_client(parts),
        running: view.running_config.clone(),
        routing: view.routing.clone(),
    };
    view.multicast.start(ctx, replicator, subsystem);
    let ctx = address_sets::AddressSetContext {
        clock: parts.clock,
        punt: parts.data_plane.punt(),
        roles: parts.roles.clone(),
        peer: peer_client(parts),
        running_config: view.running_config.clone(),
        dhcp_learned_resolvers: view.dhcp.watch_dhcp_learned_resolvers(),
    };
    view.address_sets.start(ctx, replicator, subsystem);
}

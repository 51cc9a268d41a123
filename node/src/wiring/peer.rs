//! Starts the services whose state replicates outside Raft.

use runtime::Subsystem;

use super::SharedHandles;
use crate::address_sets;
use crate::multicast;
use crate::peer::leases::LeaseStream;
use crate::peer::replicator::Replicator;
use crate::peer::rpc::PeerClient;
use crate::status::NodeView;

pub(super) fn client(parts: &SharedHandles) -> PeerClient {
    PeerClient {
        site: parts.site.clone(),
        cluster: parts.cluster.clone(),
    }
}

pub(super) fn start_replicator(parts: &SharedHandles, subsystem: &mut Subsystem) -> Replicator {
    Replicator::start(client(parts), parts.clock, subsystem)
}

/// Starts multicast, the address sets and the replication of DHCP leases.
pub(super) fn start_streams(parts: &SharedHandles, view: &NodeView, subsystem: &mut Subsystem) {
    let replicator = &view.replicator;
    let leases = LeaseStream::new(view.dhcp.clone(), client(parts));
    replicator.spawn(leases, subsystem);
    let ctx = multicast::Context {
        clock: parts.clock,
        data_plane: parts.data_plane.clone(),
        roles: parts.roles.clone(),
        peer: client(parts),
        running: view.running.clone(),
        routing: view.routing.clone(),
    };
    view.multicast.start(ctx, replicator, subsystem);
    let ctx = address_sets::Context {
        clock: parts.clock,
        punt: parts.data_plane.punt(),
        roles: parts.roles.clone(),
        peer: client(parts),
        running: view.running.clone(),
        last_resolvers: view.dhcp.last_resolvers(),
    };
    view.address_sets.start(ctx, replicator, subsystem);
}

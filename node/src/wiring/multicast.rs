//! Starts the multicast task.

use runtime::Subsystem;

use super::SharedHandles;
use crate::multicast::MulticastTask;
use crate::peer::rpc::PeerClient;
use crate::status::NodeView;

pub(super) fn start(parts: &SharedHandles, view: &NodeView, subsystem: &mut Subsystem) {
    let task = MulticastTask {
        router: view.multicast.clone(),
        clock: parts.clock,
        data_plane: parts.data_plane.clone(),
        roles: parts.roles.clone(),
        peer: PeerClient {
            site: parts.site.clone(),
            cluster: parts.cluster.clone(),
        },
        running: view.running.clone(),
        routing: view.routing.clone(),
    };
    subsystem.spawn("multicast", task.run(subsystem.shutdown()));
}

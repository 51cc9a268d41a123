//! Starts the task that fills address-sets from host names and URLs.

use runtime::Subsystem;

use super::SharedHandles;
use crate::address_sets::AddressSetTask;
use crate::peer::rpc::PeerClient;
use crate::status::NodeView;

pub(super) fn start(parts: &SharedHandles, view: &NodeView, subsystem: &mut Subsystem) {
    let task = AddressSetTask {
        sets: parts.address_sets.clone(),
        clock: parts.clock,
        punt: parts.data_plane.punt(),
        roles: parts.roles.clone(),
        peer: PeerClient {
            site: parts.site.clone(),
            cluster: parts.cluster.clone(),
        },
        running: view.running.clone(),
        last_resolvers: view.dhcp.last_resolvers(),
    };
    subsystem.spawn("address-sets", task.run(subsystem.shutdown()));
}

//! Determines how the shard that owns a flow is derived from its key.

use svr::waypoint::{HashBucket, WaypointPort, is_virtual};
use types::FlowKey;

use crate::model::plan::Interface;
use crate::state::env::BatchEnv;
use crate::state::steering::SteeringMode;

impl BatchEnv {
    /// Classifies a packet on `interface` as inside, outside, waypoint or aliased, which determines how its shard is
    /// derived from `key`.
    #[inline]
    pub(super) fn steering_mode_for(&self, interface: &Interface, key: &FlowKey) -> SteeringMode {
        if let Some(bucket) = self.shared.steering.bucket_of_translated_flow(key) {
            return SteeringMode::Aliased(bucket);
        }
        match self.hash_bucket_of_waypoint_port(interface, key) {
            Some(bucket) => SteeringMode::Waypoint(bucket),
            None if self.topology.has_source_nat(interface) => SteeringMode::Outside,
            None => SteeringMode::Inside,
        }
    }

    /// The hash bucket encoded in a packet's waypoint port, if the packet is to be treated as SVR traffic.
    #[inline]
    pub(super) fn hash_bucket_of_waypoint_port(
        &self,
        interface: &Interface,
        key: &FlowKey,
    ) -> Option<HashBucket> {
        if is_virtual(key.dst.ip) {
            return WaypointPort::of_arriving_packet(key).map(WaypointPort::hash_bucket);
        }
        let (peers, giid) = (&self.svr_peers, interface.plan.giid);
        peers.is_waypoint_address(giid, key.dst.ip).then_some(())?;
        let bucket = WaypointPort::of_arriving_packet(key)?.hash_bucket();
        // Source NAT uses the same address and port range as waypoints.
        let is_free = || self.shared.steering.inside_endpoint_of(key).is_none();
        let path = peers.path_with_remote_address(giid, key.dst.ip, key.src.ip);
        (path.is_some() || is_free()).then_some(bucket)
    }
}

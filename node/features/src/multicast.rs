//! IGMP, MLD, the routes of PIM and the mDNS relay. The `multicast` crate has their state machines.

mod actor;
mod mdns;
mod metrics;
mod replication;
mod status;

use std::sync::Arc;

use ::multicast::{Router, Snapshot};
use context::{Feature, NodeContext, Setup};
use proto::ops::Stat;
use runtime::watch;
use types::stat::MetricFamily;

use crate::routing::RoutingSnapshot;

#[derive(Clone)]
pub struct Multicast {
    node: NodeContext,
    /// The multicast router's state after its last poll.
    router: watch::Sender<Router>,
    table_changes: watch::Sender<()>,
    /// The peer's last snapshot, for the actor.
    peer_snapshot: watch::Sender<Snapshot>,
    mdns_counters: Arc<mdns::MdnsCounters>,
}

impl Multicast {
    pub(crate) fn start(setup: &mut Setup<'_>, routing: watch::Receiver<RoutingSnapshot>) -> Self {
        let multicast = Self {
            node: setup.node.clone(),
            router: watch::Sender::default(),
            table_changes: watch::Sender::default(),
            peer_snapshot: watch::Sender::default(),
            mdns_counters: Arc::default(),
        };
        mdns::start(
            setup.node,
            Arc::clone(&multicast.mdns_counters),
            setup.subsystem,
        );
        setup.replicate(multicast.clone());
        setup.spawn("multicast", actor::MulticastActor::new(&multicast, routing));
        multicast
    }
}

impl Feature for Multicast {
    fn stats(&self, family: MetricFamily) -> Option<Vec<Stat>> {
        metrics::stats(self, family)
    }
}

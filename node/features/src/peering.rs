//! Reports and replicates the paths to peer routers. The data plane runs them.

mod faults;
mod metrics;
mod replication;
mod status;

use context::faults::FaultCheck;
use context::{Feature, NodeContext, ObjectState, Setup};
use proto::ops::Stat;
use types::stat::MetricFamily;

use self::status::answer_peers;
pub use self::status::path_name;

pub const PEER_PATH_EVENT_PREFIX: &str = "the path to peer";

#[derive(Clone)]
pub struct Peering {
    node: NodeContext,
}

impl Peering {
    pub(crate) fn start(setup: &mut Setup<'_>) -> Self {
        let peering = Self {
            node: setup.node.clone(),
        };
        setup.replicate(peering.clone());
        peering
    }
}

impl Feature for Peering {
    fn fault_check(&self) -> Option<FaultCheck> {
        Some(faults::check(self))
    }

    fn states(&self) -> Vec<ObjectState> {
        status::states(self)
    }

    fn stats(&self, family: MetricFamily) -> Option<Vec<Stat>> {
        metrics::stats(self, family)
    }
}

//! Measures the traffic of the node per service, tenant, interface and client.

mod actor;
mod clients;
mod metrics;
mod status;

use std::collections::VecDeque;
use std::sync::Arc;

use context::peer::PeerCall;
use context::{Feature, NodeContext, Setup};
use proto::ops::Stat;
use runtime::watch;
use types::stat::MetricFamily;

use self::actor::TrafficMeter;
pub use self::actor::{TrafficStats, TrafficSummary};
use self::clients::{ClientMeter, ClientTrafficTable};

/// Fetches the traffic per client that the peer has forwarded.
const CLIENT_TRAFFIC: PeerCall<(), ClientTrafficTable> = PeerCall::new(17);

#[derive(Clone)]
pub struct Traffic {
    node: NodeContext,
    summary: watch::Receiver<TrafficSummary>,
    dhcp: dhcp::Handle,
}

impl Traffic {
    pub(crate) fn start(setup: &mut Setup<'_>, dhcp: dhcp::Handle) -> Self {
        let (node, (sender, summary)) = (
            setup.node.clone(),
            watch::channel(TrafficSummary::default()),
        );
        let meter = TrafficMeter {
            site: node.identity.clone(),
            clock: node.clock,
            data_plane: node.data_plane.clone(),
            running: node.running_config.clone(),
            summary: sender,
            samples: VecDeque::new(),
            sampled_at: node.clock.now(),
            clients: ClientMeter::default(),
        };
        setup.spawn("traffic meter", meter);
        setup
            .peer_handlers
            .answer(CLIENT_TRAFFIC, &summary, |summary, ()| {
                ClientTrafficTable::clone(&summary.get().clients)
            });
        Self {
            node,
            summary,
            dhcp,
        }
    }

    pub fn get(&self) -> Arc<TrafficSummary> {
        self.summary.get()
    }

    pub fn watch(&self) -> watch::Receiver<TrafficSummary> {
        self.summary.clone()
    }
}

impl Feature for Traffic {
    fn stats(&self, family: MetricFamily) -> Option<Vec<Stat>> {
        metrics::stats(self, family)
    }
}

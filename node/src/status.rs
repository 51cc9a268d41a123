//! Read-only queries over [`NodeView`], shared by the API, monitoring and telemetry.
//!
//! Replies are built from snapshots, so a query cannot block the node.

pub(crate) mod alarms;
pub(crate) mod certificate;
pub(crate) mod cluster;
pub(crate) mod drift;
mod explain;
pub(crate) mod faults;
pub(crate) mod firewall;
pub(crate) mod flows;
pub(crate) mod ha;
pub(crate) mod history;
pub(crate) mod host_limits;
pub(crate) mod interfaces;
pub(crate) mod links;
pub(crate) mod members;
pub(crate) mod platform;
pub(crate) mod quorum;
pub(crate) mod readings;
pub(crate) mod redundancy;
pub(crate) mod sessions;
pub(crate) mod stats;
pub(crate) mod tables;
pub(crate) mod threads;
pub(crate) mod trace;
pub(crate) mod vrrp;

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use ::ha::FailoverHistory;
use config::Valid;
use context::NodeContext;
use features::Features;
use ops::ApiError;
use ops::web::WebSettings;
use proto::call::Call;
use runtime::watch;

use crate::health::HealthSnapshot;
use crate::health::conditions::TrackedConditionStatus;
use crate::process::threads::ThreadStats;
use crate::records::MonitoringReader;
use crate::redundancy::placement;

/// An API call that only reads the [`NodeView`]. See [`ops::Handler`] for the contract.
pub(crate) trait Query: Call {
    fn answer(self, ctx: &NodeView) -> impl Future<Output = Result<Self::Reply, ApiError>> + Send;
}

/// The state of a running node, for status queries, monitoring and telemetry.
///
/// It dereferences to the [`NodeContext`] that features also see.
#[derive(Clone)]
pub(crate) struct NodeView {
    pub(crate) node: NodeContext,
    pub(crate) features: Arc<Features>,
    pub(crate) actors: runtime::ActorHealthRegistry,
    pub(crate) config_cache: crate::configuration::cache::ConfigCache,
    /// The configuration at process start. It still applies to the settings whose change needs a restart.
    pub(crate) startup_config: Arc<Valid>,
    pub(crate) health: watch::Receiver<HealthSnapshot>,
    /// The failover timeline of each redundancy group, in group order.
    pub(crate) timelines: Vec<watch::Receiver<FailoverHistory>>,
    pub(crate) thread_stats: watch::Receiver<ThreadStats>,
    /// The quorum monitor's status; `None` on a single-node router.
    pub(crate) quorum: watch::Receiver<Option<crate::quorum::QuorumStatus>>,
    /// The placement status of each redundancy group, in group order.
    pub(crate) role_placements: Vec<watch::Receiver<placement::PlacementStatus>>,
    pub(crate) tracked_conditions: watch::Receiver<Vec<TrackedConditionStatus>>,
    pub(crate) peer_replicator: context::peer::replicator::Replicator,
    pub(crate) web: ops::web::WebServerHandle,
    pub(crate) monitoring: MonitoringReader,
    pub(crate) service_fault_report: watch::Sender<context::faults::ServiceHealthReport>,
    /// Why SNMP does not work although it is configured, written by the SNMP actor.
    pub(crate) snmp_fault: watch::Sender<Option<String>>,
    pub(crate) exporter: telemetry::Exporter,
}

impl Deref for NodeView {
    type Target = NodeContext;

    fn deref(&self) -> &NodeContext {
        &self.node
    }
}

impl DerefMut for NodeView {
    fn deref_mut(&mut self) -> &mut NodeContext {
        &mut self.node
    }
}

impl NodeView {
    /// The metric retention tiers that the running configuration enables.
    pub(crate) fn retention_tiers(&self) -> Vec<types::retention::Retention> {
        let valid = self.valid_config();
        let router = valid.router(&self.identity.router);
        router.map_or_else(Vec::new, |it| it.monitoring.retention_tiers.clone())
    }

    pub(crate) fn api_settings(&self) -> Option<WebSettings> {
        let peer = self.identity.peer().map(|peer| peer.name.to_string());
        let valid = self.valid_config();
        let router = valid.router(&self.identity.router)?;
        let mut settings = plan::management::api_settings(router, &self.identity.node, peer)?;
        let services = self.features.local_services.get();
        settings.certificates.router_address_by_internal = services.web_addresses.clone();
        let named = self
            .features
            .acme
            .certificate()
            .filter(|_| router.api.acme.is_some());
        settings.certificates.named = named.map(|(names, pem)| (names, ops::web::KeyAndChain(pem)));
        settings.extra_listen_addresses = services.web_endpoints(settings.listen);
        settings.offers_openid = valid.authority().user_access.openid.is_some();
        Some(settings)
    }
}

//! Read-only queries over [`NodeView`], shared by the API, monitoring and telemetry.
//!
//! Replies are built from snapshots, so a query cannot block the node.

pub(crate) mod alarms;
pub(crate) mod certificate;
mod clients;
pub(crate) mod cluster;
pub(crate) mod dhcp;
pub(crate) mod dhcp_client;
mod dhcp_server_stats;
pub(crate) mod dns;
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
pub(crate) mod multicast;
mod peer_keys;
pub(crate) mod peers;
pub(crate) mod platform;
pub(crate) mod quorum;
pub(crate) mod readings;
pub(crate) mod redundancy;
pub(crate) mod routes;
pub(crate) mod routing;
pub(crate) mod service_paths;
pub(crate) mod sessions;
mod shaping;
pub(crate) mod stats;
pub(crate) mod tables;
pub(crate) mod threads;
pub(crate) mod trace;
pub(crate) mod tunnels;
pub(crate) mod uplinks;
pub(crate) mod vrrp;

use std::sync::Arc;

use ::ha::FailoverHistory;
use config::Valid;
use ops::ApiError;
use ops::web::WebSettings;
use proto::call::Call;
use raft::Cluster;
use runtime::{Clock, watch};
use types::Giid;

use crate::configuration::running::RunningConfig;
use crate::health::HealthSnapshot;
use crate::health::conditions::TrackedConditionStatus;
use crate::peer::rpc::is_reachable;
use crate::plan;
use crate::process::format;
use crate::process::site::NodeIdentity;
use crate::process::threads::ThreadStats;

use crate::records::MonitoringReader;
use crate::redundancy::placement;
use crate::replication::drift::DriftStatus;
use crate::roles::GroupRoles;

/// An API call that only reads the [`NodeView`]. See [`ops::Handler`] for the contract.
pub(crate) trait Query: Call {
    fn answer(self, ctx: &NodeView) -> impl Future<Output = Result<Self::Reply, ApiError>> + Send;
}

/// The state of a running node, for status queries, monitoring and telemetry.
///
/// It holds no command channel of the node's tasks. Its handles to other crates are shared; this module only reads them.
#[derive(Clone)]
pub(crate) struct NodeView {
    pub(crate) identity: NodeIdentity,
    pub(crate) clock: Clock,
    pub(crate) actors: runtime::ActorHealthRegistry,
    pub(crate) cluster: Cluster,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) roles: GroupRoles,
    pub(crate) running_config: watch::Receiver<RunningConfig>,
    pub(crate) config_cache: crate::configuration::cache::ConfigCache,
    /// The configuration at process start. It still applies to the settings whose change needs a restart.
    pub(crate) startup_config: Arc<Valid>,
    pub(crate) health: watch::Receiver<HealthSnapshot>,
    pub(crate) session_drift: watch::Receiver<DriftStatus>,
    /// The failover timeline of each redundancy group, in group order.
    pub(crate) timelines: Vec<watch::Receiver<FailoverHistory>>,
    pub(crate) thread_stats: watch::Receiver<ThreadStats>,
    /// The quorum monitor's status; `None` on a single-node router.
    pub(crate) quorum: watch::Receiver<Option<crate::quorum::QuorumStatus>>,
    /// The placement status of each redundancy group, in group order.
    pub(crate) role_placements: Vec<watch::Receiver<placement::PlacementStatus>>,
    pub(crate) routing: watch::Receiver<crate::routing::RoutingSnapshot>,
    pub(crate) routing_bfd: crate::routing::bfd::BfdHandle,
    pub(crate) tunnel_networks:
        watch::Sender<crate::routing::tunnel_networks::LearnedTunnelNetworks>,
    pub(crate) tracked_conditions: watch::Receiver<Vec<TrackedConditionStatus>>,
    pub(crate) address_sets: crate::address_sets::AddressSets,
    pub(crate) dhcp: crate::dhcp::DhcpHandle,
    pub(crate) tunnels: crate::tunnels::TunnelsHandle,
    pub(crate) uplinks: crate::uplinks::UplinksHandle,
    pub(crate) multicast: crate::multicast::MulticastHandle,
    pub(crate) peer_replicator: crate::peer::replicator::Replicator,
    pub(crate) web: ops::web::WebServerHandle,
    pub(crate) local_services: watch::Receiver<crate::local_services::LocalServicesStatus>,
    pub(crate) monitoring: MonitoringReader,
    /// The status of each session record collector, written by the export thread.
    pub(crate) session_record_collectors: watch::Sender<Vec<proto::ops::RecordCollector>>,
    pub(crate) service_fault_report: watch::Sender<crate::health::measured::ServiceHealthReport>,
    /// Why SNMP does not work although it is configured, written by the SNMP actor.
    pub(crate) snmp_fault: watch::Sender<Option<String>>,
    pub(crate) exporter: telemetry::Exporter,
}

impl NodeView {
    pub(crate) fn valid_config(&self) -> Arc<Valid> {
        Arc::clone(&self.running_config.get().valid)
    }

    /// The metric retention tiers that the running configuration enables.
    pub(crate) fn retention_tiers(&self) -> Vec<types::retention::Retention> {
        let valid = self.valid_config();
        let router = valid.router(&self.identity.router);
        router.map_or_else(Vec::new, |it| it.monitoring.retention_tiers.clone())
    }

    /// The configured name of an interface, or its global ID if the running plan lacks it.
    pub(crate) fn interface_name(&self, giid: Giid) -> String {
        format::interface_display_name(&self.data_plane, giid)
    }

    pub(crate) fn unix_nanos_text(&self, at: types::Instant) -> String {
        self.clock.unix_nanos(at).to_string()
    }

    pub(crate) fn unix_ms(&self, at: types::Instant) -> u64 {
        self.clock.unix_nanos(at) / 1_000_000
    }

    pub(crate) fn peer_clock_ahead_us(&self) -> Option<i64> {
        let group = self.roles.first_group_status()?;
        crate::peer::clock_offset::peer_clock_ahead_us(&group, &self.cluster.state, self.clock)
    }

    /// Whether the cluster member `name` has replied recently.
    pub(crate) fn is_member_reachable(&self, name: &str) -> bool {
        is_reachable(&self.cluster, name)
    }

    pub(crate) fn api_settings(&self) -> Option<WebSettings> {
        let peer = self.identity.peer().map(|peer| peer.name.to_string());
        let valid = self.valid_config();
        let router = valid.router(&self.identity.router)?;
        let mut settings = plan::management::api_settings(router, &self.identity.node, peer)?;
        let services = self.local_services.get();
        settings.certificates.router_address_by_internal = services.web_addresses.clone();
        settings.extra_listen_addresses = services.web_endpoints(settings.listen);
        Some(settings)
    }
}

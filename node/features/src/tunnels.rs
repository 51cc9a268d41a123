//! Runs the VPN tunnels on the active node, and keeps them ready on the standby.
//!
//! ```text
//! configuration, role, uplinks ──► desired state ──► one actor per tunnel
//!                                       ▲                   │ status
//!                     peer ◄──────► records ◄───────────────┘
//!                                       └──► routing, faults, `show tunnels`
//! ```
//!
//! `docs/design/tunnels.md` gives the reasons.

mod actor;
mod faults;
mod instance;
mod metrics;
mod records;
mod replication;
mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use context::faults::FaultCheck;
use context::shared_state::{Shared, SharedState};
use context::{Feature, NodeContext, ObjectState, Setup};
use proto::ops::Stat;
use runtime::watch;
use tunnel::{AssignedAddresses, PeerStatus};
use types::stat::MetricFamily;
use types::{Giid, Name};

use self::records::Records;

/// The fault of a tunnel whose actor has not reported that it is ready.
const NOT_STARTED: &str = "it has not started yet";

/// Whether this node can run a tunnel.
#[derive(Clone, Debug, Eq, PartialEq)]
struct Readiness {
    implementation: &'static str,
    fault: Option<String>,
    radius_error: Option<String>,
}

#[derive(Clone)]
pub struct Tunnels {
    node: NodeContext,
    records: watch::Sender<Records>,
    /// The other node's last records; empty while it is unreachable.
    peer_records: watch::Sender<Records>,
    /// Signals the changes of `records` that a takeover depends on. Counters wait for the next refresh.
    urgent_changes: watch::Sender<()>,
    readiness: watch::Sender<BTreeMap<Giid, Readiness>>,
    down: watch::Sender<BTreeSet<Giid>>,
    addresses: SharedState<Self>,
    client_addresses: watch::Sender<BTreeMap<Giid, Vec<IpAddr>>>,
    network: Arc<dyn remote::Network>,
}

impl Shared for Tunnels {
    /// By the name of the tunnel.
    type Value = BTreeMap<String, AssignedAddresses>;

    const CALL_NUMBER: u8 = 30;
    const FILE: &'static str = "tunnel-addresses.json";
    const ACTOR_NAME: &'static str = "tunnel address replication";
    const METRIC_LABEL: &'static str = "tunnel-addresses";
}

impl Tunnels {
    /// `down` receives the tunnels that carry nothing, because they are disabled or all their peers have failed.
    pub(crate) fn start(
        setup: &mut Setup<'_>,
        outbound: crate::outbound::Outbound,
        down: watch::Sender<BTreeSet<Giid>>,
    ) -> Self {
        let tunnels = Self {
            node: setup.node.clone(),
            records: watch::Sender::default(),
            peer_records: watch::Sender::default(),
            urgent_changes: watch::Sender::default(),
            readiness: watch::Sender::default(),
            down,
            addresses: SharedState::start(setup),
            client_addresses: watch::Sender::default(),
            network: Arc::new(outbound),
        };
        let shutdown = setup.subsystem.shutdown();
        setup.spawn(
            "tunnels",
            actor::TunnelsActor::new(tunnels.clone(), shutdown),
        );
        setup.replicate(tunnels.clone());
        tunnels
    }

    /// The addresses that OpenVPN servers have last assigned to the router.
    pub fn watch_assigned_addresses(&self) -> watch::Receiver<BTreeMap<Giid, Vec<IpAddr>>> {
        self.client_addresses.subscribe()
    }

    /// Why the IPsec tunnel called `name` would drop a packet between these addresses, if it would. The
    /// associations of a `candidate` count as up.
    pub fn explain_missing_association(
        &self,
        candidate: Option<&config::Valid>,
        name: &Name,
        source: IpAddr,
        destination: IpAddr,
    ) -> Option<String> {
        let (valid, records) = (self.node.valid_config(), self.records.get());
        let own = &self.node.identity.router;
        let tunnel = candidate
            .map_or_else(|| valid.router(own), |it| it.router(own))?
            .tunnels
            .iter()
            .find(|it| it.name == *name)?;
        let pairs = &tunnel.ipsec()?.subnet_pairs;
        let matching = pairs
            .iter()
            .filter(|it| it.local.contains(&source) && it.remote.contains(&destination));
        let networks = tunnel
            .remote_networks
            .iter()
            .filter(|it| pairs.is_empty() && it.contains(&destination));
        let names: Vec<_> = matching
            .map(|it| it.name.to_string())
            .chain(networks.map(ToString::to_string))
            .collect();
        let Some(first) = names.first() else {
            return (!pairs.is_empty()).then(|| format!("no subnet-pair of tunnel {name} is for {source} and {destination}, so the tunnel drops the packet"));
        };
        let peers = &records
            .get(&tunnel.giid)
            .filter(|_| candidate.is_none())?
            .peers;
        let has_failed = |pair| {
            peers
                .get(&PeerStatus::pair_name(name, pair))
                .is_some_and(|it| it.failure.is_some())
        };
        names.iter().all(has_failed).then(|| {
            format!("tunnel {name} has no security association for {first}, and drops the packet")
        })
    }
}

impl Feature for Tunnels {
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

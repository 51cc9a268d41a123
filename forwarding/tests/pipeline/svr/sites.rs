//! The configuration of the two test routers.
//!
//! ```text
//!  client ── LAN [branch] WAN 203.0.113.1 ── (NAT .7) ── 203.0.113.2 WAN [hub] DMZ ── server
//!                         DMZ 198.19.0.1 ─────────────── 198.19.0.2  LAN
//! ```

use std::sync::Arc;
use std::time::Duration;

use fib::{Fib, Origin, Path, Target};
use forwarding::Plan;
use session::policy::{
    AccessRule, DefaultAccess, MidFlowTcpHandling, PolicyInput, ServiceInput, ServiceRouting,
};
use svr::{
    LostSessionDetection, PathFailoverMode, PathPlan, PathPreference, PathTimers, SecurityPolicy,
    Sla,
};
use types::peering::PeerConnectivity;
use types::{Giid, InterfaceAddress, Name, NodeId};
use wire::svr::MetadataKey;
use wire::svr::payload::Secret;

use super::key_settings::TrustSettings;
use crate::support;

pub(super) const BRANCH_IP: &str = "203.0.113.1";
pub(super) const HUB_IP: &str = "203.0.113.2";
pub(super) const NAT_PUBLIC_IP: &str = "203.0.113.7";
pub(super) const BRANCH_V6: &str = "2001:db8:2::1";
pub(super) const HUB_V6: &str = "2001:db8:2::2";
pub(super) const BRANCH_SPARE_PATH_IP: &str = "198.19.0.1";
pub(super) const HUB_SPARE_PATH_IP: &str = "198.19.0.2";

/// The settings of the branch and the hub that vary between tests.
#[derive(Clone, Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "the settings are independent"
)]
pub(super) struct SiteSettings {
    pub workers: usize,
    pub lost_session_detection: LostSessionDetection,
    pub resiliency: PathFailoverMode,
    pub sla: Option<Sla>,
    /// Whether the first path's IPv4 traffic passes through a NAT.
    pub first_path_has_nat: bool,
    /// The `peer-connectivity` of both routers. With `Auto`, the branch is outbound-only behind the NAT.
    pub connectivity: PeerConnectivity,
    /// Whether the hub applies source NAT towards the server.
    pub hub_applies_source_nat: bool,
    /// The tenant that the hub's access policy allows. The client belongs to `staff`.
    pub allowed_tenant: &'static str,
    /// The branch's configured router name, which may differ from the peering name by which the hub identifies it.
    pub branch_router_name: &'static str,
    /// The IDs of the metadata keys; the first key signs.
    pub metadata_key_ids: Vec<u32>,
    /// The waypoint port range of each path.
    pub waypoint_ports: core::ops::RangeInclusive<u16>,
    pub max_sessions_per_path: usize,
    pub signatures_expire: bool,
    pub keepalive_interval: Option<Duration>,
    /// The payload encryption secrets; the services are encrypted if there are any.
    pub payload_secrets: Vec<&'static str>,
    /// Whether the hub's hosts may also open connections to the branch's IPv4 network.
    pub has_service_at_branch: bool,
    pub branch_trust: TrustSettings,
    pub hub_trust: TrustSettings,
}

impl Default for SiteSettings {
    fn default() -> Self {
        Self {
            workers: 3,
            lost_session_detection: LostSessionDetection::PacketBased,
            resiliency: PathFailoverMode::Failover,
            sla: None,
            first_path_has_nat: true,
            connectivity: PeerConnectivity::Bidirectional,
            hub_applies_source_nat: false,
            allowed_tenant: "staff",
            branch_router_name: "branch",
            metadata_key_ids: vec![1],
            waypoint_ports: 16_384..=65_535,
            max_sessions_per_path: 50_000,
            signatures_expire: true,
            keepalive_interval: None,
            payload_secrets: Vec::new(),
            has_service_at_branch: false,
            branch_trust: TrustSettings::default(),
            hub_trust: TrustSettings::default(),
        }
    }
}

impl SiteSettings {
    pub(super) fn branch_plan(&self, node: u8) -> Plan {
        let preference = PathPreference {
            peers: vec!["hub".into()],
            path_label_costs: vec![("v2".into(), Some(1))],
            sla: self.sla,
            resiliency: self.resiliency,
        };
        let addresses = [
            &["192.0.2.1", "2001:db8:1::1"][..],
            &[BRANCH_IP, BRANCH_V6],
            &[BRANCH_SPARE_PATH_IP],
        ];
        let mut plan = router_plan(
            node,
            self.workers,
            addresses,
            &ServiceRouting::SvrPeers(preference),
            self.has_service_at_branch.then_some(&ServiceRouting::Fib),
            "staff",
        );
        plan.interfaces[0].tenant = Some("staff".into());
        let paths = [
            (2, BRANCH_IP, HUB_IP),
            (2, BRANCH_V6, HUB_V6),
            (3, BRANCH_SPARE_PATH_IP, HUB_SPARE_PATH_IP),
        ];
        plan.svr_peers = self.svr_plan(["branch", self.branch_router_name, "hub"], paths);
        self.branch_trust.apply_to(&mut plan);
        plan
    }

    pub(super) fn hub_plan(&self) -> Plan {
        let addresses = [
            &[HUB_SPARE_PATH_IP][..],
            &[HUB_IP, HUB_V6],
            &["198.51.100.1", "2001:db8:3::1"],
        ];
        let to_branch = ServiceRouting::SvrPeers(PathPreference {
            peers: vec!["branch".into()],
            resiliency: self.resiliency,
            ..PathPreference::default()
        });
        let mut plan = router_plan(
            1,
            self.workers,
            addresses,
            &ServiceRouting::Fib,
            self.has_service_at_branch.then_some(&to_branch),
            self.allowed_tenant,
        );
        plan.interfaces[2].tenant = self.has_service_at_branch.then(|| "staff".into());
        plan.seed = 8;
        plan.interfaces[2].is_source_nat_enabled = self.hub_applies_source_nat;
        let branch = if self.first_path_has_nat {
            NAT_PUBLIC_IP
        } else {
            BRANCH_IP
        };
        let paths = [
            (2, HUB_IP, branch),
            (2, HUB_V6, BRANCH_V6),
            (1, HUB_SPARE_PATH_IP, BRANCH_SPARE_PATH_IP),
        ];
        plan.svr_peers = self.svr_plan(["hub", "hub", "branch"], paths);
        self.hub_trust.apply_to(&mut plan);
        plan
    }

    fn svr_plan(
        &self,
        [name, router, peer]: [&str; 3],
        paths: [(u16, &str, &str); 3],
    ) -> Arc<svr::Plan> {
        let keys = self.metadata_key_ids.iter();
        let security = Arc::new(SecurityPolicy {
            name: "lab".into(),
            authentication_keys: keys
                .map(|id| (*id, MetadataKey::derive(&format!("secret {id}"))))
                .collect(),
            signatures_expire: self.signatures_expire,
            encrypts_attributes: true,
        });
        let path = |(giid, local, remote): (u16, &str, &str)| PathPlan {
            peer: peer.into(),
            interface: Giid(giid),
            interface_name: format!("if{giid}").into(),
            local_ip: local.parse().unwrap(),
            remote_ip: remote.parse().unwrap(),
            peer_interface: None,
            connectivity: self.connectivity,
            gateway: None,
            path_label: Some(format!("v{giid}").into()),
            cost: 0,
            responder_ports: self.waypoint_ports.clone(),
            max_sessions: self.max_sessions_per_path,
            nat_keepalive_interval: self.keepalive_interval,
            timers: PathTimers {
                desired_min_tx: Duration::from_millis(100),
                required_min_rx: Duration::from_millis(100),
                detect_mult: 3,
                hold_down: Duration::from_secs(2),
                test_interval: Duration::from_secs(1),
                probes_per_test: 4,
            },
            security: Arc::clone(&security),
        };
        let secrets: Arc<[Secret]> = self
            .payload_secrets
            .iter()
            .copied()
            .map(Secret::new)
            .collect();
        let services = ["files", "files6"]
            .into_iter()
            .chain(self.has_service_at_branch.then_some("desks"))
            .filter(|_| !secrets.is_empty());
        Arc::new(svr::Plan {
            encryption_secrets_by_service: services
                .map(|it| (it.into(), Arc::clone(&secrets)))
                .collect(),
            peering_name: name.into(),
            trust: svr::PeerTrust {
                payload_secrets_by_policy: [("lab".into(), [Secret::new("secret 1")].into())]
                    .into(),
                ..svr::PeerTrust::default()
            },
            router_name: router.into(),
            lost_session_detection: self.lost_session_detection,
            paths: paths.map(path).map(Arc::new).into(),
            ..svr::Plan::default()
        })
    }
}

fn router_plan(
    node: u8,
    workers: usize,
    addresses: [&[&str]; 3],
    route: &ServiceRouting,
    route_to_branch: Option<&ServiceRouting>,
    allowed_tenant: &str,
) -> Plan {
    let mut plan = support::plan(NodeId(node), workers);
    let mut fib = Fib::default();
    for (interface, addresses) in plan.interfaces.iter_mut().zip(addresses) {
        let address = |ip: &&str| InterfaceAddress {
            ip: ip.parse().unwrap(),
            prefix_len: if ip.contains(':') { 64 } else { 24 },
            utility: None,
        };
        interface.addresses = addresses.iter().map(address).collect();
        interface.mtu = 1_500;
        for address in &interface.addresses {
            let path = Path::new(
                Origin::Connected,
                0,
                Target::single_hop(interface.giid, None),
            );
            fib.insert_if_better(address.subnet().unwrap(), path);
        }
    }
    let service = |name: &str, prefix: &str, route: &ServiceRouting| ServiceInput {
        name: name.into(),
        default_access: DefaultAccess::Private,
        prefixes: vec![prefix.parse().unwrap()],
        transports: Vec::new(),
        access: vec![AccessRule {
            tenant: Some(Name::from(allowed_tenant)),
            prefix: None,
            allow: true,
        }],
        allows_source_nat: !prefix.contains(':'),
        routing: route.clone(),
        mid_flow_tcp_handling: MidFlowTcpHandling::Reset,
    };
    let mut services = vec![
        service("files", "198.51.100.0/24", route),
        service("files6", "2001:db8:3::/64", route),
        service("outside", "203.0.113.0/24", &ServiceRouting::Fib),
    ];
    services.extend(route_to_branch.map(|route| service("desks", "192.0.2.0/24", route)));
    Plan {
        policy: Arc::new(session::Policy::new(PolicyInput {
            services,
            ..PolicyInput::default()
        })),
        fib: Arc::new(fib),
        limits: types::SessionLimits::with_capacity(20_000),
        ..plan
    }
}

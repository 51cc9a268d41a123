//! A simulated hub and two branches, whose WAN ports share one link.
//!
//! ```text
//!  198.18.1.9 ── [east] .11 ── (NAT .21) ──┬── (NAT .22) ── .12 [west] ── 198.18.2.9
//!                                          └── .2 [hub] ── 198.18.0.9
//! ```
//!
//! The service `files` covers all three sites. Each router also has a next hop to [`FAR_HOST`] on its DMZ port.

use std::collections::{BTreeMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use fib::{Fib, Origin, Path, Target};
use forwarding::{NextHopLiveness, Plan, Routing};
use ipnet::IpNet;
use session::policy::{
    AccessRule, DefaultAccess, PeerAndLocalOrder, PeerRoutes, Policy, PolicyInput, ServiceInput,
};
use svr::{LostSessionDetection, PathPlan, PathPreference};
use types::peering::PeerConnectivity;
use types::{FlowKey, Giid, InterfaceAddress, Name, NodeId};
use wire::rewrite;

use super::sites::SiteSettings;
use super::world::{ACK, MUST_BE_ENCRYPTED_PAYLOAD, SYN, parse_ip_packet, payload_of};
use crate::support::frames::FrameBuilder;
use crate::support::rules::public_service;
use crate::support::{
    self, CLIENT_MAC, DMZ_HOST, DMZ_MAC, EPOCH, LAN, LAN_VIRTUAL_MAC, LAN_VIRTUAL_MAC_V6,
    TestBench, WAN, WAN_VIRTUAL_MAC,
};

pub(super) const HUB: usize = 0;
pub(super) const EAST: usize = 1;
pub(super) const WEST: usize = 2;
pub(super) const NAMES: [&str; 3] = ["hub", "east", "west"];
pub(super) const HOSTS: [&str; 3] = ["198.18.0.9", "198.18.1.9", "198.18.2.9"];
const HOSTS_V6: [&str; 3] = ["2001:db8:a::9", "2001:db8:a:1::9", "2001:db8:a:2::9"];
pub(super) const FAR_HOST: &str = "198.19.0.7";
const TIME_STEP_MS: u64 = 50;
const WAN_IPS: [&str; 3] = ["203.0.113.2", "203.0.113.11", "203.0.113.12"];
const NAT_IPS: [&str; 3] = ["203.0.113.20", "203.0.113.21", "203.0.113.22"];
pub(super) const WAN_GATEWAY: &str = "203.0.113.10";

/// The settings that vary between tests.
#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    pub is_encrypted: bool,
    /// Whether each router is behind a NAT that passes only the flows that the router has opened.
    pub has_nat: [bool; 3],
    pub detection: LostSessionDetection,
}

pub(super) struct ThreeRouters {
    pub setup: Setup,
    pub routers: [TestBench; 3],
    /// Whether each router's WAN link drops all frames.
    pub is_cut_off: [bool; 3],
    /// The frames that each router has sent to its LAN or DMZ.
    pub delivered: [Vec<Vec<u8>>; 3],
    nat_flows: HashSet<FlowKey>,
}

impl Setup {
    pub(super) const PLAIN: Self = Self {
        is_encrypted: false,
        has_nat: [false; 3],
        detection: LostSessionDetection::PacketBased,
    };
    pub(super) const ENCRYPTED_BEHIND_NATS: Self = Self {
        is_encrypted: true,
        has_nat: [false, true, true],
        ..Self::PLAIN
    };
    /// Every form of the two legs: translated, encrypted, multiplexed, and one translated with one tunnelled.
    pub(super) const ALL: [Self; 4] = [
        Self::PLAIN,
        Self {
            is_encrypted: true,
            ..Self::PLAIN
        },
        Self::ENCRYPTED_BEHIND_NATS,
        Self {
            has_nat: [false, false, true],
            ..Self::PLAIN
        },
    ];

    pub(super) fn plan(self, site: usize) -> Plan {
        let mut plan = support::plan(NodeId(1), 2);
        let lan = [HOSTS[site], HOSTS_V6[site]].map(|it| it[..it.len() - 1].to_owned() + "1");
        let address = |ip: &str| InterfaceAddress {
            ip: ip.parse().unwrap(),
            prefix_len: if ip.contains(':') { 64 } else { 24 },
            utility: None,
        };
        plan.interfaces[0].addresses = lan.iter().map(|it| address(it)).collect();
        plan.interfaces[0].tenant = Some("staff".into());
        plan.interfaces[1].addresses = vec![address(WAN_IPS[site])];
        let mut fib = Fib::default();
        for interface in &plan.interfaces {
            for address in &interface.addresses {
                let path = Path::new(
                    Origin::Connected,
                    0,
                    Target::single_hop(interface.giid, None),
                );
                fib.insert_if_better(address.subnet().unwrap(), path);
            }
        }
        let gateway = Target::single_hop(Giid(2), WAN_GATEWAY.parse().ok());
        let default = Path::new(Origin::Static, 5, gateway);
        fib.insert_if_better("0.0.0.0/0".parse().unwrap(), default);
        Plan {
            seed: 7 + site as u64,
            policy: Arc::new(sites_policy(site, &peers_of(site), "staff")),
            fib: Arc::new(fib),
            svr_peers: Arc::new(self.svr_plan(site)),
            site_networks: Arc::new(forwarding::model::site_networks::SiteNetworks {
                uplinks: [Giid(2)].into(),
                private: session::policy::RangeSet::of_prefixes(HOSTS.map(|it| ip(it).into())),
                ..Default::default()
            }),
            ..plan
        }
    }

    fn svr_plan(self, site: usize) -> svr::Plan {
        let settings = SiteSettings {
            lost_session_detection: self.detection,
            payload_secrets: Vec::from_iter(self.is_encrypted.then_some("payload secret")),
            ..SiteSettings::default()
        };
        let template = settings.hub_plan().svr_peers;
        let path = |peer: usize| PathPlan {
            peer: NAMES[peer].into(),
            local_ip: ip(WAN_IPS[site]),
            remote_ip: self.public_ip(peer),
            connectivity: PeerConnectivity::Auto,
            ..PathPlan::clone(&template.paths[0])
        };
        svr::Plan {
            peering_name: NAMES[site].into(),
            router_name: NAMES[site].into(),
            paths: peers_of(site).into_iter().map(path).map(Arc::new).collect(),
            ..svr::Plan::clone(&template)
        }
    }

    fn public_ip(self, site: usize) -> IpAddr {
        let addresses = if self.has_nat[site] { NAT_IPS } else { WAN_IPS };
        ip(addresses[site])
    }
}

fn peers_of(site: usize) -> Vec<usize> {
    if site == HUB {
        vec![EAST, WEST]
    } else {
        vec![HUB]
    }
}

/// The policy that routes `files` by the FIB and to `peers`. The hub knows the prefixes of its peers.
pub(super) fn sites_policy(site: usize, peers: &[usize], allowed_tenant: &str) -> Policy {
    let subnets = |peer: &usize| {
        let own = [(HOSTS[*peer], 24), (HOSTS_V6[*peer], 64)].into_iter();
        let own = own.map(|(host, length)| IpNet::new(ip(host), length).unwrap().trunc());
        (NAMES[*peer].into(), own.filter(|_| site == HUB).collect())
    };
    let prefixes: BTreeMap<Name, Vec<IpNet>> = peers.iter().map(subnets).collect();
    let preference = PathPreference {
        peers: prefixes.keys().cloned().collect(),
        ..PathPreference::default()
    };
    let order = PeerAndLocalOrder::default();
    let routes = PeerRoutes::new(&preference, |peer| prefixes[peer].as_slice(), order);
    let files = ServiceInput {
        name: "files".into(),
        default_access: DefaultAccess::Private,
        prefixes: vec![
            "198.18.0.0/16".parse().unwrap(),
            "2001:db8:a::/48".parse().unwrap(),
        ],
        access: vec![AccessRule {
            tenant: Some(allowed_tenant.into()),
            prefix: None,
            allow: true,
        }],
        ..public_service("198.18.0.0/16", Vec::new())
    };
    policy_with_peers(files, routes)
}

pub(super) fn policy_with_peers(service: ServiceInput, routes: PeerRoutes) -> Policy {
    let by_service = BTreeMap::from([(service.name.clone(), routes)]);
    let input = PolicyInput {
        services: vec![service],
        ..PolicyInput::default()
    };
    Policy::new(input).with_peer_routes(by_service)
}

impl ThreeRouters {
    /// Starts the routers, and runs them until their paths are up and their start is over.
    pub(super) fn new(setup: Setup) -> Self {
        let mut world = Self {
            setup,
            routers: [HUB, EAST, WEST].map(|site| start_router(setup.plan(site), site, None)),
            is_cut_off: [false; 3],
            delivered: Default::default(),
            nat_flows: HashSet::new(),
        };
        world.run_for_ms(7_000);
        world
    }

    pub(super) fn run_for_ms(&mut self, ms: u64) {
        for _ in 0..ms / TIME_STEP_MS {
            for router in &mut self.routers {
                router.advance(Duration::from_millis(TIME_STEP_MS));
                for shard in &mut router.shards {
                    shard.expire_sessions_and_frames(&mut router.outbox);
                    shard.revalidate_next_batch(&mut router.outbox);
                }
            }
            self.deliver_all();
        }
    }

    pub(super) fn restart(&mut self, site: usize) {
        let former = Some(&self.routers[site]);
        self.routers[site] = start_router(self.setup.plan(site), site, former);
    }

    /// Replaces the hub with its other node, which has the sessions for which `is_replicated` holds.
    pub(super) fn fail_over_hub(&mut self, is_replicated: impl Fn(&types::SessionRecord) -> bool) {
        let former = &mut self.routers[HUB];
        let plan = Plan {
            node: NodeId(2),
            ..former.topology.plan.clone()
        };
        let mut next = standby_router(plan, HUB, Some(former));
        for change in former.take_session_changes() {
            if let types::SessionChange::Put(record) = &change
                && is_replicated(record)
            {
                let mode = forwarding::state::steering::SteeringMode::Inside;
                let owner = next
                    .shared
                    .steering
                    .owner_shard(&record.original_flow_key(), mode);
                next.shards[owner.0].install_replicated_changes(&[change], &mut next.outbox);
            }
        }
        next.become_active(EPOCH.next_claimable_by(NodeId(2)));
        self.routers[HUB] = next;
    }

    /// Commits a change of one router's plan, and lets it revalidate its sessions.
    pub(super) fn commit(&mut self, site: usize, edit: impl FnOnce(&mut Plan)) {
        let mut plan = self.routers[site].topology.plan.clone();
        edit(&mut plan);
        self.routers[site].reconfigure(plan);
        self.run_for_ms(50);
    }

    pub(super) fn set_dmz_link(&mut self, site: usize, is_up: bool) {
        let next_hops = Arc::new(NextHopLiveness {
            links_down: (!is_up).then_some(Giid(3)).into_iter().collect(),
            ..NextHopLiveness::default()
        });
        self.routers[site].shared.routing.store(Arc::new(Routing {
            next_hops,
            ..Routing::default()
        }));
        self.run_for_ms(50);
    }

    /// Sends `frame` from the LAN of `site`, and returns the frames that each site has received since the last call.
    pub(super) fn send(&mut self, site: usize, frame: Vec<u8>) -> [Vec<Vec<u8>>; 3] {
        let _counted = self.routers[site].receive(LAN, frame);
        self.deliver_all();
        std::mem::take(&mut self.delivered)
    }

    /// Sends `frame` from the LAN of `site`, and drops what the other routers send to that site in return.
    pub(super) fn send_and_lose_replies(&mut self, site: usize, frame: Vec<u8>) {
        self.routers[site].receive(LAN, frame).unwrap();
        for (_, frame) in self.routers[site].take_sent_frames() {
            self.cross_wan(site, frame);
        }
        self.is_cut_off[site] = true;
        self.deliver_all();
        self.is_cut_off[site] = false;
        self.delivered = Default::default();
    }

    /// Sends `frame` from the LAN of `from`, and returns the only frame that arrives anywhere, which must be at `to`.
    #[track_caller]
    pub(super) fn pass(&mut self, from: usize, to: usize, frame: Vec<u8>) -> Vec<u8> {
        let mut delivered = self.send(from, frame);
        let counts = delivered.each_ref().map(Vec::len);
        let expected = [HUB, EAST, WEST].map(|it| usize::from(it == to));
        assert_eq!(counts, expected, "{:?}", self.setup);
        delivered[to].remove(0)
    }

    /// Opens a TCP connection from the east host's `port` to the west host.
    pub(super) fn connect(&mut self, port: u16) {
        self.pass(EAST, WEST, client_segment(port, SYN, b""));
        self.pass(WEST, EAST, server_segment(port, SYN | ACK, b""));
        self.pass(EAST, WEST, client_segment(port, ACK, b""));
    }

    /// Whether a segment of the connection from `port` that the host at `from` sends arrives. Nothing else may arrive.
    #[track_caller]
    pub(super) fn segment_arrives(&mut self, from: usize, port: u16) -> bool {
        let (to, frame) = match from {
            EAST => (WEST, client_segment(port, ACK, b"data")),
            _ => (EAST, server_segment(port, ACK, b"data")),
        };
        let mut delivered = self.send(from, frame);
        let arrived = std::mem::take(&mut delivered[to]);
        assert!(delivered.iter().all(Vec::is_empty), "{:?}", self.setup);
        assert!(
            arrived.iter().all(|it| payload_of(it) == b"data"),
            "{:?}",
            self.setup
        );
        !arrived.is_empty()
    }

    fn deliver_all(&mut self) {
        loop {
            let sent = self.routers.each_mut().map(TestBench::take_sent_frames);
            if sent.iter().all(Vec::is_empty) {
                return;
            }
            for (from, frames) in sent.into_iter().enumerate() {
                for (port, frame) in frames {
                    if port == WAN {
                        self.cross_wan(from, frame);
                    } else {
                        self.delivered[from].push(frame);
                    }
                }
            }
        }
    }

    fn cross_wan(&mut self, from: usize, mut frame: Vec<u8>) {
        let (setup, packet) = (self.setup, parse_ip_packet(&frame));
        let to = (0..3).find(|it| setup.public_ip(*it) == packet.dst);
        let to = to.unwrap_or_else(|| panic!("not for a peer: {packet:?}"));
        assert_eq!(packet.src, ip(WAN_IPS[from]));
        let mut windows = frame.windows(MUST_BE_ENCRYPTED_PAYLOAD.len());
        assert!(!setup.is_encrypted || windows.all(|it| it != MUST_BE_ENCRYPTED_PAYLOAD));
        if self.is_cut_off[from] || self.is_cut_off[to] {
            return;
        }
        if setup.has_nat[from] || setup.has_nat[to] {
            let mut key = packet.flow_key().unwrap();
            key.src.ip = setup.public_ip(from);
            if setup.has_nat[from] {
                self.nat_flows.insert(key.reversed());
            } else if !self.nat_flows.contains(&key) {
                return;
            }
            key.dst.ip = ip(WAN_IPS[to]);
            rewrite::translate(&mut frame, &packet, key.src, key.dst).unwrap();
        }
        let _counted = self.routers[to].receive(WAN, frame);
        self.routers[to].start_batch();
    }
}

fn start_router(plan: Plan, site: usize, former: Option<&TestBench>) -> TestBench {
    let mut router = standby_router(plan, site, former);
    router.become_active(EPOCH);
    router
}

fn standby_router(plan: Plan, site: usize, former: Option<&TestBench>) -> TestBench {
    let mut router = TestBench::with_plan(plan.clone());
    router.reconfigure(plan);
    router.now = former.map_or(router.now, |it| it.now);
    let wan = WAN_IPS.into_iter().chain(NAT_IPS).chain([WAN_GATEWAY]);
    let mut neighbors: Vec<_> = wan.map(|it| (2, it, WAN_VIRTUAL_MAC)).collect();
    neighbors.extend([HOSTS[site], HOSTS_V6[site]].map(|it| (1, it, CLIENT_MAC)));
    neighbors.push((3, DMZ_HOST, DMZ_MAC));
    router.set_neighbors(&neighbors);
    let (group, complete) = (types::GroupId::First, types::SessionSyncState::Complete);
    router.shared.set_sync_state(group, complete);
    router.start_batch();
    router
}

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

/// A builder for packets from the host of the site `from` to the IPv4 address `to`.
pub(super) fn from_host(from: usize, to: &str) -> FrameBuilder {
    FrameBuilder::new(CLIENT_MAC, LAN_VIRTUAL_MAC, HOSTS[from], to)
}

/// A builder for packets between the hosts of two sites.
pub(super) fn between(from: usize, to: usize, is_v6: bool) -> FrameBuilder {
    if is_v6 {
        FrameBuilder::new(CLIENT_MAC, LAN_VIRTUAL_MAC_V6, HOSTS_V6[from], HOSTS_V6[to])
    } else {
        from_host(from, HOSTS[to])
    }
}

pub(super) fn client_segment(port: u16, flags: u8, data: &[u8]) -> Vec<u8> {
    between(EAST, WEST, false).tcp((port, 443), flags, 100, 900, data)
}

pub(super) fn server_segment(port: u16, flags: u8, data: &[u8]) -> Vec<u8> {
    between(WEST, EAST, false).tcp((443, port), flags, 900, 100, data)
}

/// Traces the flow `key` on `router`.
pub(super) fn trace(router: &mut TestBench, key: FlowKey) -> forwarding::model::trace::Trace {
    let query = forwarding::model::trace::TraceQuery {
        key,
        ingress: None,
        uncommitted_config: None,
    };
    let mut shards = router.shards.iter_mut();
    shards
        .find_map(|it| it.trace(&query, &mut router.outbox))
        .unwrap()
}

//! Runs the real decision code on a compiled site, without threads or devices.

#[allow(dead_code, unreachable_pub, reason = "the pipeline tests use the rest")]
#[path = "../../../../forwarding/tests/pipeline/support/out.rs"]
mod outbox;

use std::sync::Arc;

use config::Valid;
use config::valid::{LeasedAddress, UplinkLeases};
use fib::{Fib, NextHop, Origin, Path, Target};
use forwarding::io::port::Offload;
use forwarding::model::plan::{PortIndex, Topology};
use forwarding::model::trace::{TraceQuery, TraceRoute};
use forwarding::shard::{BatchContext, Shard};
use forwarding::state::outbox::{InputFrame, PipelineStage};
use forwarding::state::shared::SharedState;
use forwarding::state::steering::ShardIndex;
use forwarding::{
    LocalFlowOrigin, NeighborMap, NextHopLiveness, PuntService, Routing, Subscription,
};
use plan::forwarding::{DataPlaneProcessSettings, PlanInputs};
use plan::host_services::HostServices;
use plan::redundancy::GroupAssignment;
use types::{
    DropReason, Endpoint, Epoch, FlowKey, ForwardingState, Giid, Instant, MacAddr, NeighborRecord,
    PerGroup, Protocol,
};

use super::oracle::{Delivery, Flow};
use super::site::{LEARNED_NETWORK, Link, ip, net};

pub(super) const SOURCE_PORT: u16 = 40_000;

/// What the provider of a DHCP uplink has leased.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Lease {
    Usual,
    None,
    /// An address in this subnet.
    Subnet(&'static str),
    /// The usual address, and a classless route to this prefix.
    Route(&'static str),
}

/// The state of the route that the tunnel's far end announces.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Announcement {
    Never,
    Present,
    Withdrawn,
}

/// What happens to a site without a commit.
#[derive(Clone, Debug)]
pub(super) struct Conditions {
    pub(super) lease: Lease,
    pub(super) announcement: Announcement,
    pub(super) links_down: Vec<Link>,
}

impl Conditions {
    pub(super) const HEALTHY: Self = Self {
        lease: Lease::Usual,
        announcement: Announcement::Never,
        links_down: Vec::new(),
    };

    fn leases(&self) -> UplinkLeases {
        let (subnet, route) = match self.lease {
            Lease::None => return UplinkLeases::default(),
            Lease::Usual => ("203.0.113.0/24", None),
            Lease::Subnet(subnet) => (subnet, None),
            Lease::Route(prefix) => ("203.0.113.0/24", Some(prefix.parse().unwrap())),
        };
        let subnet: ipnet::Ipv4Net = subnet.parse().unwrap();
        let (address, gateway) = (subnet.hosts().next().unwrap(), subnet.hosts().nth(99));
        let lease = LeasedAddress {
            address: ipnet::Ipv4Net::new_assert(address, subnet.prefix_len()),
            gateway,
            routes: route.map(|it| (it, gateway)).into_iter().collect(),
            ..LeasedAddress::default()
        };
        UplinkLeases {
            dhcp: [(giid(Link::Wan), lease)].into(),
            ..UplinkLeases::default()
        }
    }

    fn routing(&self) -> Routing {
        let route = |exists: bool, origin, distance, target| {
            let mut fib = Fib::default();
            let path = Arc::new(Path::new(origin, distance, target));
            fib.set(net(LEARNED_NETWORK), exists.then_some(path));
            fib
        };
        let through_tunnel = Target::Hops(vec![NextHop {
            interface: giid(Link::Cloud),
            gateway: None,
            weight: 1,
        }]);
        let is_present = self.announcement == Announcement::Present;
        let was_present = self.announcement != Announcement::Never;
        Routing {
            fib: route(is_present, Origin::Bgp, 20, through_tunnel),
            learned_tunnel_networks: route(was_present, Origin::Other, u8::MAX, Target::Blackhole),
            next_hops: Arc::new(NextHopLiveness {
                links_down: self.links_down.iter().map(|it| giid(*it)).collect(),
                ..NextHopLiveness::default()
            }),
            ..Routing::default()
        }
    }
}

fn giid(link: Link) -> Giid {
    Giid(link.global_id())
}

/// Every gateway and host that an uplink could send to.
fn uplink_neighbors(conditions: &Conditions) -> NeighborMap {
    let leased = conditions
        .leases()
        .dhcp
        .into_values()
        .filter_map(|it| it.gateway);
    let gateways = ["203.0.113.10", "2001:db8:2::10", "198.18.2.2"];
    let addresses = gateways
        .into_iter()
        .chain(super::DESTINATIONS)
        .map(ip)
        .chain(leased.map(Into::into));
    let records = addresses.flat_map(|ip| {
        [Link::Wan, Link::Wan2].map(|link| NeighborRecord {
            interface: giid(link),
            ip,
            mac: MacAddr([2, 0, 0, 0, 0, 9]),
        })
    });
    NeighborMap::new(records, &NeighborMap::default())
}

/// An active node. It has not yet heard from its peer router.
pub(super) struct Router {
    shard: Shard,
    topology: Arc<Topology>,
    outbox: outbox::FakeOutbox,
    _host_services: Subscription,
}

impl Router {
    pub(super) fn start(valid: &Valid, conditions: &Conditions) -> Self {
        let router = &valid
            .router("pair")
            .unwrap()
            .with_leases(&conditions.leases());
        let node = router.node("a").unwrap();
        let inputs = PlanInputs {
            process: DataPlaneProcessSettings::FOR_OFFLINE_ANALYSIS,
            grouping: &GroupAssignment::of(router, node),
            committed: valid,
            router,
            node,
            fetched: &plan::firewall::FetchedAddresses::default(),
        };
        let (plan, _) = inputs.compile();
        let macs = vec![MacAddr::PUNT_INTERFACE; plan.interfaces.len()];
        let topology = Arc::new(Topology::new(plan, &macs));
        let nat = nat::Nat::new(nat::Settings::with_seed(0), &[]);
        let shared = Arc::new(SharedState::new(nat, 0, 1));
        shared.routing.store(Arc::new(conditions.routing()));
        shared
            .neighbors
            .store(Arc::new(uplink_neighbors(conditions)));
        let services = HostServices::compile(router, node, &topology);
        let host_services = shared.punt_dispatcher.subscribe(PuntService::Host);
        host_services.set_filter(move |it| services.punt_verdict(it));
        let mut processor =
            Shard::new(ShardIndex(0), shared, Arc::clone(&topology), Arc::default());
        let mut outbox = outbox::FakeOutbox::default();
        let context = BatchContext {
            now: Instant::START,
            unix_ms: 0,
            roles: PerGroup::filled_with(ForwardingState::Active(Epoch(0x101))),
            fast_path_generation: None,
        };
        processor.start_batch(context, &mut outbox);
        Self {
            shard: processor,
            topology,
            outbox,
            _host_services: host_services,
        }
    }

    /// Sends the packet of `flow` from the router's own DNS forwarder, and returns whether an uplink has transmitted it.
    pub(super) fn sends_own_packet_to_uplink(&mut self, flow: Flow) -> bool {
        let source = if flow.source.is_ipv4() {
            "198.19.239.253"
        } else {
            "2001:db8:ffff::53"
        };
        let [from, to] = [ip(source), flow.destination].map(|it| (MacAddr::PUNT_INTERFACE, it));
        let mut frame = Vec::new();
        wire::build::tcp_syn(&mut frame, from, to, (SOURCE_PORT, flow.port), 0).unwrap();
        let input = InputFrame {
            ingress: PortIndex(0),
            frame: &mut frame,
            offload: Offload::None,
            stage: PipelineStage::Outbound(LocalFlowOrigin {
                service: PuntService::Dns,
                uplink: None,
            }),
        };
        self.outbox.sent_frames.clear();
        let _outcome = self.shard.process(input, &mut self.outbox);
        let uplinks = [Link::Wan, Link::Wan2].map(giid);
        let sent = std::mem::take(&mut self.outbox.sent_frames);
        sent.iter()
            .any(|(port, _)| uplinks.contains(&self.topology.interface(*port).unwrap().plan.giid))
    }

    /// Where the decision sends `flow`, even if that link or peer is down.
    pub(super) fn deliver(&mut self, flow: Flow) -> Option<Delivery> {
        let query = TraceQuery {
            key: FlowKey {
                src: Endpoint::new(flow.source, SOURCE_PORT),
                dst: Endpoint::new(flow.destination, flow.port),
                protocol: Protocol::TCP,
            },
            ingress: Some(flow.ingress.name().into()),
            uncommitted_config: None,
        };
        let trace = self.shard.trace(&query, &mut self.outbox).unwrap();
        if trace.is_for_router {
            return trace.drop_reason.is_none().then_some(Delivery::Router);
        }
        if let Some(TraceRoute::Peer { is_encrypted, .. }) = trace.route {
            return Some(Delivery::Peer { is_encrypted });
        }
        // The flow is allowed, and waits for a path that can carry it.
        if let Some(DropReason::PeerDown | DropReason::EncryptionMismatch) = trace.drop_reason {
            return Some(Delivery::Peer { is_encrypted: true });
        }
        let egress = trace.egress?;
        let link = Link::ALL
            .into_iter()
            .find(|it| it.name() == egress.as_str())
            .unwrap();
        let server = trace.destination_after_nat;
        Some(server.map_or(Delivery::Link(link), |it| Delivery::Forwarded(link, it.ip)))
    }
}

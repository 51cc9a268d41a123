//! `authority router service-route`: where sessions go, and the probes that test their paths.

use core::time::Duration;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;
use types::{ClusterVersion, Name};

use super::ChangeImpact::Flow;
use super::authority::{NAME, SERVICE, SERVICE_ENABLED};
use super::declare::{choice, flag, leaf, number};
use super::interface::GATEWAY_ON_LINK;
use super::peer::PEER_NAME;
use super::routing::HOP_INTERFACE;
use super::{DESCRIPTION, Kind};
use crate::candidate::Block;
use crate::invitation::CREATED_ENTRY_DESCRIPTION;
use crate::problem::Problem;
use crate::valid::{LeasedRoutes, NodeInterface, SubnetReference};
use crate::validate::view;

section! {
    /// A service-route, which determines where this router forwards a service's sessions.
    #[non_exhaustive]
    pub struct ServiceRoute(block, method: ForwardingMethod, common: &ServiceRouteOptions);

    /// How this router delivers a service: by next-hops, by the FIB or by peers. A service may have several routes with
    /// next-hops or a nat-target, or peers beside next-hops or the FIB.
    SERVICE_ROUTE = list("service-route") {
        NAME => name: Name;
        DESCRIPTION;
        /// The service that the route delivers.
        SERVICE_NAME = leaf("service-name", Kind::Reference("service")).required().disturbs(Flow) => service: Name;
        /// Deliver as the FIB says: connected, static and learnt routes.
        USE_LEARNED_ROUTES = flag("use-learned-routes").default("false").disturbs(Flow);
        ROUTE_OPTIONS;
        NEXT_HOP;
        SERVICE_ROUTE_PEER;
        REACHABILITY_DETECTION;
    }

    derived {
        /// Where the route forwards its sessions.
        forwarding_method: ForwardingMethod = method;
        /// The route's priority, weight, NAT target and probes.
        options: ServiceRouteOptions = common.clone();
    }
}

/// Reads each `service-route` block whose service is enabled, or each other one.
pub(super) fn read_service_routes(
    router: &view::Router<'_>,
    authority: &Block,
    is_enabled: bool,
) -> impl Iterator<Item = Result<Vec<ServiceRoute>, Problem>> {
    let blocks = router.block.blocks(&SERVICE_ROUTE).filter(move |route| {
        let service = route
            .value_texts(&SERVICE_NAME)
            .find_map(|it| authority.named_entry(&SERVICE, it));
        service.is_some_and(|it| it.is_true(&SERVICE_ENABLED)) == is_enabled
    });
    blocks.map(move |it| read_route_per_method(it, router))
}

/// Reads one route for the local delivery method of a `service-route` block, and one for its peers.
fn read_route_per_method(
    block: &Block,
    router: &view::Router<'_>,
) -> Result<Vec<ServiceRoute>, Problem> {
    let options = ServiceRouteOptions::from_block(block, router.block)?;
    let has_next_hop = block.block(&NEXT_HOP).is_some();
    let mut methods = Vec::new();
    if block.get(&USE_LEARNED_ROUTES)? || options.dnat_address.is_some() && !has_next_hop {
        methods.push(ForwardingMethod::LearnedRoutes);
    } else if has_next_hop {
        let hops = block.map_blocks(&NEXT_HOP, |it| {
            NextHop::from_block(it, router.named_interface(it, &HOP_NODE, &HOP_INTERFACE)?)
        })?;
        methods.push(ForwardingMethod::NextHops(hops));
    }
    if block.block(&SERVICE_ROUTE_PEER).is_some() {
        methods.push(ForwardingMethod::Peers(block.field(&SERVICE_ROUTE_PEER)?));
    }
    methods
        .into_iter()
        .map(|it| ServiceRoute::from_block(block, it, &options))
        .collect()
}

section! {
    /// The settings of a service-route with next-hops or a NAT target.
    #[non_exhaustive]
    pub struct ServiceRouteOptions(block, router: &Block);

    /// The settings that all forwarding methods of a service-route share.
    ROUTE_OPTIONS = group() {
        /// A local network that is shared with the route's peers. With any, the service delivers to no other local
        /// network.
        SHARED_NETWORK = leaf("shared-network", Kind::Prefix).repeatable().disturbs(Flow).since(ClusterVersion::V18);
        /// Translate the destination to this address. Without a next-hop, the FIB provides the route to it.
        DNAT_ADDRESS = leaf("nat-target", Kind::AddressOrHost).disturbs(Flow);
        /// Translate every destination port of the service to this one; needs nat-target.
        DNAT_PORT = number("port-target", 1, 65_535).disturbs(Flow) => dnat_port: Option<u16>;
        /// New sessions take the service's live route with the lowest value.
        ROUTE_PRIORITY = number("priority", 1, 999_999).default("100").disturbs(Flow) => priority: u32;
        /// Take the priority from this vector of the service's service-policy.
        ROUTE_PATH_LABEL = leaf("vector", Kind::DottedName).disturbs(Flow) => path_label: Option<Name>;
        /// Its share of new sessions among routes of equal priority.
        ROUTE_WEIGHT = number("weight", 1, 10_000).default("1").disturbs(Flow) => weight: u16;
        /// Reserve the route for this tenant and its children, which then use only routes that name them; repeat the
        /// line for several.
        ROUTE_TENANT = leaf("tenant", Kind::DottedName).repeatable().disturbs(Flow) => tenants: Vec<Name>;
        /// Use the next hops on uplinks, unencrypted, even beside a default route through a tunnel, or as the fallback
        /// of a tunnel or an encrypted peer. Private networks never use them.
        ROUTE_DIRECT = flag("direct").default("false").disturbs(Flow).since(ClusterVersion::V18) => is_direct: bool;
        /// End the translated sessions on this route when a preferred path is up again, so that they reopen there. For
        /// metered uplinks.
        FAILBACK = flag("failback").default("false").disturbs(Flow);
        /// With failback, how long the preferred path must have been up. New sessions do not wait.
        FAILBACK_DELAY = number("failback-delay", 0, 86_400).default("10").unit("s").disturbs(Flow);
    }

    derived {
        /// The host whose current address is `dnat_address`.
        dnat_host: Option<SubnetReference> = block.subnet_references(&DNAT_ADDRESS).pop();
        /// The translated destination address. It is unspecified while `dnat_host` has no address.
        dnat_address: Option<IpAddr> = match dnat_host {
            Some(_) => Some(Ipv6Addr::UNSPECIFIED.into()),
            None => block.find(&DNAT_ADDRESS)?,
        };
        /// If set, translated sessions leave the route once a preferred path has been up for this long.
        failback_delay: Option<Duration> = block.is_true(&FAILBACK).then_some(block.get(&FAILBACK_DELAY)?);
        /// The local networks that the route shares with its peers; `None` for all. An empty list stands for the
        /// networks of the tenants that the service admits.
        shared_networks: Option<Vec<IpNet>> = {
            let is_invited = block.value_texts(&DESCRIPTION).eq([CREATED_ENTRY_DESCRIPTION]);
            Some(block.get_all(&SHARED_NETWORK)?).filter(|it| is_invited || !it.is_empty())
        };
        /// The route's reachability probes, if they are enabled.
        reachability: Option<ReachabilityDetection> = block.enabled_block(&REACHABILITY_DETECTION, &PROBING_ENABLED)
            .map(|it| ReachabilityDetection::from_block(it, router)).transpose()?;
    }
}

section! {
    /// An egress interface and gateway of a service-route.
    #[non_exhaustive]
    pub struct NextHop(block, interface: &view::Interface<'_>);

    /// Deliver through a network-interface; one half of a shared one implies the other. New sessions use the first live
    /// next-hop.
    NEXT_HOP = list("next-hop").keys(2) {
        /// The node that has the network-interface.
        HOP_NODE = leaf("node-name", Kind::Reference("node")).disturbs(Flow);
        HOP_INTERFACE;
        DESCRIPTION;
        /// The neighbour that gets the packets; if omitted, the interface's gateway or the destination itself.
        GATEWAY_IP = leaf("gateway-ip", Kind::Address).disturbs(Flow);
        GATEWAY_ON_LINK;
        /// Sessions get an address of this pool, in place of the interface's source NAT.
        NEXT_HOP_NAT_POOL = leaf("source-nat-pool", Kind::Reference("nat-pool")).disturbs(Flow)
            => nat_pool: Option<Name>;
    }

    derived {
        /// The egress interface.
        via: NodeInterface = interface.to_node_interface()?;
        /// The IPv4 gateway: `gateway-ip`, or else the interface's gateway. `None` means that the destination is
        /// on-link.
        gateway_v4: Option<Ipv4Addr> = gateways(block, interface)?.find_map(|it| match it {
            IpAddr::V4(ip) => Some(ip),
            IpAddr::V6(_) => None,
        });
        /// The IPv6 gateway, chosen like `gateway_v4`.
        gateway_v6: Option<Ipv6Addr> = gateways(block, interface)?.find_map(|it| match it {
            IpAddr::V4(_) => None,
            IpAddr::V6(ip) => Some(ip),
        });
        /// The routes of the interface's DHCP lease, which take precedence over `gateway_v4`.
        leased_routes: LeasedRoutes = LeasedRoutes::new();
    }
}

/// The `gateway-ip` of `hop`, followed by the gateways of its interface.
fn gateways(
    hop: &Block,
    interface: &view::Interface<'_>,
) -> Result<impl Iterator<Item = IpAddr>, Problem> {
    let inherited = interface.addresses.iter().filter_map(|it| it.gateway);
    Ok(hop.find(&GATEWAY_IP)?.into_iter().chain(inherited))
}

branches! {
    /// Deliver by this peer, between waypoints; where vectors cost the same, the one that is typed first is preferred.
    SERVICE_ROUTE_PEER = list("peer") {
        PEER_NAME;
        DESCRIPTION;
    }
}

/// Where a service-route forwards its sessions.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum ForwardingMethod {
    /// Sessions are forwarded according to the FIB.
    LearnedRoutes,
    /// Sessions leave by these next hops; each node uses the entries that carry its name, in order.
    NextHops(Vec<NextHop>),
    /// Sessions go to these peer routers, in order of preference.
    Peers(Vec<Name>),
}

section! {
    /// The probes of a service-route.
    #[non_exhaustive]
    pub struct ReachabilityDetection(block, router: &Block);

    /// Detects a provider that has failed behind a live gateway, or a failed nat-target.
    REACHABILITY_DETECTION = container("reachability-detection") {
        /// Whether probes are sent.
        PROBING_ENABLED = flag("enabled").default("true").disturbs(Flow);
        /// Take a path out of use while it fails; if false, only report it.
        DISABLE_PATH_ON_PROBE_FAILURE = flag("enforcement").default("true").disturbs(Flow)
            => disables_failed_path: bool;
        /// How long a failed path must pass its probes before it is used again.
        RECOVERED_PATH_HOLD_DOWN = number("hold-down", 0, 3_600).default("5").unit("s").disturbs(Flow)
            => recovery_hold_down: Duration;
        PROBE;
    }

    derived {
        /// The probes, all of which must pass.
        probes: Vec<ProbeProfile> = block.map_blocks_where(&PROBE, &PROBING_ENABLED, true, |it| {
            ProbeProfile::from_block(it.referenced_entry(&PROBE_PROFILE_NAME, router, &PROBE_PROFILE)?)
        })?;
    }
}

branches! {
    /// A probe through each next-hop of the route. One failed probe fails the path.
    PROBE = list("probe") {
        NAME;
        DESCRIPTION;
        PROBING_ENABLED;
        /// What to ping.
        PROBE_PROFILE_NAME = leaf("icmp-probe-profile", Kind::Reference("icmp-probe-profile")).required()
            .disturbs(Flow);
    }
}

section! {
    /// The targets and timing of one ping probe.
    #[non_exhaustive]
    pub struct ProbeProfile(block);

    /// Hosts that service-routes ping to test their paths.
    PROBE_PROFILE = list("icmp-probe-profile") {
        NAME;
        DESCRIPTION;
        /// A host to ping; repeat the line for up to 8. It tests only paths of its address family.
        PROBE_ADDRESS = leaf("probe-address", Kind::Address).at_least_one().disturbs(Flow) => addresses: Vec<IpAddr>;
        /// Time between probes. An unanswered probe is repeated after one second.
        PROBE_INTERVAL = number("probe-interval", 1, 3_600).default("1").unit("s").disturbs(Flow) => interval_s: u16;
        /// Consecutive unanswered probes after which an address is lost.
        PROBE_ATTEMPTS = number("number-of-attempts", 1, 20).default("3").disturbs(Flow) => max_missed_probes: u8;
        /// The probe fails when all of its addresses are lost, or when any is.
        PROBE_FAILS_ON_ALL_OR_ANY = choice::<FailOnAllOrAnyHost>("probe-failure-trigger").default("all").disturbs(Flow)
            => fails_on_all_or_any: FailOnAllOrAnyHost;
    }
}

keywords! {
    /// How many hosts must be unreachable for a probe to fail.
    pub enum FailOnAllOrAnyHost {
        /// The probe fails when all hosts are unreachable.
        All = "all",
        /// The probe fails when any host is unreachable.
        Any = "any",
    }
}

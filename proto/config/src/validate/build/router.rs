//! Routers: redundancy, routes, nodes.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::authority::try_map_to_vec;
use super::{api, interface, monitoring, peer, routing};
use crate::candidate::Block;
use crate::keyword::ProcessorMode;
use crate::problem::Problem;
use crate::schema::authority::{NAME, SERVICE, SERVICE_ENABLED};
use crate::schema::condition::{
    PRIORITY_PENALTY, PROCESS_NAME, ROUTING_DOWN_PENALTY, TRACK_INTERFACE, TRACK_PROCESS,
    TRACKED_DEVICE, TRACKED_NODE, UNSYNCED_SESSIONS_PENALTY,
};
use crate::schema::dhcp::{DNS, DNS_SERVER};
use crate::schema::node::{
    SESSION_PROCESSOR_COUNT, SESSION_PROCESSOR_MODE, USE_MULTIPLE_PROCESSORS,
};
use crate::schema::peer::{PEER_NAME, SERVICE_ROUTE_PEER};
use crate::schema::router::{
    BFD, BFD_ENABLED, BFD_MULTIPLIER, DESIRED_TX_INTERVAL, FAILOVER_DRILL_INTERVAL, GATEWAY_IP,
    HOP_INTERFACE, HOP_NODE, INTER_NODE_BFD, MAINTENANCE_MODE, MEMBER, MEMBER_DEVICE, MEMBER_NODE,
    NEXT_HOP, REDUNDANCY_GROUP, REQUIRED_MIN_RX_INTERVAL, REVERT_DELAY, REVERT_POLICY,
    REVERT_SETTINGS, REVERT_WINDOW_HOURS, REVERT_WINDOW_START_HOUR, SERVICE_NAME, SERVICE_ROUTE,
    TRACKED_HOST, TRACKED_HOST_ADDRESS, TRACKED_HOST_GATEWAY, TRACKED_HOST_HTTP_PATH,
    TRACKED_HOST_IS_VRRP_PEER, TRACKED_HOST_PRIORITY_PENALTY, TRACKED_HOST_TCP_PORT,
    USE_LEARNED_ROUTES,
};
use crate::schema::routing::{
    BLACKHOLE, DESTINATION_PREFIX, DISTANCE, EGRESS_INTERFACE_NODE, NEXT_HOP_INTERFACE,
    NEXT_HOP_TRACKED, RECURSIVE_NEXT_HOP, ROUTING, STATIC_NEXT_HOP, STATIC_ROUTE,
};
use crate::valid::{
    Bfd, ForwardingMethod, NextHop, Node, RedundancyGroup, RedundancyGroupMember, RevertSettings,
    Router, ServiceRoute, SessionProcessorCount, StaticRoute, StaticRouteTarget, TrackedCondition,
    TrackedHost,
};
use crate::validate::view;

pub(super) fn build_router<'a>(
    authority: &Block,
    all: &[view::Router<'a>],
    view: &view::Router<'a>,
) -> Result<Router, Problem> {
    let block = view.block;
    let mut offered = BTreeSet::new();
    for service in authority.blocks(&SERVICE) {
        if service.get(&SERVICE_ENABLED)? {
            offered.insert(service.key());
        }
    }
    let is_offered = |route: &&Block| {
        route
            .value_texts(&SERVICE_NAME)
            .any(|it| offered.contains(it))
    };
    let routes = block.blocks(&SERVICE_ROUTE).filter(is_offered);
    let disabled_routes = block.blocks(&SERVICE_ROUTE).filter(|it| !is_offered(it));
    // Such a route may name a disabled port.
    let disabled_routes = disabled_routes.filter_map(|it| service_routes(view, it).ok());
    let static_routes = block
        .blocks(&ROUTING)
        .flat_map(|routing| routing.blocks(&STATIC_ROUTE));
    Ok(Router {
        name: block.get(&NAME)?,
        name_known_to_peers: crate::validate::peer::peering_name(view).into(),
        private_key: block.find(&crate::schema::peer_keys::PRIVATE_KEY)?,
        peers: crate::validate::peer_keys::build_peers(block)?,
        adjacencies: peer::build_adjacencies(all, view)?,
        maintenance_mode: block.get(&MAINTENANCE_MODE)?,
        session_limits: super::sessions::build_session_limits(block)?,
        dns_session_idle_timeout: super::sessions::dns_timeout(block)?,
        upstream_dns_servers: block.child_or_self(&DNS).get_all(&DNS_SERVER)?,
        dns: crate::validate::dns::build_dns_names(block)?,
        redundancy_groups: block.map_blocks(&REDUNDANCY_GROUP, build_redundancy_group)?,
        service_routes: try_map_to_vec(routes, |route| service_routes(view, route))?.concat(),
        disabled_service_routes: disabled_routes.flatten().collect(),
        disabled_inner_subnets: view
            .nodes
            .iter()
            .flat_map(view::Node::disabled_inner_subnets)
            .collect(),
        nat_pools: super::nat::build_nat_pools(block)?,
        nat_rules: super::nat::build_nat_rules(block)?,
        tunnels: super::tunnel::build_tunnels(block)?,
        static_routes: try_map_to_vec(static_routes, |route| static_route(view, route))?,
        protocols: routing::build_routing_protocols(view)?,
        igmp_mld_interfaces: super::multicast::build_igmp_mld_interfaces(view)?,
        monitoring: monitoring::build_monitoring(authority, block)?,
        api: api::build_api(block)?,
        snmp: crate::validate::snmp::build_snmp(block)?,
        otlp_collector: super::telemetry::build_otlp_collector(block)?,
        nodes: try_map_to_vec(view.nodes.iter(), build_node)?,
    })
}

fn build_redundancy_group(block: &Block) -> Result<RedundancyGroup, Problem> {
    let member = |member: &Block| {
        Ok(RedundancyGroupMember {
            node: member.get(&MEMBER_NODE)?,
            device_interface: member.get(&MEMBER_DEVICE)?,
        })
    };
    let tracked = |tracked: &Block| {
        Ok(TrackedHost {
            address: tracked.get(&TRACKED_HOST_ADDRESS)?,
            gateway: tracked.find(&TRACKED_HOST_GATEWAY)?,
            tcp_port: tracked.find(&TRACKED_HOST_TCP_PORT)?,
            http_path: tracked.find(&TRACKED_HOST_HTTP_PATH)?,
            priority_penalty: tracked.get(&TRACKED_HOST_PRIORITY_PENALTY)?,
            is_vrrp_peer: tracked.get(&TRACKED_HOST_IS_VRRP_PEER)?,
            bfd: build_bfd(tracked.block(&BFD))?,
        })
    };
    Ok(RedundancyGroup {
        name: block.get(&NAME)?,
        members: block.map_blocks(&MEMBER, member)?,
        tracked_hosts: block.map_blocks(&TRACKED_HOST, tracked)?,
        bfd: build_bfd(block.block(&INTER_NODE_BFD))?,
        tracked_condition_penalties: build_condition_penalties(block)?,
        revert: block
            .block(&REVERT_SETTINGS)
            .map(build_revert_settings)
            .transpose()?,
        failover_drill_interval_days: block.find(&FAILOVER_DRILL_INTERVAL)?,
        standby_flood_forwarding: block
            .get(&crate::schema::router::STANDBY_FORWARDS_FLOODED_FRAMES)?,
    })
}

fn build_condition_penalties(group: &Block) -> Result<Vec<(TrackedCondition, u8)>, Problem> {
    let mut all = vec![
        (TrackedCondition::Routing, group.get(&ROUTING_DOWN_PENALTY)?),
        (
            TrackedCondition::Sessions,
            group.get(&UNSYNCED_SESSIONS_PENALTY)?,
        ),
    ];
    all.retain(|(_, weight)| *weight > 0);
    for block in group.blocks(&TRACK_INTERFACE) {
        let interface = RedundancyGroupMember {
            node: block.get(&TRACKED_NODE)?,
            device_interface: block.get(&TRACKED_DEVICE)?,
        };
        all.push((
            TrackedCondition::Interface(interface),
            block.get(&PRIORITY_PENALTY)?,
        ));
    }
    for block in group.blocks(&TRACK_PROCESS) {
        let process = TrackedCondition::Process(block.get(&PROCESS_NAME)?);
        all.push((process, block.get(&PRIORITY_PENALTY)?));
    }
    Ok(all)
}

fn build_revert_settings(block: &Block) -> Result<RevertSettings, Problem> {
    Ok(RevertSettings {
        policy: block.get(&REVERT_POLICY)?,
        revert_delay: block.get_seconds(&REVERT_DELAY)?,
        window_start_utc_hour: block.get(&REVERT_WINDOW_START_HOUR)?,
        window_hours: block.get(&REVERT_WINDOW_HOURS)?,
    })
}

fn build_bfd(block: Option<&Block>) -> Result<Option<Bfd>, Problem> {
    let Some(block) = block else { return Ok(None) };
    let bfd = Bfd {
        desired_tx_interval: block.get_millis(&DESIRED_TX_INTERVAL)?,
        required_min_rx_interval: block.get_millis(&REQUIRED_MIN_RX_INTERVAL)?,
        multiplier: block.get(&BFD_MULTIPLIER)?,
    };
    let enabled: bool = block.get(&BFD_ENABLED)?;
    Ok(enabled.then_some(bfd))
}

fn build_node(view: &view::Node<'_>) -> Result<Node, Problem> {
    let block = view.block;
    let session_processor_count = match block.get(&SESSION_PROCESSOR_MODE)? {
        _ if !block.get::<bool>(&USE_MULTIPLE_PROCESSORS)? => SessionProcessorCount::Manual(1),
        ProcessorMode::Automatic => SessionProcessorCount::Automatic,
        ProcessorMode::Manual => {
            SessionProcessorCount::Manual(block.get(&SESSION_PROCESSOR_COUNT)?)
        }
    };
    Ok(Node {
        name: block.get(&NAME)?,
        session_processor_count,
        api_address: block.find(&crate::schema::api::API_ADDRESS)?,
        device_interfaces: try_map_to_vec(view.devices.iter(), interface::build_device)?,
        disabled_linux_devices: view.disabled_linux_devices(),
    })
}

/// Builds one route for the local delivery method of a `service-route` block, and one for its peers.
fn service_routes(router: &view::Router<'_>, block: &Block) -> Result<Vec<ServiceRoute>, Problem> {
    let options = super::service_path::build_route_options(router.block, block)?;
    let mut methods = Vec::new();
    if block.get(&USE_LEARNED_ROUTES)?
        || options.dnat_address.is_some() && block.block(&NEXT_HOP).is_none()
    {
        methods.push(ForwardingMethod::LearnedRoutes);
    } else if block.block(&NEXT_HOP).is_some() {
        let hops = block.map_blocks(&NEXT_HOP, |hop| next_hop(router, hop))?;
        methods.push(ForwardingMethod::NextHops(hops));
    }
    if block.block(&SERVICE_ROUTE_PEER).is_some() {
        let peers = block.value_in_each_entry(&SERVICE_ROUTE_PEER, &PEER_NAME)?;
        methods.push(ForwardingMethod::Peers(peers));
    }
    let route = |forwarding_method| {
        Ok(ServiceRoute {
            name: block.get(&NAME)?,
            service: block.get(&SERVICE_NAME)?,
            forwarding_method,
            options: options.clone(),
        })
    };
    methods.into_iter().map(route).collect()
}

/// Builds a next hop. Its gateway for each IP version is `gateway-ip`, or else the interface's first gateway.
fn next_hop(router: &view::Router<'_>, hop: &Block) -> Result<NextHop, Problem> {
    let interface = router.named_interface(hop, &HOP_NODE, &HOP_INTERFACE)?;
    let own: Option<IpAddr> = hop.find(&GATEWAY_IP)?;
    let inherited = interface.addresses.iter().filter_map(|it| it.gateway);
    let gateways: Vec<IpAddr> = own.into_iter().chain(inherited).collect();
    Ok(NextHop {
        via: interface.to_node_interface()?,
        gateway_v4: gateways.iter().find_map(as_ipv4),
        leased_routes: crate::valid::LeasedRoutes::new(),
        gateway_v6: gateways.iter().find_map(as_ipv6),
        nat_pool: hop.find(&crate::schema::nat::NEXT_HOP_NAT_POOL)?,
    })
}

fn as_ipv4(ip: &IpAddr) -> Option<Ipv4Addr> {
    match ip {
        IpAddr::V4(v4) => Some(*v4),
        IpAddr::V6(_) => None,
    }
}

fn as_ipv6(ip: &IpAddr) -> Option<Ipv6Addr> {
    match ip {
        IpAddr::V4(_) => None,
        IpAddr::V6(v6) => Some(*v6),
    }
}

fn static_route(router: &view::Router<'_>, block: &Block) -> Result<StaticRoute, Problem> {
    let named = block.map_blocks(&NEXT_HOP_INTERFACE, |hop| {
        let interface = router.named_interface(hop, &EGRESS_INTERFACE_NODE, &HOP_INTERFACE)?;
        interface.to_node_interface()
    })?;
    let target = if block.get(&BLACKHOLE)? {
        StaticRouteTarget::Blackhole
    } else if block.get(&RECURSIVE_NEXT_HOP)? {
        StaticRouteTarget::Recursive(block.get(&STATIC_NEXT_HOP)?)
    } else if let Some(gateway) = block.find(&STATIC_NEXT_HOP)? {
        let by_node = router.nodes.iter().filter_map(|node| {
            let mut interfaces = node.interfaces();
            interfaces.find(|interface| interface.subnet_of(gateway).is_some())
        });
        let via = if named.is_empty() {
            try_map_to_vec(by_node, view::Interface::to_node_interface)?
        } else {
            named
        };
        StaticRouteTarget::Gateway { gateway, via }
    } else {
        StaticRouteTarget::OnLink(named)
    };
    Ok(StaticRoute {
        prefix: block.get(&DESTINATION_PREFIX)?,
        distance: block.get(&DISTANCE)?,
        target,
        is_gateway_tracked: block.get(&NEXT_HOP_TRACKED)?,
    })
}

//! Routers: redundancy, routes, nodes.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::authority::build_all;
use super::{api, interface, monitoring, peer, routing};
use crate::candidate::Block;
use crate::keyword::ProcessorMode;
use crate::problem::Problem;
use crate::schema::authority::{NAME, SERVICE, SERVICE_ENABLED};
use crate::schema::condition::{
    PROCESS_NAME, ROUTING_WEIGHT, SESSIONS_WEIGHT, TRACK_INTERFACE, TRACK_PROCESS, TRACKED_DEVICE,
    TRACKED_NODE, WEIGHT,
};
use crate::schema::dhcp::{DNS, DNS_SERVER};
use crate::schema::node::{SESSION_PROCESSOR_COUNT, SESSION_PROCESSOR_MODE, SESSION_SETUP_SCALING};
use crate::schema::peer::{PEER_NAME, ROUTE_PEER};
use crate::schema::router::{
    BFD, BFD_ENABLED, DESIRED_TX_INTERVAL, DRILL_INTERVAL, GATEWAY_IP, HOLD_TIME, HOP_INTERFACE,
    HOP_NODE, INTER_NODE_BFD, MAINTENANCE_MODE, MEMBER, MEMBER_DEVICE, MEMBER_NODE, MULTIPLIER,
    NEXT_HOP, REDUNDANCY_GROUP, REQUIRED_MIN_RX_INTERVAL, REVERT, REVERT_POLICY, SERVICE_NAME,
    SERVICE_ROUTE, TRACK, TRACK_ADDRESS, TRACK_GATEWAY, TRACK_HTTP_PATH, TRACK_IS_VRRP_PEER,
    TRACK_TCP_PORT, TRACK_WEIGHT, USE_LEARNED_ROUTES, WINDOW_HOURS, WINDOW_START,
};
use crate::schema::routing::{
    BLACKHOLE, DESTINATION_PREFIX, DISTANCE, HOP_INTERFACE_NODE, NEXT_HOP_INTERFACE,
    NEXT_HOP_TRACKED, RECURSIVE, ROUTING, STATIC_NEXT_HOP, STATIC_ROUTE,
};
use crate::valid::{
    Bfd, ForwardingMethod, Member, NextHop, Node, RedundancyGroup, RevertSettings, Router,
    ServiceRoute, SessionProcessors, StaticRoute, StaticTarget, TrackedCondition, TrackedHost,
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
    let static_routes = block
        .blocks(&ROUTING)
        .flat_map(|routing| routing.blocks(&STATIC_ROUTE));
    Ok(Router {
        name: block.get(&NAME)?,
        peering_name: crate::validate::peer::peering_name(view).into(),
        adjacencies: peer::build_adjacencies(all, view)?,
        maintenance_mode: block.get(&MAINTENANCE_MODE)?,
        session_limits: super::sessions::build_session_limits(block)?,
        dns_timeout: super::sessions::dns_timeout(block)?,
        resolvers: block.child_or_self(&DNS).get_all(&DNS_SERVER)?,
        dns: crate::validate::dns::build_dns_names(block)?,
        redundancy_groups: block.map_blocks(&REDUNDANCY_GROUP, build_group)?,
        service_routes: build_all(routes, |route| service_route(view, route))?,
        nat_pools: super::nat::build_nat_pools(block)?,
        nat_rules: super::nat::build_nat_rules(block)?,
        static_routes: build_all(static_routes, |route| static_route(view, route))?,
        protocols: routing::build_protocols(view)?,
        membership_interfaces: super::multicast::membership_interfaces(view)?,
        monitoring: monitoring::build_monitoring(authority, block)?,
        api: api::build_api(block)?,
        collector: super::telemetry::build_otlp_collector(block)?,
        nodes: build_all(view.nodes.iter(), build_node)?,
    })
}

fn build_group(block: &Block) -> Result<RedundancyGroup, Problem> {
    let member = |member: &Block| {
        Ok(Member {
            node: member.get(&MEMBER_NODE)?,
            device_interface: member.get(&MEMBER_DEVICE)?,
        })
    };
    let tracked = |tracked: &Block| {
        Ok(TrackedHost {
            address: tracked.get(&TRACK_ADDRESS)?,
            gateway: tracked.find(&TRACK_GATEWAY)?,
            tcp_port: tracked.find(&TRACK_TCP_PORT)?,
            http_path: tracked.find(&TRACK_HTTP_PATH)?,
            weight: tracked.get(&TRACK_WEIGHT)?,
            is_vrrp_peer: tracked.get(&TRACK_IS_VRRP_PEER)?,
            bfd: build_bfd(tracked.block(&BFD))?,
        })
    };
    Ok(RedundancyGroup {
        name: block.get(&NAME)?,
        members: block.map_blocks(&MEMBER, member)?,
        tracked_hosts: block.map_blocks(&TRACK, tracked)?,
        bfd: build_bfd(block.block(&INTER_NODE_BFD))?,
        conditions: tracked_conditions(block)?,
        revert: block.block(&REVERT).map(build_revert).transpose()?,
        drill_interval: block.find(&DRILL_INTERVAL)?,
        standby_flood_forwarding: block.get(&crate::schema::router::STANDBY_FORWARDS_FLOODED)?,
    })
}

fn tracked_conditions(group: &Block) -> Result<Vec<(TrackedCondition, u8)>, Problem> {
    let mut all = vec![
        (TrackedCondition::Routing, group.get(&ROUTING_WEIGHT)?),
        (TrackedCondition::Sessions, group.get(&SESSIONS_WEIGHT)?),
    ];
    all.retain(|(_, weight)| *weight > 0);
    for block in group.blocks(&TRACK_INTERFACE) {
        let interface = Member {
            node: block.get(&TRACKED_NODE)?,
            device_interface: block.get(&TRACKED_DEVICE)?,
        };
        all.push((TrackedCondition::Interface(interface), block.get(&WEIGHT)?));
    }
    for block in group.blocks(&TRACK_PROCESS) {
        let process = TrackedCondition::Process(block.get(&PROCESS_NAME)?);
        all.push((process, block.get(&WEIGHT)?));
    }
    Ok(all)
}

fn build_revert(block: &Block) -> Result<RevertSettings, Problem> {
    Ok(RevertSettings {
        policy: block.get(&REVERT_POLICY)?,
        hold_time: block.get_seconds(&HOLD_TIME)?,
        window_start: block.get(&WINDOW_START)?,
        window_hours: block.get(&WINDOW_HOURS)?,
    })
}

fn build_bfd(block: Option<&Block>) -> Result<Option<Bfd>, Problem> {
    let Some(block) = block else { return Ok(None) };
    let bfd = Bfd {
        desired_tx_interval: block.get_millis(&DESIRED_TX_INTERVAL)?,
        required_min_rx_interval: block.get_millis(&REQUIRED_MIN_RX_INTERVAL)?,
        multiplier: block.get(&MULTIPLIER)?,
    };
    let enabled: bool = block.get(&BFD_ENABLED)?;
    Ok(enabled.then_some(bfd))
}

fn build_node(view: &view::Node<'_>) -> Result<Node, Problem> {
    let block = view.block;
    let session_processors = match block.get(&SESSION_PROCESSOR_MODE)? {
        _ if !block.get::<bool>(&SESSION_SETUP_SCALING)? => SessionProcessors::Manual(1),
        ProcessorMode::Automatic => SessionProcessors::Automatic,
        ProcessorMode::Manual => SessionProcessors::Manual(block.get(&SESSION_PROCESSOR_COUNT)?),
    };
    Ok(Node {
        name: block.get(&NAME)?,
        session_processors,
        api_address: block.find(&crate::schema::api::API_ADDRESS)?,
        device_interfaces: build_all(view.devices.iter(), interface::build_device)?,
        disabled_devices: view.disabled_devices(),
    })
}

fn service_route(router: &view::Router<'_>, block: &Block) -> Result<ServiceRoute, Problem> {
    let options = super::service_path::build_route_options(router.block, block)?;
    let delivery = if block.get(&USE_LEARNED_ROUTES)?
        || options.nat_target.is_some() && block.block(&NEXT_HOP).is_none()
    {
        ForwardingMethod::LearnedRoutes
    } else if block.block(&ROUTE_PEER).is_some() {
        ForwardingMethod::Peers(block.get_each(&ROUTE_PEER, &PEER_NAME)?)
    } else {
        ForwardingMethod::NextHops(block.map_blocks(&NEXT_HOP, |hop| next_hop(router, hop))?)
    };
    Ok(ServiceRoute {
        name: block.get(&NAME)?,
        service: block.get(&SERVICE_NAME)?,
        delivery,
        options,
    })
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
        pool: hop.find(&crate::schema::nat::NEXT_HOP_NAT_POOL)?,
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
        let interface = router.named_interface(hop, &HOP_INTERFACE_NODE, &HOP_INTERFACE)?;
        interface.to_node_interface()
    })?;
    let target = if block.get(&BLACKHOLE)? {
        StaticTarget::Blackhole
    } else if block.get(&RECURSIVE)? {
        StaticTarget::Recursive(block.get(&STATIC_NEXT_HOP)?)
    } else if let Some(gateway) = block.find(&STATIC_NEXT_HOP)? {
        let by_node = router.nodes.iter().filter_map(|node| {
            let mut interfaces = node.interfaces();
            interfaces.find(|interface| interface.subnet_of(gateway).is_some())
        });
        let via = if named.is_empty() {
            build_all(by_node, view::Interface::to_node_interface)?
        } else {
            named
        };
        StaticTarget::Gateway { gateway, via }
    } else {
        StaticTarget::OnLink(named)
    };
    Ok(StaticRoute {
        prefix: block.get(&DESTINATION_PREFIX)?,
        distance: block.get(&DISTANCE)?,
        target,
        is_tracked: block.get(&NEXT_HOP_TRACKED)?,
    })
}

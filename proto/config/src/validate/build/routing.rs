//! Routing protocols.

use core::time::Duration;

use ipnet::IpNet;

use crate::candidate::Block;
use crate::keyword::OspfAuthenticationType;
use crate::problem::Problem;
use crate::schema::router::HOP_INTERFACE;
use crate::schema::routing::{
    EGRESS_INTERFACE_NODE, HA, HA_ROUTING, LOOPBACK, LOOPBACK_ADDRESS, REDISTRIBUTE,
    REDISTRIBUTE_POLICY, REDISTRIBUTE_SOURCE, ROUTER_ID, ROUTING, ROUTING_DAEMON_PLACEMENT,
    STALE_FIB_HOLD_TIME,
};
use crate::schema::{Leaf, bgp, ospf, policy};
use crate::valid::{
    Bgp, BgpNeighbor, BgpPathAttributes, Ospf, OspfAuthentication, OspfInterface, PolicyStatement,
    Redistribution, RoutingProtocols,
};
use crate::validate::view::Router;

pub(super) fn build_routing_protocols(
    router: &Router<'_>,
) -> Result<Option<RoutingProtocols>, Problem> {
    let speaks = |routing: &&Block| {
        let protocols = [&bgp::BGP, &ospf::OSPF, &crate::schema::multicast::PIM];
        protocols.iter().any(|it| routing.block(it).is_some())
    };
    let Some(routing) = router.block.block(&ROUTING).filter(speaks) else {
        return Ok(None);
    };
    let ha = router.block.child_or_self(&HA).child_or_self(&HA_ROUTING);
    let bgp = routing
        .block(&bgp::BGP)
        .map(|block| build_bgp(routing, block));
    Ok(Some(RoutingProtocols {
        router_id: routing.get(&ROUTER_ID)?,
        loopbacks: routing.value_in_each_entry(&LOOPBACK, &LOOPBACK_ADDRESS)?,
        daemon_placement: ha.get(&ROUTING_DAEMON_PLACEMENT)?,
        stale_fib_hold_time: ha.get_seconds(&STALE_FIB_HOLD_TIME)?,
        pim: super::multicast::build_pim(router, routing)?,
        bgp: bgp.transpose()?,
        ospf: routing.map_blocks(&ospf::OSPF, |block| build_ospf(router, block))?,
    }))
}

fn build_bgp(routing: &Block, block: &Block) -> Result<Bgp, Problem> {
    let timers = block.child_or_self(&bgp::TIMERS);
    let restart = block.child_or_self(&bgp::GRACEFUL_RESTART);
    Ok(Bgp {
        local_as: block.get(&bgp::LOCAL_AS)?,
        maximum_paths: block.get(&bgp::MAXIMUM_PATHS)?,
        hold_time_s: timers.get(&bgp::HOLD_TIME)?,

        graceful_restart_mode: restart.get(&bgp::GRACEFUL_RESTART_MODE)?,
        restart_time_s: restart.get(&bgp::RESTART_TIME)?,
        stale_routes_time_s: restart.get(&bgp::STALE_ROUTES_TIME)?,
        networks: block.value_in_each_entry(&bgp::NETWORK, &policy::PREFIX)?,
        redistribute: build_redistributions(routing, block)?,
        standby_path_attributes: build_bgp_path_attributes(
            block.child_or_self(&bgp::STANDBY_PATH_ATTRIBUTES),
        )?,
        neighbors: block.map_blocks(&bgp::NEIGHBOR, |it| build_bgp_neighbor(routing, block, it))?,
    })
}

fn build_referenced_policy(
    routing: &Block,
    block: &Block,
    leaf: &'static Leaf,
) -> Result<Option<Vec<PolicyStatement>>, Problem> {
    let name: Option<String> = block.find(leaf)?;
    let mut policies = routing.blocks(&policy::POLICY);
    let found = policies.find(|policy| Some(policy.key()) == name.as_deref());
    found.map(build_policy_statements).transpose()
}

fn build_bgp_neighbor(
    routing: &Block,
    protocol: &Block,
    block: &Block,
) -> Result<BgpNeighbor, Problem> {
    let timers = block.child_or_self(&bgp::NEIGHBOR_TIMERS);
    let defaults = protocol.child_or_self(&bgp::TIMERS);
    let hold_time_s: u16 = timers
        .find(&bgp::NEIGHBOR_HOLD_TIME)?
        .unwrap_or(defaults.get(&bgp::HOLD_TIME)?);
    let keepalive_s: Option<u16> = timers
        .find(&bgp::KEEPALIVE_INTERVAL)?
        .or(defaults.find(&bgp::KEEPALIVE_INTERVAL)?);
    let is_internal =
        block.get::<u32>(&bgp::NEIGHBOR_AS)? == protocol.get::<u32>(&bgp::LOCAL_AS)?;
    let transport = block.child_or_self(&bgp::NEIGHBOR_TCP_SETTINGS);
    let source: Option<String> = transport
        .child_or_self(&bgp::LOCAL_ADDRESS)
        .find(&bgp::SOURCE_LOOPBACK_INTERFACE)?;
    let loopback = routing
        .blocks(&LOOPBACK)
        .find(|it| Some(it.key()) == source.as_deref());
    Ok(BgpNeighbor {
        address: block.get(&bgp::NEIGHBOR_ADDRESS)?,
        remote_as: block.get(&bgp::NEIGHBOR_AS)?,
        is_shut_down: block.get(&bgp::NEIGHBOR_ADMIN_SHUTDOWN)?,
        password: block.find(&bgp::PASSWORD)?,
        multihop_ttl: block.find(&bgp::MULTIHOP_TTL)?,
        maximum_prefixes: block.find(&bgp::MAXIMUM_PREFIXES)?,
        max_prefixes_warning_percent: block.get(&bgp::MAX_PREFIXES_WARNING_PERCENT)?,
        max_prefixes_restart_minutes: block.find(&bgp::MAX_PREFIXES_RESTART_DELAY)?,
        hold_time_s,
        keepalive_s: keepalive_s.unwrap_or(u16::MAX).min(hold_time_s / 3),
        connect_retry_s: timers
            .find(&bgp::NEIGHBOR_CONNECT_RETRY)?
            .unwrap_or(defaults.get(&bgp::CONNECT_RETRY)?),
        next_hop_self: block.find(&bgp::NEXT_HOP_SELF)?.unwrap_or(is_internal),
        is_passive: transport.get(&bgp::PASSIVE_MODE)?,
        local_address: loopback.map(|it| it.get(&LOOPBACK_ADDRESS)).transpose()?,
        import_policy: build_referenced_policy(routing, block, &bgp::INBOUND_POLICY)?,
        export_policy: build_referenced_policy(routing, block, &bgp::OUTBOUND_POLICY)?,
        bfd_interval_and_multiplier: block.block(&bgp::BFD).map(bfd_timers).transpose()?,
    })
}

fn bfd_timers(bfd: &Block) -> Result<(Duration, u8), Problem> {
    let interval = bfd.get_millis(&bgp::BFD_INTERVAL)?;
    Ok((interval, bfd.get(&bgp::BFD_MULTIPLIER)?))
}

fn build_policy_statements(policy: &Block) -> Result<Vec<PolicyStatement>, Problem> {
    let matched = |block: &Block| {
        let prefix: IpNet = block.get(&policy::PREFIX)?;
        let up_to = block.find(&policy::MAX_PREFIX_LENGTH)?;
        Ok((prefix, up_to.unwrap_or(prefix.prefix_len())))
    };
    let mut statements = policy.map_blocks(&policy::STATEMENT, |block| {
        Ok(PolicyStatement {
            sequence: block.get(&policy::SEQUENCE)?,
            permission: block.get(&policy::ACTION)?,
            prefixes_with_max_len: block.map_blocks(&policy::MATCH, matched)?,
            matched_communities: block.get_all(&policy::MATCH_COMMUNITY)?,
            as_path_regexes: block.get_all(&policy::MATCH_AS_PATH)?,
            added_communities: block
                .child_or_self(&policy::SET_ATTRIBUTES)
                .get_all(&policy::ADD_COMMUNITY)?,
            set_attributes: build_bgp_path_attributes(
                block.child_or_self(&policy::SET_ATTRIBUTES),
            )?,
        })
    })?;
    statements.sort_by_key(|statement| statement.sequence);
    Ok(statements)
}

fn build_bgp_path_attributes(block: &Block) -> Result<BgpPathAttributes, Problem> {
    Ok(BgpPathAttributes {
        local_preference: block.find(&policy::LOCAL_PREFERENCE)?,
        med: block.find(&policy::MED)?,
        as_path_prepend_count: block
            .find(&policy::AS_PATH_PREPEND_COUNT)?
            .unwrap_or_default(),
    })
}

fn build_redistributions(routing: &Block, block: &Block) -> Result<Vec<Redistribution>, Problem> {
    block.map_blocks(&REDISTRIBUTE, |entry| {
        Ok(Redistribution {
            source: entry.get(&REDISTRIBUTE_SOURCE)?,
            policy: build_referenced_policy(routing, entry, &REDISTRIBUTE_POLICY)?,
        })
    })
}

fn ospf_authentication(interface: &Block) -> Result<OspfAuthentication, Problem> {
    Ok(match interface.get(&ospf::AUTHENTICATION_TYPE)? {
        OspfAuthenticationType::None => OspfAuthentication::None,
        OspfAuthenticationType::Simple => {
            OspfAuthentication::Simple(interface.get(&ospf::PASSWORD)?)
        }
        OspfAuthenticationType::Md5 => {
            let keys: Vec<(u8, String)> = interface
                .map_blocks(&ospf::MESSAGE_DIGEST_KEY, |key| {
                    Ok((key.get(&ospf::KEY_ID)?, key.get(&ospf::KEY_VALUE)?))
                })?;
            OspfAuthentication::Md5(keys.into_iter().collect())
        }
    })
}

fn build_ospf(router: &Router<'_>, block: &Block) -> Result<Ospf, Problem> {
    let routing = router.block.child_or_self(&ROUTING);
    let restart = block.child_or_self(&ospf::GRACEFUL_RESTART);
    let mut interfaces = Vec::new();
    for area in block.blocks(&ospf::AREA) {
        for entry in area.blocks(&ospf::INTERFACE) {
            let named = router.named_interface(entry, &EGRESS_INTERFACE_NODE, &HOP_INTERFACE)?;
            interfaces.push(OspfInterface {
                giid: named.to_node_interface()?.giid,
                area: area.get(&ospf::AREA_ID)?,
                cost: entry.get(&ospf::COST)?,
                hello_interval_s: entry.get(&ospf::HELLO_INTERVAL)?,
                dead_interval_s: entry.get(&ospf::DEAD_INTERVAL)?,
                priority: entry.get(&ospf::PRIORITY)?,
                network_type: if named.is_tunnel && !entry.has(&ospf::NETWORK_TYPE) {
                    crate::valid::OspfNetworkType::PointToPoint
                } else {
                    entry.get(&ospf::NETWORK_TYPE)?
                },
                authentication: ospf_authentication(entry)?,
                bfd_interval_and_multiplier: entry.block(&ospf::BFD).map(bfd_timers).transpose()?,
                is_passive: entry.get(&ospf::PASSIVE)?,
            });
        }
    }
    Ok(Ospf {
        version: block.get(&ospf::VERSION)?,
        advertises_default: block.get(&ospf::ADVERTISE_DEFAULT)?,
        import_policy: build_referenced_policy(routing, block, &ospf::INBOUND_POLICY)?,
        graceful_restart_mode: restart.get(&ospf::RESTART_MODE)?,
        restart_time_s: restart.get(&ospf::RESTART_TIME)?,
        redistribute: build_redistributions(routing, block)?,
        interfaces,
    })
}

//! Routing protocols.

use ipnet::IpNet;

use crate::candidate::Block;
use crate::keyword::OspfAuthenticationType;
use crate::problem::Problem;
use crate::schema::router::HOP_INTERFACE;
use crate::schema::routing::{
    HA, HA_ROUTING, HOLD_FIB_TIME, HOP_INTERFACE_NODE, LOOPBACK, LOOPBACK_ADDRESS, REDISTRIBUTE,
    REDISTRIBUTE_POLICY, REDISTRIBUTE_SOURCE, ROUTER_ID, ROUTING, ROUTING_PLACEMENT,
};
use crate::schema::{Leaf, bgp, ospf, policy};
use crate::valid::{
    Attributes, Bgp, BgpNeighbor, Ospf, OspfAuthentication, OspfInterface, Protocols,
    Redistribution, Statement,
};
use crate::validate::view::Router;

pub(super) fn build_protocols(router: &Router<'_>) -> Result<Option<Protocols>, Problem> {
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
    Ok(Some(Protocols {
        router_id: routing.get(&ROUTER_ID)?,
        loopbacks: routing.get_each(&LOOPBACK, &LOOPBACK_ADDRESS)?,
        placement: ha.get(&ROUTING_PLACEMENT)?,
        hold_fib_time: ha.get_seconds(&HOLD_FIB_TIME)?,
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

        restart: restart.get(&bgp::RESTART_MODE)?,
        restart_time_s: restart.get(&bgp::RESTART_TIME)?,
        stale_routes_time_s: restart.get(&bgp::STALE_ROUTES_TIME)?,
        networks: block.get_each(&bgp::NETWORK, &policy::PREFIX)?,
        redistribute: build_redistributions(routing, block)?,
        standby_attributes: build_attributes(block.child_or_self(&bgp::STANDBY_ATTRIBUTES))?,
        neighbors: block.map_blocks(&bgp::NEIGHBOR, |it| build_bgp_neighbor(routing, block, it))?,
    })
}

fn named_policy(
    routing: &Block,
    block: &Block,
    leaf: &'static Leaf,
) -> Result<Option<Vec<Statement>>, Problem> {
    let name: Option<String> = block.find(leaf)?;
    let mut policies = routing.blocks(&policy::POLICY);
    let found = policies.find(|policy| Some(policy.key()) == name.as_deref());
    found.map(build_statements).transpose()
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
    let transport = block.child_or_self(&bgp::TRANSPORT);
    let source: Option<String> = transport
        .child_or_self(&bgp::LOCAL_ADDRESS)
        .find(&bgp::ROUTING_INTERFACE)?;
    let loopback = routing
        .blocks(&LOOPBACK)
        .find(|it| Some(it.key()) == source.as_deref());
    let bfd = |bfd: &Block| -> Result<_, Problem> {
        let interval = bfd.get_millis(&bgp::BFD_INTERVAL)?;
        Ok((interval, bfd.get(&bgp::BFD_MULTIPLIER)?))
    };
    Ok(BgpNeighbor {
        address: block.get(&bgp::NEIGHBOR_ADDRESS)?,
        remote_as: block.get(&bgp::NEIGHBOR_AS)?,
        is_shut_down: block.get(&bgp::SHUTDOWN)?,
        password: block.find(&bgp::PASSWORD)?,
        multihop_ttl: block.find(&bgp::MULTIHOP_TTL)?,
        maximum_prefixes: block.find(&bgp::MAXIMUM_PREFIXES)?,
        prefixes_warning_percent: block.get(&bgp::PREFIXES_WARNING)?,
        prefixes_restart_min: block.find(&bgp::PREFIXES_RESTART)?,
        hold_time_s,
        keepalive_s: keepalive_s.unwrap_or(u16::MAX).min(hold_time_s / 3),
        connect_retry_s: timers
            .find(&bgp::NEIGHBOR_CONNECT_RETRY)?
            .unwrap_or(defaults.get(&bgp::CONNECT_RETRY)?),
        next_hop_self: block.find(&bgp::NEXT_HOP_SELF)?.unwrap_or(is_internal),
        is_passive: transport.get(&bgp::PASSIVE_MODE)?,
        local_address: loopback.map(|it| it.get(&LOOPBACK_ADDRESS)).transpose()?,
        inbound: named_policy(routing, block, &bgp::INBOUND_POLICY)?,
        outbound: named_policy(routing, block, &bgp::OUTBOUND_POLICY)?,
        bfd: block.block(&bgp::BFD).map(bfd).transpose()?,
    })
}

fn build_statements(policy: &Block) -> Result<Vec<Statement>, Problem> {
    let matched = |block: &Block| {
        let prefix: IpNet = block.get(&policy::PREFIX)?;
        let up_to = block.find(&policy::UP_TO_LENGTH)?;
        Ok((prefix, up_to.unwrap_or(prefix.prefix_len())))
    };
    let mut statements = policy.map_blocks(&policy::STATEMENT, |block| {
        Ok(Statement {
            sequence: block.get(&policy::SEQUENCE)?,
            permission: block.get(&policy::ACTION)?,
            prefixes: block.map_blocks(&policy::MATCH, matched)?,
            communities: block.get_all(&policy::MATCH_COMMUNITY)?,
            as_paths: block.get_all(&policy::MATCH_AS_PATH)?,
            added_communities: block
                .child_or_self(&policy::SET_ATTRIBUTES)
                .get_all(&policy::ADD_COMMUNITY)?,
            set_attributes: build_attributes(block.child_or_self(&policy::SET_ATTRIBUTES))?,
        })
    })?;
    statements.sort_by_key(|statement| statement.sequence);
    Ok(statements)
}

fn build_attributes(block: &Block) -> Result<Attributes, Problem> {
    Ok(Attributes {
        local_preference: block.find(&policy::LOCAL_PREFERENCE)?,
        med: block.find(&policy::MED)?,
        prepend: block.find(&policy::PREPEND)?.unwrap_or_default(),
    })
}

fn build_redistributions(routing: &Block, block: &Block) -> Result<Vec<Redistribution>, Problem> {
    block.map_blocks(&REDISTRIBUTE, |entry| {
        Ok(Redistribution {
            source: entry.get(&REDISTRIBUTE_SOURCE)?,
            policy: named_policy(routing, entry, &REDISTRIBUTE_POLICY)?,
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
            let named = router.named_interface(entry, &HOP_INTERFACE_NODE, &HOP_INTERFACE)?;
            interfaces.push(OspfInterface {
                giid: named.to_node_interface()?.giid,
                area: area.get(&ospf::AREA_ID)?,
                cost: entry.get(&ospf::COST)?,
                hello_interval_s: entry.get(&ospf::HELLO_INTERVAL)?,
                dead_interval_s: entry.get(&ospf::DEAD_INTERVAL)?,
                priority: entry.get(&ospf::PRIORITY)?,
                network_type: entry.get(&ospf::NETWORK_TYPE)?,
                authentication: ospf_authentication(entry)?,
                is_passive: entry.get(&ospf::PASSIVE)?,
            });
        }
    }
    Ok(Ospf {
        version: block.get(&ospf::VERSION)?,
        advertises_default: block.get(&ospf::ADVERTISE_DEFAULT)?,
        inbound: named_policy(routing, block, &ospf::INBOUND_POLICY)?,
        restart: restart.get(&ospf::RESTART_MODE)?,
        restart_time_s: restart.get(&ospf::RESTART_TIME)?,
        redistribute: build_redistributions(routing, block)?,
        interfaces,
    })
}

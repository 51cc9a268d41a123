//! Routing protocols.

use core::time::Duration;

use ipnet::IpNet;

use super::authority::each;
use super::router::reference;
use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::router::HOP_INTERFACE;
use crate::schema::routing::{
    HA, HA_ROUTING, HOLD_FIB_TIME, HOP_INTERFACE_NODE, PREFER, REDISTRIBUTE, ROUTER_ID, ROUTING,
    SOURCE,
};
use crate::schema::{Leaf, bgp, ospf, policy};
use crate::valid::{
    Attributes, Bgp, BgpNeighbor, Ospf, OspfInterface, Protocols, RouteSource, Statement,
};
use crate::validate::view::Router;

pub(super) fn protocols(router: &Router<'_>) -> Result<Option<Protocols>, Problem> {
    let speaks = |routing: &&Block| {
        routing
            .block(&bgp::BGP)
            .or(routing.block(&ospf::OSPF))
            .or(routing.block(&crate::schema::multicast::PIM))
            .is_some()
    };
    let Some(routing) = router.block.block(&ROUTING).filter(speaks) else {
        return Ok(None);
    };
    let ha = router.block.within(&HA).within(&HA_ROUTING);
    let bgp = routing.block(&bgp::BGP).map(|block| bgp(routing, block));
    Ok(Some(Protocols {
        router_id: routing.get(&ROUTER_ID)?,
        placement: ha.get(&PREFER)?,
        hold_fib_time: Duration::from_secs(ha.get(&HOLD_FIB_TIME)?),
        pim: super::multicast::pim(router, routing)?,
        bgp: bgp.transpose()?,
        ospf: each(routing.blocks(&ospf::OSPF), |block| ospf(router, block))?,
    }))
}

fn bgp(routing: &Block, block: &Block) -> Result<Bgp, Problem> {
    let (timers, restart) = (
        block.within(&bgp::TIMERS),
        block.within(&bgp::GRACEFUL_RESTART),
    );
    Ok(Bgp {
        local_as: block.get(&bgp::LOCAL_AS)?,
        maximum_paths: block.get(&bgp::MAXIMUM_PATHS)?,
        hold_time_s: timers.get(&bgp::HOLD_TIME)?,
        connect_retry_s: timers.get(&bgp::CONNECT_RETRY)?,
        restart: restart.get(&bgp::RESTART_MODE)?,
        restart_time_s: restart.get(&bgp::RESTART_TIME)?,
        stale_routes_time_s: restart.get(&bgp::STALE_ROUTES_TIME)?,
        networks: each(block.blocks(&bgp::NETWORK), |it| it.get(&policy::PREFIX))?,
        redistribute: redistributed(block)?,
        standby: attributes(block.within(&bgp::STANDBY))?,
        neighbors: each(block.blocks(&bgp::NEIGHBOR), |it| neighbor(routing, it))?,
    })
}

fn neighbor(routing: &Block, block: &Block) -> Result<BgpNeighbor, Problem> {
    let named = |leaf: &'static Leaf| -> Result<_, Problem> {
        let name: Option<String> = block.find(leaf)?;
        let mut policies = routing.blocks(&policy::POLICY);
        let found = policies.find(|policy| Some(policy.key()) == name.as_deref());
        found.map(statements).transpose()
    };
    let bfd = |bfd: &Block| -> Result<_, Problem> {
        let interval = Duration::from_millis(bfd.get(&bgp::BFD_INTERVAL)?);
        Ok((interval, bfd.get(&bgp::BFD_MULTIPLIER)?))
    };
    Ok(BgpNeighbor {
        address: block.get(&bgp::NEIGHBOR_ADDRESS)?,
        remote_as: block.get(&bgp::NEIGHBOR_AS)?,
        is_shut_down: block.get(&bgp::SHUTDOWN)?,
        password: block.find(&bgp::PASSWORD)?,
        multihop_ttl: block.find(&bgp::MULTIHOP)?,
        maximum_prefixes: block.find(&bgp::MAXIMUM_PREFIXES)?,
        inbound: named(&bgp::INBOUND_POLICY)?,
        outbound: named(&bgp::OUTBOUND_POLICY)?,
        bfd: block.block(&bgp::BFD).map(bfd).transpose()?,
    })
}

fn statements(policy: &Block) -> Result<Vec<Statement>, Problem> {
    let matched = |block: &Block| {
        let prefix: IpNet = block.get(&policy::PREFIX)?;
        Ok((
            prefix,
            block.find(&policy::UP_TO)?.unwrap_or(prefix.prefix_len()),
        ))
    };
    let mut statements = each(policy.blocks(&policy::STATEMENT), |block| {
        Ok(Statement {
            sequence: block.get(&policy::SEQUENCE)?,
            permission: block.get(&policy::ACTION)?,
            prefixes: each(block.blocks(&policy::MATCH), matched)?,
            set: attributes(block.within(&policy::SET))?,
        })
    })?;
    statements.sort_by_key(|statement| statement.sequence);
    Ok(statements)
}

fn attributes(block: &Block) -> Result<Attributes, Problem> {
    Ok(Attributes {
        local_preference: block.find(&policy::LOCAL_PREFERENCE)?,
        med: block.find(&policy::MED)?,
        prepend: block.find(&policy::PREPEND)?.unwrap_or_default(),
    })
}

fn redistributed(block: &Block) -> Result<Vec<RouteSource>, Problem> {
    each(block.blocks(&REDISTRIBUTE), |source| source.get(&SOURCE))
}

fn ospf(router: &Router<'_>, block: &Block) -> Result<Ospf, Problem> {
    let mut interfaces = Vec::new();
    for area in block.blocks(&ospf::AREA) {
        for entry in area.blocks(&ospf::INTERFACE) {
            let named = router.named_interface(entry, &HOP_INTERFACE_NODE, &HOP_INTERFACE)?;
            interfaces.push(OspfInterface {
                giid: reference(named)?.giid,
                area: area.get(&ospf::AREA_ID)?,
                cost: entry.get(&ospf::COST)?,
                hello_interval_s: entry.get(&ospf::HELLO_INTERVAL)?,
                dead_interval_s: entry.get(&ospf::DEAD_INTERVAL)?,
                priority: entry.get(&ospf::PRIORITY)?,
                network_type: entry.get(&ospf::NETWORK_TYPE)?,
                is_passive: entry.get(&ospf::PASSIVE)?,
            });
        }
    }
    Ok(Ospf {
        version: block.get(&ospf::VERSION)?,
        advertises_default: block.get(&ospf::ADVERTISE_DEFAULT)?,
        redistribute: redistributed(block)?,
        interfaces,
    })
}

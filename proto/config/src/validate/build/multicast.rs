//! IGMP, MLD and PIM.

use types::Giid;

use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::multicast::{
    self as schema, IGMP, IGMP_INTERFACE, IGMP_VERSION, MLD, MLD_INTERFACE, MLD_VERSION,
};
use crate::schema::router::HOP_INTERFACE;
use crate::schema::routing::{EGRESS_INTERFACE_NODE, ROUTING};
use crate::valid::{IgmpMldInterface, Pim, PimInterface};
use crate::validate::view::Router;

pub(super) fn build_igmp_mld_interfaces(
    router: &Router<'_>,
) -> Result<Vec<IgmpMldInterface>, Problem> {
    let mut all = Vec::new();
    for (protocol, list, version, is_ipv6) in [
        (&IGMP, &IGMP_INTERFACE, &IGMP_VERSION, false),
        (&MLD, &MLD_INTERFACE, &MLD_VERSION, true),
    ] {
        for entry in router
            .block
            .child_or_self(&ROUTING)
            .child_or_self(protocol)
            .blocks(list)
        {
            all.push(IgmpMldInterface {
                giid: interface_global_id(router, entry)?,
                is_ipv6,
                uses_igmpv2_or_mldv1: entry.get::<u8>(version)? == if is_ipv6 { 1 } else { 2 },
                is_proxy_upstream: entry.get(&schema::PROXY_UPSTREAM)?,
                query_interval: entry.get_seconds(&schema::QUERY_INTERVAL)?,
            });
        }
    }
    Ok(all)
}

pub(super) fn build_pim(router: &Router<'_>, routing: &Block) -> Result<Option<Pim>, Problem> {
    let Some(block) = routing.block(&schema::PIM) else {
        return Ok(None);
    };
    Ok(Some(Pim {
        interfaces: block.map_blocks(&schema::PIM_INTERFACE, |entry| {
            Ok(PimInterface {
                giid: interface_global_id(router, entry)?,
                is_passive: entry.get(&schema::PIM_PASSIVE)?,
                hello_interval_s: entry.get(&schema::HELLO_INTERVAL)?,
                dr_priority: entry.get(&schema::DR_PRIORITY)?,
            })
        })?,
        rendezvous_points: block.map_blocks(&schema::RENDEZVOUS_POINT, |it| {
            Ok((it.get(&schema::GROUP_RANGE)?, it.get(&schema::RP_ADDRESS)?))
        })?,
        ssm_ranges: block.value_in_each_entry(&schema::SSM_RANGE, &schema::GROUP_RANGE)?,
        stale_route_hold_time: block.get_seconds(&schema::STALE_ROUTE_HOLD_TIME)?,
    }))
}

fn interface_global_id(router: &Router<'_>, entry: &Block) -> Result<Giid, Problem> {
    let interface = router.named_interface(entry, &EGRESS_INTERFACE_NODE, &HOP_INTERFACE)?;
    Ok(interface.to_node_interface()?.giid)
}

//! Gathers what a change of an object needs to know about the running router.

use features::uplinks::local_uplinks;
use ipnet::IpNet;
use objects::{Facts, UplinkAddress};

use crate::status::NodeView;

pub(super) async fn gather(ctx: &NodeView) -> Facts {
    let mut uplinks = local_uplinks(&ctx.features.uplinks);
    uplinks.sort_by_key(|it| !it.1.in_use);
    let addresses = uplinks.into_iter().filter_map(|(_, uplink)| {
        let own = uplink
            .addresses
            .iter()
            .filter_map(|it| it.parse::<IpNet>().ok());
        let address = own.min_by_key(|it| it.addr().is_ipv6())?.addr();
        Some(UplinkAddress {
            is_static: uplink.kind == "static",
            uplink: uplink.name,
            address,
        })
    });
    let uplink_addresses = addresses.collect();
    let leases = ctx
        .features
        .dhcp
        .service()
        .granted_leases()
        .await
        .into_iter();
    let mut hosts: Vec<_> = leases
        .filter(|it| !it.is_declined)
        .map(|it| (it.address.into(), it.mac))
        .collect();
    hosts.extend(
        ctx.data_plane
            .status()
            .neighbors()
            .into_iter()
            .map(|it| (it.ip, it.mac)),
    );
    Facts {
        uplink_addresses,
        hosts,
        ..Facts::default()
    }
}

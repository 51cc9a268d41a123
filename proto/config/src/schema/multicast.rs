//! Multicast: the sender policy of a service, and `routing igmp`, `mld` and `pim`.

use core::time::Duration;
use std::net::IpAddr;

use ipnet::IpNet;
use types::Giid;

use super::ChangeImpact::Flow;
use super::authority::{ACCESS_SOURCE, ALLOW_OR_DENY};
use super::declare::{flag, leaf, number};
use super::routing::{EGRESS_INTERFACE_NODE, HOP_INTERFACE, ROUTING, named_interface};
use super::{DESCRIPTION, Kind};
use crate::problem::Problem;
use crate::validate::view;

branches! {
    /// Who may send to the service's groups; the most specific source decides, and otherwise the scope.
    SENDER_ACCESS_POLICY = list("multicast-sender-policy") {
        ACCESS_SOURCE;
        DESCRIPTION;
        ALLOW_OR_DENY;
    }

    /// The querier and proxy for IPv4 multicast.
    IGMP = container("igmp") {
        IGMP_INTERFACE;
    }

    /// A network-interface with IPv4 senders or receivers; of a shared one, name either half.
    IGMP_INTERFACE = list("interface").keys(2) {
        EGRESS_INTERFACE_NODE;
        HOP_INTERFACE;
        DESCRIPTION;
        /// The IGMP version to send. Source-specific joins need 3.
        IGMP_VERSION = number("version", 2, 3).default("3").disturbs(Flow);
        QUERIER_SETTINGS;
    }

    /// The querier and proxy for IPv6 multicast.
    MLD = container("mld") {
        MLD_INTERFACE;
    }

    /// A network-interface with IPv6 senders or receivers; of a shared one, name either half.
    MLD_INTERFACE = list("interface").keys(2) {
        EGRESS_INTERFACE_NODE;
        HOP_INTERFACE;
        DESCRIPTION;
        /// The MLD version to send. Source-specific joins need 2.
        MLD_VERSION = number("version", 1, 2).default("2").disturbs(Flow);
        QUERIER_SETTINGS;
    }
}

section! {
    /// The IGMP or MLD settings of one network-interface.
    #[non_exhaustive]
    pub struct IgmpMldInterface(block, router: &view::Router<'_>);

    /// The settings that IGMP and MLD interfaces have in common.
    QUERIER_SETTINGS = group() {
        /// Join the other interfaces' groups here as a proxy, instead of querying.
        PROXY_UPSTREAM = flag("upstream").default("false").disturbs(Flow) => is_proxy_upstream: bool;
        /// Time between general queries.
        QUERY_INTERVAL = number("query-interval", 2, 3_600).default("125").unit("s").disturbs(Flow)
            => query_interval: Duration;
    }

    derived {
        /// The global ID of the network-interface.
        giid: Giid = named_interface(block, router)?.to_node_interface()?.giid;
        /// Whether the protocol is MLD rather than IGMP.
        is_ipv6: bool = block.branch.is_one_of(&[&MLD_INTERFACE]);
        /// Whether IGMP version 2 or MLD version 1 is used.
        uses_igmpv2_or_mldv1: bool = if is_ipv6 {
            block.get::<u8>(&MLD_VERSION)? == 1
        } else {
            block.get::<u8>(&IGMP_VERSION)? == 2
        };
    }
}

pub(super) fn read_igmp_mld_interfaces(
    router: &view::Router<'_>,
) -> Result<Vec<IgmpMldInterface>, Problem> {
    let routing = router.block.child_or_self(&ROUTING);
    let igmp = routing.child_or_self(&IGMP).blocks(&IGMP_INTERFACE);
    let mld = routing.child_or_self(&MLD).blocks(&MLD_INTERFACE);
    igmp.chain(mld)
        .map(|it| IgmpMldInterface::from_block(it, router))
        .collect()
}

section! {
    /// The PIM settings of a router, for IPv4 multicast.
    #[non_exhaustive]
    pub struct Pim(block, router: &view::Router<'_>);

    /// Sparse-mode and source-specific PIM for IPv4 (RFC 7761). Needs FRR.
    PIM = container("pim") {
        /// Maximum time that multicast routes are held after a takeover or a restart of pimd.
        STALE_ROUTE_HOLD_TIME = number("restart-time", 0, 1_800).default("120").unit("s").disturbs(Flow)
            => stale_route_hold_time: Duration;
        PIM_INTERFACE;
        RENDEZVOUS_POINT;
        SSM_RANGE => ssm_ranges: Vec<IpNet>;
    }

    derived {
        /// The interfaces on which PIM runs.
        interfaces: Vec<PimInterface> = block.map_blocks(&PIM_INTERFACE, |it| PimInterface::from_block(it, router))?;
        /// The static rendezvous points, each with its range of multicast groups.
        rendezvous_points: Vec<(IpNet, IpAddr)> = block.pairs(&RENDEZVOUS_POINT, &RP_ADDRESS)?;
    }
}

section! {
    /// The PIM settings of one network-interface.
    #[non_exhaustive]
    pub struct PimInterface(block, router: &view::Router<'_>);

    /// A network-interface that PIM routes on; of a shared one, name either half.
    PIM_INTERFACE = list("interface").keys(2) {
        EGRESS_INTERFACE_NODE;
        HOP_INTERFACE;
        DESCRIPTION;
        /// Route multicast here without sending or accepting PIM messages.
        PIM_PASSIVE = flag("passive").default("false").disturbs(Flow) => is_passive: bool;
        /// Time between hellos. Neighbors wait 3.5 times as long.
        HELLO_INTERVAL = number("hello-interval", 1, 180).default("30").unit("s").disturbs(Flow)
            => hello_interval_s: u8;
        /// Priority in the designated router election; the highest wins.
        DR_PRIORITY = number("dr-priority", 1, 4_294_967_295).default("1").disturbs(Flow) => dr_priority: u32;
    }

    derived {
        /// The global ID of the network-interface.
        giid: Giid = named_interface(block, router)?.to_node_interface()?.giid;
    }
}

branches! {
    /// The rendezvous point of a range of groups; the longest prefix decides.
    RENDEZVOUS_POINT = list("rp") {
        /// A prefix within 224.0.0.0/4.
        GROUP_RANGE = leaf("group-range", Kind::Prefix).disturbs(Flow);
        DESCRIPTION;
        /// The IPv4 address of the rendezvous point.
        RP_ADDRESS = leaf("address", Kind::Address).required().disturbs(Flow);
    }

    /// Groups that are source-specific, besides 232.0.0.0/8.
    SSM_RANGE = list("ssm-range") {
        GROUP_RANGE;
        DESCRIPTION;
    }
}

/// Whether `prefix` contains only multicast groups.
pub fn is_multicast_prefix(prefix: &IpNet) -> bool {
    prefix.network().is_multicast() && prefix.broadcast().is_multicast()
}

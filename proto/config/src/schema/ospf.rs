//! `authority router routing ospf` (RFC 2328, RFC 5340).

use core::time::Duration;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use types::Giid;

use super::ChangeImpact::Flow;
use super::bgp::{BFD_INTERVAL, BFD_MULTIPLIER, bfd_timers};
use super::declare::{choice, flag, leaf, number};
use super::policy::referenced_policy;
use super::routing::{
    EGRESS_INTERFACE_NODE, HOP_INTERFACE, REDISTRIBUTE, named_interface, read_redistributions,
};
use super::{DESCRIPTION, Kind};
use crate::candidate::Block;
use crate::problem::Problem;
use crate::valid::{GracefulRestartMode, PolicyStatement, Redistribution};
use crate::validate::view;

section! {
    /// An OSPFv2 or OSPFv3 instance.
    #[non_exhaustive]
    pub struct Ospf(block, routing: &Block, router: &view::Router<'_>);

    /// Open Shortest Path First (RFC 2328, RFC 5340).
    OSPF = list("ospf") {
        /// For IPv4 (ospfv2) or for IPv6 (ospfv3).
        VERSION = choice::<OspfVersion>("version").disturbs(Flow) => version: OspfVersion;
        DESCRIPTION;
        /// Announce a default route, whether this router has one or not.
        ADVERTISE_DEFAULT = flag("advertise-default").default("false").disturbs(Flow) => advertises_default: bool;
        /// Selects the OSPF routes that this router installs. All LSAs are still flooded.
        INBOUND_POLICY = leaf("inbound-policy", Kind::Reference("policy")).disturbs(Flow);
        GRACEFUL_RESTART;
        REDISTRIBUTE;
        AREA;
    }

    /// Keeps forwarding while OSPF restarts (RFC 3623, RFC 5187). Restarting OSPFv3 needs FRR 9 or later.
    GRACEFUL_RESTART = container("graceful-restart") {
        /// Whether this router helps restarting neighbors (helper), and also asks them to keep its routes during a
        /// takeover (enabled).
        RESTART_MODE = choice::<GracefulRestartMode>("mode").default("helper").disturbs(Flow)
            => graceful_restart_mode: GracefulRestartMode;
        /// The grace period that neighbors are asked for.
        RESTART_TIME = number("restart-time", 10, 1_800).default("100").unit("s").disturbs(Flow) => restart_time_s: u16;
    }

    derived {
        /// The route policy that selects which OSPF routes are installed; `None` for all.
        import_policy: Option<Vec<PolicyStatement>> = referenced_policy(block, &INBOUND_POLICY, routing)?;
        /// The route sources that are redistributed into OSPF.
        redistribute: Vec<Redistribution> = read_redistributions(block, routing)?;
        /// The OSPF interfaces of all nodes, without duplicates.
        interfaces: Vec<OspfInterface> = read_interfaces(block, router)?;
    }
}

keywords! {
    /// OSPF for one IP version.
    #[derive(Ord, PartialOrd)]
    pub enum OspfVersion {
        /// `OSPFv2` for IPv4 (RFC 2328).
        V2 = "ospfv2",
        /// `OSPFv3` for IPv6 (RFC 5340).
        V3 = "ospfv3",
    }
}

section! {
    /// The OSPF settings of an interface (RFC 2328 §9).
    #[non_exhaustive]
    pub struct OspfInterface(block, parent: &Block, interface: &view::Interface<'_>);

    /// A network-interface in the area; of a shared one, name either half.
    INTERFACE = list("interface").keys(2) {
        EGRESS_INTERFACE_NODE;
        HOP_INTERFACE;
        DESCRIPTION;
        /// The interface's output cost.
        COST = number("cost", 1, 65_535).default("10").disturbs(Flow) => cost: u16;
        /// Time between two hellos; the same for all routers on the link.
        HELLO_INTERVAL = number("hello-interval", 1, 65_535).default("10").unit("s").disturbs(Flow)
            => hello_interval_s: u16;
        /// A neighbor is declared down after this time without a hello; the same for all routers on the link.
        DEAD_INTERVAL = number("dead-interval", 2, 65_535).default("40").unit("s").disturbs(Flow)
            => dead_interval_s: u16;
        /// Priority in the designated router election; 0 makes this router ineligible.
        PRIORITY = number("priority", 0, 255).default("1").disturbs(Flow) => priority: u8;
        /// Whether there may be several other routers on the link, or one. A tunnel is point-to-point unless this is
        /// set.
        NETWORK_TYPE = choice::<OspfNetworkType>("network-type").default("broadcast").disturbs(Flow);
        /// Announce its subnets without forming adjacencies.
        PASSIVE = flag("passive").default("false").disturbs(Flow) => is_passive: bool;
        /// Authenticates OSPFv2 packets with a clear-text password (simple) or a message-digest-key (md5).
        AUTHENTICATION_TYPE = choice::<OspfAuthenticationType>("authentication-type").default("none").disturbs(Flow);
        /// The password of simple authentication, up to 8 characters.
        PASSWORD = leaf("auth-password", Kind::Password).disturbs(Flow);
        MESSAGE_DIGEST_KEY;
        BFD;
    }

    derived {
        /// The global ID of the interface.
        giid: Giid = interface.to_node_interface()?.giid;
        /// The ID of the interface's OSPF area.
        area: Ipv4Addr = parent.get(&AREA_ID)?;
        /// The interface's OSPF network type: broadcast or point-to-point.
        network_type: OspfNetworkType = if interface.is_tunnel && !block.has(&NETWORK_TYPE) {
            OspfNetworkType::PointToPoint
        } else {
            block.get(&NETWORK_TYPE)?
        };
        /// The authentication method; always `None` in OSPFv3.
        authentication: OspfAuthentication = match block.get(&AUTHENTICATION_TYPE)? {
            OspfAuthenticationType::None => OspfAuthentication::None,
            OspfAuthenticationType::Simple => OspfAuthentication::Simple(block.get(&PASSWORD)?),
            OspfAuthenticationType::Md5 => {
                OspfAuthentication::Md5(block.pairs(&MESSAGE_DIGEST_KEY, &KEY_VALUE)?)
            }
        };
        /// The BFD interval and multiplier, if BFD is used with the neighbours on this interface.
        bfd_interval_and_multiplier: Option<(Duration, u8)> = block.block(&BFD).map(bfd_timers).transpose()?;
    }
}

keywords! {
    pub(crate) enum OspfAuthenticationType {
        None = "none",
        Simple = "simple",
        Md5 = "md5",
    }
}

keywords! {
    /// The OSPF network type (RFC 2328 §1.2).
    pub enum OspfNetworkType {
        /// A broadcast link, with a designated router.
        Broadcast = "broadcast",
        /// A link between exactly two routers.
        PointToPoint = "point-to-point",
    }
}

branches! {
    /// An OSPF area.
    AREA = list("area") {
        /// The area, written as an IPv4 address; the backbone is 0.0.0.0.
        AREA_ID = leaf("id", Kind::Address).disturbs(Flow);
        DESCRIPTION;
        INTERFACE;
    }

    /// An MD5 key. All keys are accepted, and the one with the highest ID signs.
    MESSAGE_DIGEST_KEY = list("message-digest-key") {
        /// The key ID; the same on all routers on the link.
        KEY_ID = number("id", 1, 255).disturbs(Flow);
        DESCRIPTION;
        /// The secret, up to 16 characters.
        KEY_VALUE = leaf("secret", Kind::Password).required().disturbs(Flow);
    }

    /// An adjacency ends as soon as Bidirectional Forwarding Detection (RFC 5880) declares the neighbor down.
    BFD = container("bfd") {
        BFD_INTERVAL;
        BFD_MULTIPLIER;
    }
}

/// OSPFv2 authentication (RFC 2328 appendix D).
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum OspfAuthentication {
    /// No authentication.
    None,
    /// Simple authentication, with a password of up to 8 bytes.
    Simple(String),
    /// MD5 authentication, with at least one key of up to 16 bytes, by key ID. The key with the highest ID signs.
    Md5(BTreeMap<u8, String>),
}

fn read_interfaces(ospf: &Block, router: &view::Router<'_>) -> Result<Vec<OspfInterface>, Problem> {
    let mut all = Vec::new();
    for area in ospf.blocks(&AREA) {
        for entry in area.blocks(&INTERFACE) {
            all.push(OspfInterface::from_block(
                entry,
                area,
                named_interface(entry, router)?,
            )?);
        }
    }
    Ok(all)
}

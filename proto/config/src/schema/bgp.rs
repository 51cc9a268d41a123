//! `authority router routing routing-protocol bgp` (RFC 4271, RFC 4724).

use core::time::Duration;
use std::net::IpAddr;

use ipnet::IpNet;

use super::ChangeImpact::Flow;
use super::declare::{choice, flag, leaf, number};
use super::policy::{PATH_ATTRIBUTES, PREFIX, referenced_policy};
use super::routing::{LOOPBACK, LOOPBACK_ADDRESS, REDISTRIBUTE, read_redistributions};
use super::{DESCRIPTION, Kind, Leaf};
use crate::candidate::Block;
use crate::problem::Problem;
use crate::valid::{BgpPathAttributes, PolicyStatement, Redistribution};

section! {
    /// The BGP settings of a router (RFC 4271).
    #[non_exhaustive]
    pub struct Bgp(block, routing: &Block);

    /// The Border Gateway Protocol (RFC 4271), for IPv4 and IPv6.
    BGP = list("routing-protocol") {
        /// The protocol.
        ROUTING_PROTOCOL_TYPE = leaf("type", Kind::Only("bgp")).disturbs(Flow);
        DESCRIPTION;
        /// The number of this autonomous system.
        LOCAL_AS = number("local-as", 1, 4_294_967_294).required().disturbs(Flow) => local_as: u32;
        /// Maximum number of equal-cost paths, weighted by link bandwidth if all advertise one.
        MAXIMUM_PATHS = number("maximum-paths", 1, 64).default("1").disturbs(Flow) => maximum_paths: u8;
        TIMERS;
        GRACEFUL_RESTART;
        NETWORK => networks: Vec<IpNet>;
        REDISTRIBUTE;
        STANDBY_PATH_ATTRIBUTES => standby_path_attributes: BgpPathAttributes;
        NEIGHBOR;
    }

    /// Timers of all neighbors.
    TIMERS = container("timers") {
        /// A neighbor is declared down after this much silence; keepalives are sent at a third of it.
        HOLD_TIME = number("hold-time", 3, 65_535).default("90").unit("s").disturbs(Flow) => hold_time_s: u16;
        /// Time between keepalives. A third of the hold-time is the default and the maximum.
        KEEPALIVE_INTERVAL = number("keepalive-interval", 1, 21_845).unit("s").disturbs(Flow);
        /// Time between two attempts to connect. After a takeover most neighbors refuse the first one.
        CONNECT_RETRY = number("connect-retry", 1, 65_535).default("2").unit("s").disturbs(Flow);
    }

    /// Keeps forwarding while BGP restarts (RFC 4724).
    GRACEFUL_RESTART = container("graceful-restart") {
        /// Whether the routes of a neighbor that restarts are kept (helper), and neighbors are asked to keep ours as
        /// well (enabled), which a takeover without loss needs.
        GRACEFUL_RESTART_MODE = choice::<GracefulRestartMode>("mode").default("helper").disturbs(Flow)
            => graceful_restart_mode: GracefulRestartMode;
        /// How long neighbors are asked to wait for this router.
        RESTART_TIME = number("restart-time", 1, 4_095).default("120").unit("s").disturbs(Flow) => restart_time_s: u16;
        /// How long the routes of a neighbor that is back are kept without its End-of-RIB.
        STALE_ROUTES_TIME = number("stale-routes-time", 1, 4_095).default("360").unit("s").disturbs(Flow)
            => stale_routes_time_s: u16;
    }

    derived {
        /// The route sources that are redistributed into BGP.
        redistribute: Vec<Redistribution> = read_redistributions(block, routing)?;
        /// All neighbours, including those that are shut down.
        neighbors: Vec<BgpNeighbor> = block.map_blocks(&NEIGHBOR, |it| BgpNeighbor::from_block(it, block, routing))?;
    }
}

keywords! {
    /// The graceful restart mode (RFC 4724 §4).
    pub enum GracefulRestartMode {
        /// Graceful restart is off.
        Disabled = "disabled",
        /// Acts only as Receiving Speaker: keeps the routes of a restarting neighbour.
        Helper = "helper",
        /// Acts as both Receiving and Restarting Speaker.
        Enabled = "enabled",
    }
}

branches! {
    /// Announce this prefix, whether a route leads there or not.
    NETWORK = list("network") {
        PREFIX;
        DESCRIPTION;
    }

    /// Attributes of all routes that a node announces while it is not active: with ha routing prefer both, and on each
    /// of two routers.
    STANDBY_PATH_ATTRIBUTES = container("standby") {
        PATH_ATTRIBUTES;
    }
}

section! {
    /// A BGP neighbour.
    #[non_exhaustive]
    pub struct BgpNeighbor(block, bgp: &Block, routing: &Block);

    /// A BGP peer.
    NEIGHBOR = list("neighbor") {
        /// The neighbor; routes of its IP version are exchanged with it. No other host can speak BGP with this router.
        NEIGHBOR_ADDRESS = leaf("neighbor-address", Kind::Address).disturbs(Flow) => address: IpAddr;
        DESCRIPTION;
        /// The number of its autonomous system.
        NEIGHBOR_AS = number("neighbor-as", 1, 4_294_967_294).required().disturbs(Flow) => remote_as: u32;
        /// Administratively disables the session.
        NEIGHBOR_ADMIN_SHUTDOWN = flag("shutdown").default("false").disturbs(Flow) => is_shut_down: bool;
        /// Signs the connection (TCP MD5, RFC 2385). It is never shown again.
        PASSWORD = leaf("auth-password", Kind::Password).disturbs(Flow) => password: Option<String>;
        /// Maximum hop count to a neighbor that is not on a connected subnet.
        MULTIHOP_TTL = number("multihop-ttl", 2, 255).disturbs(Flow) => multihop_ttl: Option<u8>;
        /// The session ends when it announces more.
        MAXIMUM_PREFIXES = number("maximum-prefixes", 1, 4_294_967_295).disturbs(Flow) => maximum_prefixes: Option<u32>;
        /// Logs a warning at this share of maximum-prefixes.
        MAX_PREFIXES_WARNING_PERCENT = number("maximum-prefixes-warning", 1, 100).default("75").unit("%")
            .disturbs(Flow) => max_prefixes_warning_percent: u8;
        /// Reconnects this long after maximum-prefixes ended the session. Without it, the session stays down until
        /// 'clear bgp'.
        MAX_PREFIXES_RESTART_DELAY = number("maximum-prefixes-restart", 1, 65_535).unit("min").disturbs(Flow)
            => max_prefixes_restart_minutes: Option<u16>;
        /// Advertises this router as the next hop of all routes. The default is true for internal neighbors and false
        /// for external ones.
        NEXT_HOP_SELF = flag("next-hop-self").disturbs(Flow);
        /// The weight of its routes, unless a policy sets one. On this router, the highest one wins before any other
        /// attribute.
        NEIGHBOR_WEIGHT = number("weight", 0, 65_535).disturbs(Flow).since(types::ClusterVersion::V18) => weight: Option<u16>;
        /// Whether private AS numbers (RFC 6996) are removed from the paths that are advertised to it.
        REMOVE_PRIVATE_AS = flag("remove-private-as").default("false").disturbs(Flow).since(types::ClusterVersion::V18)
            => removes_private_as: bool;
        /// Filters received routes; by default all are accepted.
        INBOUND_POLICY = leaf("inbound-policy", Kind::Reference("policy")).disturbs(Flow);
        /// Filters advertised routes; by default only those of this autonomous system are sent, so the site carries no
        /// transit traffic.
        OUTBOUND_POLICY = leaf("outbound-policy", Kind::Reference("policy")).disturbs(Flow);
        NEIGHBOR_TIMERS;
        NEIGHBOR_TCP_SETTINGS;
        BFD;
    }

    /// The TCP connection of the session.
    NEIGHBOR_TCP_SETTINGS = container("transport") {
        /// Waits for the neighbor to connect.
        PASSIVE_MODE = flag("passive-mode").default("false").disturbs(Flow) => is_passive: bool;
        LOCAL_ADDRESS;
    }

    derived {
        /// The hold time in seconds: the neighbour's setting, or else the protocol's.
        hold_time_s: u16 = neighbor_timer(block, &NEIGHBOR_HOLD_TIME)?
            .unwrap_or(bgp.child_or_self(&TIMERS).get(&HOLD_TIME)?);
        /// The keepalive interval in seconds; at most a third of the hold time.
        keepalive_s: u16 = neighbor_timer(block, &KEEPALIVE_INTERVAL)?
            .or(bgp.child_or_self(&TIMERS).find(&KEEPALIVE_INTERVAL)?)
            .map_or(hold_time_s / 3, |it| it.min(hold_time_s / 3));
        /// The interval between connection attempts, in seconds.
        connect_retry_s: u16 = neighbor_timer(block, &NEIGHBOR_CONNECT_RETRY)?
            .unwrap_or(bgp.child_or_self(&TIMERS).get(&CONNECT_RETRY)?);
        /// Whether this router is the next hop of all advertised routes.
        next_hop_self: bool = block.find(&NEXT_HOP_SELF)?.unwrap_or(remote_as == bgp.get::<u32>(&LOCAL_AS)?);
        /// The loopback address that the session uses.
        local_address: Option<IpAddr> = source_loopback(block, routing)?;
        /// The import policy; `None` accepts all routes.
        import_policy: Option<Vec<PolicyStatement>> = referenced_policy(block, &INBOUND_POLICY, routing)?;
        /// The export policy; `None` advertises only routes of the local autonomous system.
        export_policy: Option<Vec<PolicyStatement>> = referenced_policy(block, &OUTBOUND_POLICY, routing)?;
        /// The BFD interval and multiplier, if BFD is used with this neighbour.
        bfd_interval_and_multiplier: Option<(Duration, u8)> = block.block(&BFD).map(bfd_timers).transpose()?;
    }
}

branches! {
    /// Overrides the protocol's timers, from the next session on.
    NEIGHBOR_TIMERS = container("timers") {
        /// The hold time offered to this neighbor.
        NEIGHBOR_HOLD_TIME = number("hold-time", 3, 65_535).unit("s").disturbs(Flow);
        KEEPALIVE_INTERVAL;
        /// Time between attempts to connect to this neighbor.
        NEIGHBOR_CONNECT_RETRY = number("connect-retry", 1, 65_535).unit("s").disturbs(Flow);
    }

    /// The local end of the session; by default the address of the interface towards the neighbor.
    LOCAL_ADDRESS = container("local-address") {
        /// The interface of the routing instance whose address is used.
        SOURCE_LOOPBACK_INTERFACE = leaf("routing-interface", Kind::Name).disturbs(Flow);
    }

    /// The session ends as soon as Bidirectional Forwarding Detection (RFC 5880) declares the neighbor down.
    BFD = container("bfd") {
        /// Time between two packets, in both directions.
        BFD_INTERVAL = number("interval", 50, 60_000).default("1000").unit("ms").disturbs(Flow);
        /// Packets that may be missed in a row. On a pair, all but one of them together must outlast the detection of a
        /// failed node.
        BFD_MULTIPLIER = number("multiplier", 2, 255).default("8").disturbs(Flow);
    }
}

fn neighbor_timer(neighbor: &Block, timer: &'static Leaf) -> Result<Option<u16>, Problem> {
    neighbor.child_or_self(&NEIGHBOR_TIMERS).find(timer)
}

fn source_loopback(neighbor: &Block, routing: &Block) -> Result<Option<IpAddr>, Problem> {
    let transport = neighbor.child_or_self(&NEIGHBOR_TCP_SETTINGS);
    let name: Option<String> = transport
        .child_or_self(&LOCAL_ADDRESS)
        .find(&SOURCE_LOOPBACK_INTERFACE)?;
    let loopback = name.and_then(|it| routing.named_entry(&LOOPBACK, &it));
    loopback.map(|it| it.get(&LOOPBACK_ADDRESS)).transpose()
}

pub(super) fn bfd_timers(bfd: &Block) -> Result<(Duration, u8), Problem> {
    Ok((bfd.get(&BFD_INTERVAL)?, bfd.get(&BFD_MULTIPLIER)?))
}

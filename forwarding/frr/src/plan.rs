//! Generates each daemon's configuration, and the commands that change one configuration into
//! another.

mod bgp;
mod ospf;
mod pim;
mod route_map;
mod stanza;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use config::valid::{BgpNeighbor, OspfVersion, Protocols, RouteSource};
use ipnet::IpNet;
use routing::{StaticRoute, StaticTarget};
use types::{Giid, Name};

use crate::daemon::Daemon;
use crate::installation::Version;
pub(crate) use ospf::RestartLink;
pub(crate) use stanza::{Stanza, changes, difference, lines};

/// A network-interface as FRR is to see it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Twin {
    /// The interface; the device is `g` and this number.
    pub giid: Giid,
    /// The largest IP packet that leaves.
    pub mtu: u16,
    /// The addresses that it speaks from, each with the length of its subnet.
    pub addresses: Vec<IpNet>,
    /// Where neighbours in these subnets are to send packets instead: the virtual addresses, if it speaks from others.
    pub next_hops: Vec<IpNet>,
}

/// All that FRR's configuration depends on.
#[derive(Clone, Copy, Debug)]
pub struct Setting<'a> {
    /// What the router speaks.
    pub protocols: &'a Protocols,
    /// The interfaces of this node.
    pub twins: &'a [Twin],
    /// Their configured names, for messages.
    pub names: &'a BTreeMap<Giid, Name>,
    /// Its static routes, but for those whose gateway is lost.
    pub statics: &'a [StaticRoute],
    /// The node is not the active one.
    pub stands_by: bool,
    /// The installed FRR.
    pub version: Version,
}

/// The daemons to run, their configuration, and the neighbours that convergence waits for.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Plan {
    pub(crate) texts: BTreeMap<Daemon, Vec<Stanza>>,
    /// The interfaces on which each version of OSPF forms adjacencies, with their names.
    pub(crate) adjacent: BTreeMap<(OspfVersion, Giid), String>,
    /// For each OSPF daemon, the links on which it restarts gracefully.
    pub(crate) restart_links: BTreeMap<Daemon, Vec<RestartLink>>,
    pub(crate) loopbacks: BTreeSet<IpAddr>,
}

impl Plan {
    /// The plan of `setting`.
    pub fn new(setting: Setting<'_>) -> Self {
        let mut plan = Self {
            texts: essential_daemons(setting),
            adjacent: setting
                .adjacent()
                .map(|(version, giid)| ((version, giid), setting.name(giid)))
                .collect(),
            restart_links: setting
                .protocols
                .ospf
                .iter()
                .map(|it| (Daemon::of(it.version), ospf::restart_links(setting, it)))
                .collect(),
            loopbacks: setting.protocols.loopbacks.iter().copied().collect(),
        };
        if let Some(config) = &setting.protocols.bgp {
            plan.texts.insert(Daemon::Bgp, bgp::text(setting, config));
            plan.texts
                .extend(bgp::bfd(setting).map(|text| (Daemon::Bfd, text)));
        }
        if let Some(config) = &setting.protocols.pim {
            plan.texts.insert(Daemon::Pim, pim::text(setting, config));
        }
        for config in &setting.protocols.ospf {
            let text = ospf::text(setting, config);
            plan.texts.insert(Daemon::of(config.version), text);
        }
        plan
    }

    /// The daemons that it needs.
    pub(crate) fn daemons(&self) -> impl Iterator<Item = Daemon> {
        self.texts.keys().copied()
    }
}

impl<'a> Setting<'a> {
    /// The BGP neighbours that this node has a way to.
    pub fn neighbors(self) -> impl Iterator<Item = &'a BgpNeighbor> {
        let all = self.protocols.bgp.iter().flat_map(|bgp| &bgp.neighbors);
        all.filter(move |it| it.multihop_ttl.is_some() || self.twin_towards(it.address).is_some())
    }

    /// Where each version of OSPF is spoken on this node.
    pub fn adjacent(self) -> impl Iterator<Item = (OspfVersion, Giid)> {
        self.protocols.ospf.iter().flat_map(move |ospf| {
            let interfaces = ospf.interfaces.iter();
            let spoken = interfaces.filter(move |it| !it.is_passive && self.has(it.giid));
            spoken.map(|interface| (ospf.version, interface.giid))
        })
    }

    fn name(self, giid: Giid) -> String {
        self.names
            .get(&giid)
            .map_or_else(|| device(giid), ToString::to_string)
    }

    fn has(self, giid: Giid) -> bool {
        self.twins.iter().any(|twin| twin.giid == giid)
    }

    fn twin_towards(self, neighbor: IpAddr) -> Option<&'a Twin> {
        let is_near = |twin: &&Twin| twin.addresses.iter().any(|net| net.contains(&neighbor));
        self.twins.iter().find(is_near)
    }
}

/// The configuration of zebra, staticd and mgmtd. Commands move to mgmtd from one release to the next.
fn essential_daemons(setting: Setting<'_>) -> BTreeMap<Daemon, Vec<Stanza>> {
    // zebra reconnects whenever this line is repeated.
    let mut zebra =
        vec![Stanza::line(format!("fpm address 127.0.0.1 port {}", wire::fpm::PORT)).initial()];
    let mut routes = static_routes(setting.statics);
    // A multihop neighbour may be behind the default route.
    let tracking =
        ["ip", "ipv6"].map(|ip| Stanza::line(format!("{ip} nht resolve-via-default")).initial());
    let filters = setting.protocols.ospf.iter().flat_map(ospf::inbound_filter);
    let moved = tracking.into_iter().chain(filters);
    if setting.version.major >= 10 {
        routes.extend(moved);
    } else {
        zebra.extend(moved);
    }
    if setting.version.has_mgmtd() {
        [
            (Daemon::Mgmt, routes),
            (Daemon::Zebra, zebra),
            (Daemon::Static, Vec::new()),
        ]
        .into()
    } else {
        [(Daemon::Zebra, zebra), (Daemon::Static, routes)].into()
    }
}

/// FRR's name for an interface.
pub(crate) fn device(giid: Giid) -> String {
    format!("g{}", giid.0)
}

/// The index of that device. OSPFv3 uses it as the interface ID, which must survive a takeover (RFC 5187).
pub(crate) fn ifindex(giid: Giid) -> u32 {
    // The kernel numbers the other devices from 1.
    0x1_0000 + u32::from(giid.0)
}

/// FRR keeps one distance for each prefix and next hop, which has to be the lowest.
fn static_routes(routes: &[StaticRoute]) -> Vec<Stanza> {
    let mut lowest = BTreeMap::new();
    for route in routes {
        let distance = lowest.entry(static_route(route)).or_insert(route.distance);
        *distance = route.distance.min(*distance);
    }
    let line = |(line, distance)| Stanza::line(line).valued(&distance).lingering();
    lowest.into_iter().map(line).collect()
}

fn static_route(route: &StaticRoute) -> String {
    let target = match route.target {
        StaticTarget::Gateway { gateway, via: None } => gateway.to_string(),
        StaticTarget::Gateway {
            gateway,
            via: Some(via),
        } => format!("{gateway} {}", device(via)),
        StaticTarget::OnLink(via) => device(via),
        StaticTarget::Blackhole => "blackhole".to_owned(),
    };
    let (ip, prefix) = (ip(route.prefix.addr()), route.prefix);
    format!("{ip} route {prefix} {target}")
}

/// FRR's name for a source of routes.
const fn source_name(source: RouteSource, is_v6: bool) -> &'static str {
    match source {
        RouteSource::Connected => "connected",
        RouteSource::Static => "static",
        RouteSource::Bgp => "bgp",
        RouteSource::Ospf if is_v6 => "ospf6",
        RouteSource::Ospf => "ospf",
    }
}

/// The word that commands about this family begin with.
const fn ip(family: IpAddr) -> &'static str {
    match family {
        IpAddr::V4(_) => "ip",
        IpAddr::V6(_) => "ipv6",
    }
}

#[cfg(test)]
mod tests;

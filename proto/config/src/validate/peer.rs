//! Validates configured and generated adjacencies.

use std::net::{IpAddr, Ipv4Addr};

use types::peering::MIN_WAYPOINT_PORT_COUNT;

use super::view::{Interface, Router};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::authority::SERVICE_SECURITY_POLICY;
use crate::schema::interface::INTERFACE_SECURITY_POLICY;
use crate::schema::peer::{
    ADJACENCY, ADJACENCY_ADDRESS, EXTERNAL_NAT_ADDRESS, KEY_ID, NEIGHBORHOOD, PEER_NAME,
    PEER_PATH_FIRST_PORT, PEER_PATH_LAST_PORT, PEER_PATH_PORT_RANGE, PRE_SHARED_KEY, SECRET,
    SECURITY_POLICY, SIGNING_KEY_ID, TOPOLOGY_ROLE, TopologyRole,
};
use crate::schema::redundancy::REDUNDANCY_GROUP;
use crate::schema::router::NAME_KNOWN_TO_PEERS;
use crate::schema::service_route::{SERVICE_ROUTE, SERVICE_ROUTE_PEER};

/// The minimum length of a pre-shared key, which must withstand offline guessing from a captured packet.
const MIN_SECRET_LEN: usize = 24;

/// An SVR path to a peer router, from a configured adjacency or a neighborhood.
pub(crate) struct PeerPath<'a> {
    pub(crate) peer: &'a str,
    /// The peer's address; unspecified if it is learned from the peer's hellos.
    pub(crate) remote: IpAddr,
    /// The peer's interface that has the address `remote`, if a neighborhood tells it.
    pub(crate) peer_interface: Option<&'a str>,
    /// The `adjacency` or `neighborhood` block that defines the path.
    pub(crate) defining_block: &'a Block,
    /// The block with the peer's port range: the adjacency, or the peer's own `neighborhood` entry.
    pub(crate) peer_port_range_block: &'a Block,
}

impl PeerPath<'_> {
    fn has_same_peer_and_address(&self, other: &Self) -> bool {
        (self.peer, self.remote) == (other.peer, other.remote)
    }
}

/// All peer paths of an interface. A configured adjacency takes precedence over one derived from a neighborhood.
pub(crate) fn peer_paths<'a>(
    routers: &[Router<'a>],
    router: &Router<'a>,
    interface: &Interface<'a>,
) -> Vec<PeerPath<'a>> {
    let typed = interface
        .block
        .blocks(&ADJACENCY)
        .filter_map(|defining_block| {
            Some(PeerPath {
                peer: &defining_block.first_value(&PEER_NAME)?.text,
                remote: defining_block.get_if_valid(&ADJACENCY_ADDRESS)?,
                peer_interface: None,
                defining_block,
                peer_port_range_block: defining_block,
            })
        });
    let mut paths: Vec<_> = typed.collect();
    for path in paths_from_neighborhoods(routers, router, interface) {
        let mut configured = paths.iter_mut();
        match configured.find(|it| it.has_same_peer_and_address(&path)) {
            Some(configured) => configured.peer_interface = path.peer_interface,
            None => paths.push(path),
        }
    }
    paths
}

/// The peer paths derived from an interface's neighborhoods. If several lead to the same peer address, the first is
/// kept.
pub(super) fn paths_from_neighborhoods<'a>(
    routers: &[Router<'a>],
    router: &Router<'a>,
    interface: &Interface<'a>,
) -> Vec<PeerPath<'a>> {
    let mut paths: Vec<PeerPath<'a>> = Vec::new();
    for defining_block in neighborhoods_usable_for_peering(interface) {
        let is_other = |it: &&Router<'a>| peering_name(it) != peering_name(router);
        for other in routers.iter().filter(is_other) {
            // Paths of a DHCP client must not invalidate a router that can have no peers.
            let allows_dhcp = !has_several_groups(router) && !has_several_groups(other);
            let remotes = other.interfaces().flat_map(|theirs| {
                let addresses = peer_addresses_in_neighborhood(theirs, defining_block);
                addresses
                    .into_iter()
                    .filter(move |(remote, _)| allows_dhcp || has_static_address(theirs, *remote))
                    .map(|(remote, block)| (remote, theirs.name, block))
            });
            for (remote, peer_interface, peer_port_range_block) in remotes {
                let Some((local, _)) = local_address_and_gateway(interface, remote) else {
                    continue;
                };
                let external = external_nat_address(defining_block, remote);
                let has_fixed_end =
                    !remote.is_unspecified() || !external.unwrap_or(local).is_unspecified();
                if !has_fixed_end || local.is_unspecified() && !allows_dhcp {
                    continue;
                }
                let path = PeerPath {
                    peer: peering_name(other),
                    remote,
                    peer_interface: (!remote.is_unspecified()).then_some(peer_interface),
                    defining_block,
                    peer_port_range_block,
                };
                if !paths.iter().any(|it| it.has_same_peer_and_address(&path)) {
                    paths.push(path);
                }
            }
        }
    }
    paths
}

/// The router's `peering-name`, or else its own name.
pub(crate) fn peering_name<'a>(router: &Router<'a>) -> &'a str {
    let typed = router.block.first_value(&NAME_KNOWN_TO_PEERS);
    typed.map_or(router.block.key(), |word| &word.text)
}

/// This router's address on a path to the peer address `remote`, with its gateway: the interface's first routable
/// address of the same IP version. The peer can derive the same address. A leased address is unspecified.
pub(crate) fn local_address_and_gateway(
    interface: &Interface<'_>,
    remote: IpAddr,
) -> Option<(IpAddr, Option<IpAddr>)> {
    let is_routed = |ip| !matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
    let suits = |ip: &IpAddr| ip.is_ipv4() == remote.is_ipv4() && is_routed(*ip);
    let mut addresses = interface.addresses.iter();
    let fixed = addresses.find_map(|it| Some((it.ip.filter(suits)?, it.gateway)));
    let is_leased = super::uplink::leases_address(interface.block, remote.is_ipv4());
    let unspecified = match remote {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => std::net::Ipv6Addr::UNSPECIFIED.into(),
    };
    fixed.or(is_leased.then_some((unspecified, None)))
}

/// The `external-nat-address` of a `neighborhood` entry, if it has the IP version of `family`.
fn external_nat_address(neighborhood: &Block, family: IpAddr) -> Option<IpAddr> {
    let external: Option<IpAddr> = neighborhood.get_if_valid(&EXTERNAL_NAT_ADDRESS);
    external.filter(|it| it.is_ipv4() == family.is_ipv4())
}

/// Whether `interface` has a configured address of the IP version of `family`.
fn has_static_address(interface: &Interface<'_>, family: IpAddr) -> bool {
    local_address_and_gateway(interface, family).is_some_and(|(it, _)| !it.is_unspecified())
}

fn has_several_groups(router: &Router<'_>) -> bool {
    router.block.blocks(&REDUNDANCY_GROUP).count() > 1
}

/// The neighborhoods in which an interface can have peers; none unless it has `inter-router-security`.
fn neighborhoods_usable_for_peering<'a>(
    interface: &Interface<'a>,
) -> impl Iterator<Item = &'a Block> {
    let has_security = interface.block.has(&INTERFACE_SECURITY_POLICY);
    let neighborhoods = interface.block.blocks(&NEIGHBORHOOD);
    neighborhoods.filter(move |_| has_security)
}

/// The addresses at which a router with the `neighborhood` entry `ours` reaches the peer's `interface`, at most one
/// per IP version. Each comes with the `neighborhood` entry of the same name on `interface`.
fn peer_addresses_in_neighborhood<'a>(
    interface: &Interface<'a>,
    ours: &Block,
) -> Vec<(IpAddr, &'a Block)> {
    let Some(theirs) =
        neighborhoods_usable_for_peering(interface).find(|it| it.key() == ours.key())
    else {
        return Vec::new();
    };
    let topology = theirs.get_if_valid::<TopologyRole>(&TOPOLOGY_ROLE);
    if topology == ours.get_if_valid(&TOPOLOGY_ROLE) && topology != Some(TopologyRole::Mesh) {
        return Vec::new();
    }
    let of_family = |family: IpAddr| {
        let (own, _) = local_address_and_gateway(interface, family)?;
        Some((external_nat_address(theirs, family).unwrap_or(own), theirs))
    };
    let families = [IpAddr::from([0_u8; 4]), IpAddr::from([0_u8; 16])];
    families.into_iter().filter_map(of_family).collect()
}

pub(super) fn check_security_policies(authority: &Block, findings: &mut Findings) {
    let names = || authority.blocks(&SECURITY_POLICY).map(Block::key);
    for service in authority.blocks(&crate::schema::authority::SERVICE) {
        let mut wanted = service.value_texts(&SERVICE_SECURITY_POLICY);
        if wanted.any(|word| !names().any(|name| name == word)) {
            findings.error(service.unknown_reference(
                &SERVICE_SECURITY_POLICY,
                "security",
                names(),
            ));
        }
    }
    for security in authority.blocks(&SECURITY_POLICY) {
        let keys = security.blocks(&PRE_SHARED_KEY);
        let ids: Vec<u32> = keys.filter_map(|key| key.get_if_valid(&KEY_ID)).collect();
        let send_key = security.get_if_valid(&SIGNING_KEY_ID);
        if send_key.is_some_and(|id| !ids.contains(&id)) {
            let next_step = "add the key, or type the id of one that is there";
            findings.error(security.leaf_problem(
                &SIGNING_KEY_ID,
                "there is no key with this id",
                next_step,
            ));
        }
        for key in security.blocks(&PRE_SHARED_KEY) {
            if key.value_texts(&SECRET).any(|it| it.len() < MIN_SECRET_LEN) {
                let reason = format!("its secret has fewer than {MIN_SECRET_LEN} characters");
                let next_step = "take one from: openssl rand -hex 32";
                findings.error(key.block_problem(reason, next_step));
            }
        }
    }
}

pub(super) fn check_peers(
    authority: &Block,
    routers: &[Router<'_>],
    router: &Router<'_>,
    findings: &mut Findings,
) {
    let mut peers = Vec::new();
    for interface in router.interfaces() {
        let paths = peer_paths(routers, router, interface);
        let securities = || authority.blocks(&SECURITY_POLICY).map(Block::key);
        match interface.block.first_value(&INTERFACE_SECURITY_POLICY) {
            Some(word) if !securities().any(|name| name == word.text) => {
                findings.error(interface.block.unknown_reference(
                    &INTERFACE_SECURITY_POLICY,
                    "security",
                    securities(),
                ));
            }
            None if !paths.is_empty() => findings.error(interface.block.block_problem(
                "it has an adjacency and no inter-router-security",
                "name the security that the peer has too",
            )),
            Some(_) | None => {}
        }
        for path in &paths {
            check_path(router, interface, path, findings);
        }
        for list in [&ADJACENCY, &NEIGHBORHOOD] {
            for block in interface.block.blocks(list) {
                check_peer_path_port_range(block.child_or_self(&PEER_PATH_PORT_RANGE), findings);
            }
        }
        peers.extend(paths.iter().map(|path| path.peer));
    }
    peers.sort_unstable();
    peers.dedup();
    if !peers.is_empty() && has_several_groups(router) {
        let reason = "it has peers and several redundancy-groups, and in this release one node has all peer paths";
        let next_step = "put all shared device-interfaces into one redundancy-group";
        findings.error(router.block.block_problem(reason, next_step));
    }
    let deliveries = router.block.blocks(&SERVICE_ROUTE);
    for named in deliveries.flat_map(|route| route.blocks(&SERVICE_ROUTE_PEER)) {
        if !peers.contains(&named.key()) {
            let reason = "no network-interface of this router has a path to this peer";
            let next_step = "add an adjacency to it, or a neighborhood that both routers are in";
            findings.error(named.block_problem(reason, next_step));
        }
    }
}

fn check_peer_path_port_range(range: &Block, findings: &mut Findings) {
    let [first, last] =
        [&PEER_PATH_FIRST_PORT, &PEER_PATH_LAST_PORT].map(|it| range.get_if_valid::<u16>(it));
    if let Some((first, last)) = first.zip(last)
        && (first..=last).len() < MIN_WAYPOINT_PORT_COUNT.into()
    {
        let reason =
            format!("from {first} to {last} there are fewer than {MIN_WAYPOINT_PORT_COUNT} ports");
        let next_step = "type a lower start-port or a higher end-port";
        findings.error(range.block_problem(reason, next_step));
    }
}

fn check_path(
    router: &Router<'_>,
    interface: &Interface<'_>,
    path: &PeerPath<'_>,
    findings: &mut Findings,
) {
    let remote = path.remote;
    let (reason, next_step) = if path.peer == peering_name(router) {
        (
            "it names this router itself",
            "type the other router's name",
        )
    } else if router.has_own_address(remote) {
        (
            "the peer's address is one of this router",
            "type the other router's address",
        )
    } else if remote.is_multicast() || remote.is_loopback() {
        (
            "no router can have this address",
            "type the other router's address",
        )
    } else if local_address_and_gateway(interface, remote).is_none() {
        (
            "the interface has no address of the peer's family",
            "add one, or take the peer's other address",
        )
    } else {
        return;
    };
    findings.error(path.defining_block.block_problem(reason, next_step));
}

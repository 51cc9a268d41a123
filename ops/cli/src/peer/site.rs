//! What `tandem peer` needs to know about the local router: its uplinks, networks and peers.

use std::net::IpAddr;

use config::Candidate;
use config::invitation::is_routable_unicast;
use config::key_pair::PublicKey;
use config::schema::node::MIRROR;
use config::valid::{
    Authority, ForwardingMethod, NetworkInterface, Peer, Router, Service, StaticRouteTarget,
};
use ipnet::IpNet;
use types::Name;

use super::editor::Editor;
use super::prefixes::overlaps;
use super::service::SITES;
use super::{comma_list, sorted_set};
use crate::failure::Failure;

/// The committed configuration of the local router.
pub(super) struct Site {
    /// The configuration, with hidden secrets.
    pub(super) candidate: Candidate,
    pub(super) authority: Authority,
    pub(super) router: Router,
    /// The router's public key, if it has a key pair.
    pub(super) public_key: Option<PublicKey>,
    /// The network-interfaces of both nodes, except those that `mirror` copies.
    pub(super) interfaces: Vec<SiteInterface>,
    /// The router's Unix time in seconds.
    pub(super) unix_s: u64,
}

/// A network-interface of one node.
pub(super) struct SiteInterface {
    pub(super) name: Name,
    /// The interface's configuration path below `authority`.
    pub(super) path: String,
    pub(super) is_uplink: bool,
    leases_ipv4: bool,
    leases_ipv6: bool,
    /// The tenants that its senders can have.
    pub(super) tenants: Vec<Name>,
    /// Its configured and leased addresses with their prefix lengths, except link-local ones.
    pub(super) addresses: Vec<IpNet>,
    /// The prefixes of its static routes, except default routes.
    pub(super) routed_prefixes: Vec<IpNet>,
}

impl SiteInterface {
    pub(super) fn subnets(&self) -> impl Iterator<Item = IpNet> {
        self.addresses.iter().map(IpNet::trunc)
    }

    /// Whether a provider assigns the interface's address of the same IP version as `other`.
    pub(super) const fn leases_family_of(&self, other: IpAddr) -> bool {
        if other.is_ipv4() {
            self.leases_ipv4
        } else {
            self.leases_ipv6
        }
    }

    /// Whether the interface has, or will lease, an address of the same IP version as `other`.
    pub(super) fn has_family_of(&self, other: IpAddr) -> bool {
        let is_same = |it: &IpNet| it.addr().is_ipv4() == other.is_ipv4();
        self.leases_family_of(other) || self.addresses.iter().any(is_same)
    }

    fn add_leased_addresses(&mut self, leases: &[(Name, IpNet)]) {
        for (name, address) in leases {
            if *name == self.name && self.leases_family_of(address.addr()) {
                self.addresses.push(*address);
            }
        }
    }

    pub(super) fn has_one_of_tenants(&self, tenants: &[Name]) -> bool {
        !self.is_uplink && self.tenants.iter().any(|it| tenants.contains(it))
    }
}

impl Site {
    /// Reads `router` from the configuration `text`. The text hides the private key, so the node supplies the
    /// `public_key`, as well as the `leases` of the uplinks.
    pub(super) fn read(
        text: &str,
        router: &str,
        public_key: Option<PublicKey>,
        leases: &[(Name, IpNet)],
        unix_s: u64,
    ) -> Result<Self, Failure> {
        let unreadable = || {
            Failure::command("cannot read the node's configuration: use the same build as the node")
        };
        let editor = Editor(config::parse(text).map_err(|_| unreadable())?);
        let valid =
            config::load_committed(&config::secrets::replace_masks_with_dummy_secrets(text))
                .map_err(|_| unreadable())?;
        let router = valid.router(router).ok_or_else(unreadable)?;
        if router.private_key.is_some() != public_key.is_some() {
            let why =
                "the node has not applied the latest commit: see 'tandem show config version'";
            return Err(Failure::command(why));
        }
        let mut interfaces = Vec::new();
        for node in &router.nodes {
            let node_path = format!("router {} node {}", router.name, node.name);
            let is_mirror = !editor.values(&node_path, &MIRROR)?.is_empty();
            for device in &node.device_interfaces {
                let is_host = device.host_veth_name.is_some();
                if device.is_tunnel || is_mirror && (device.is_shared() || is_host) {
                    continue;
                }
                for it in &device.network_interfaces {
                    let path = format!(
                        "{node_path} device-interface {} network-interface {}",
                        device.name, it.name
                    );
                    let mut interface = describe_interface(valid.authority(), router, it, path);
                    interface.is_uplink &= !is_host;
                    interface.add_leased_addresses(leases);
                    interfaces.push(interface);
                }
            }
        }
        Ok(Self {
            candidate: editor.0,
            authority: valid.authority().clone(),
            router: router.clone(),
            public_key,
            interfaces,
            unix_s,
        })
    }

    /// The router's configuration path below `authority`.
    pub(super) fn router_path(&self) -> String {
        format!("router {}", self.router.name)
    }

    /// The interfaces with the given `names`, or all uplinks if there are no names.
    pub(super) fn uplinks(&self, names: &[Name]) -> Result<Vec<&SiteInterface>, Failure> {
        let all = || self.interfaces.iter();
        if let Some(name) = names.iter().find(|name| all().all(|it| it.name != **name)) {
            let known = comma_list(sorted_set(all().map(|it| &it.name)));
            let why = format!("there is no network-interface {name}; these are: {known}");
            return Err(Failure::command(why));
        }
        let uplinks =
            all().filter(|it| names.is_empty() && it.is_uplink || names.contains(&it.name));
        let uplinks: Vec<_> = uplinks.collect();
        if uplinks.is_empty() {
            return Err(Failure::command(
                "no network-interface has source-nat, a leased address or a gateway: name the uplink with --uplink",
            ));
        }
        Ok(uplinks)
    }

    /// Fails if one of `prefixes`, which belong to the peer `owner`, overlaps a subnet of this router.
    pub(super) fn check_no_local_overlap(
        &self,
        owner: &Name,
        prefixes: &[IpNet],
    ) -> Result<(), Failure> {
        for interface in &self.interfaces {
            for subnet in interface.subnets() {
                if let Some(prefix) = prefixes.iter().find(|it| overlaps(it, &subnet)) {
                    return Err(Failure::command(format!(
                        "{prefix} of {owner} overlaps {subnet} of network-interface {}: renumber one of them",
                        interface.name
                    )));
                }
            }
        }
        Ok(())
    }

    /// The service that connects the sites, if it exists and is enabled.
    pub(super) fn sites_service(&self) -> Option<&Service> {
        let mut services = self.authority.services.iter();
        services.find(|it| it.name.as_str() == SITES)
    }

    /// The names of all peers, however they were configured.
    pub(super) fn peer_names(&self) -> Vec<&Name> {
        let with_paths = self.router.adjacencies.iter().map(|it| &it.peer);
        sorted_set(with_paths.chain(self.router.peers.iter().map(|it| &it.name)))
    }

    /// The hubs and branches to which this router sends the sites' service.
    pub(super) fn joined_peers(&self) -> impl Iterator<Item = &Peer> {
        self.router.peers.iter().filter(|peer| {
            self.router.service_routes.iter().any(|route| {
                route.name.as_str() == SITES
                    && matches!(&route.forwarding_method, ForwardingMethod::Peers(names) if names.contains(&peer.name))
            })
        })
    }

    /// The joined peer called `name`, if any. Fails if a peer of that name was configured in another way.
    pub(super) fn joined_peer(&self, name: &Name) -> Result<Option<&Peer>, Failure> {
        let joined = self.joined_peers().find(|it| it.name == *name);
        if joined.is_none() && self.peer_names().contains(&name) {
            return Err(Failure::command(format!(
                "peer {name} is configured without service-route {SITES}: change or delete it in the shell"
            )));
        }
        Ok(joined)
    }

    /// The addresses of the adjacencies to `peer`.
    pub(super) fn addresses_of_peer(&self, peer: &Name) -> impl Iterator<Item = IpAddr> {
        let adjacencies = self.router.adjacencies.iter();
        adjacencies
            .filter(move |it| it.peer == *peer)
            .map(|it| it.remote)
    }

    /// The tenants that this router's hubs have named, except the hub `name`.
    pub(super) fn tenants_of_hubs_except(&self, name: &Name) -> Vec<&Name> {
        let peers = self.joined_peers();
        let hubs = peers.filter(|it| it.name != *name && !self.is_branch(&it.name));
        hubs.flat_map(|it| &it.tenants).collect()
    }

    /// Whether `peer` is a branch of this router, which learns the addresses of its branches.
    pub(super) fn is_branch(&self, peer: &Name) -> bool {
        self.addresses_of_peer(peer).any(|it| it.is_unspecified())
    }
}

/// A note for each of the chosen `uplinks` that looks like an inner network.
pub(super) fn inner_uplink_notes(uplinks: &[&SiteInterface]) -> Vec<String> {
    let inner = uplinks
        .iter()
        .filter(|it| !it.is_uplink && !it.tenants.is_empty());
    let note = |name| {
        format!(
            "Network-interface {name} has a tenant, which is unusual for an uplink: check --uplink."
        )
    };
    sorted_set(inner.map(|it| &it.name))
        .into_iter()
        .map(note)
        .collect()
}

fn describe_interface(
    authority: &Authority,
    router: &Router,
    interface: &NetworkInterface,
    path: String,
) -> SiteInterface {
    let leaving = router.static_routes.iter().filter(|it| match &it.target {
        StaticRouteTarget::Gateway { via, .. } | StaticRouteTarget::OnLink(via) => {
            via.iter().any(|it| it.giid == interface.giid)
        }
        StaticRouteTarget::Recursive(_) | StaticRouteTarget::Blackhole => false,
    });
    let (default_routes, routed_prefixes): (Vec<_>, Vec<_>) = leaving
        .map(|it| it.prefix)
        .partition(|it| it.prefix_len() == 0);
    let by_source = authority.tenants.iter().filter(|tenant| {
        let mut members = tenant.members.iter();
        members.any(|it| interface.neighborhoods.contains(&it.neighborhood))
    });
    let tenants: Vec<_> = match &interface.tenant {
        Some(tenant) => vec![tenant.clone()],
        None => by_source.map(|it| it.name.clone()).collect(),
    };
    let has_default_route = interface.is_leased_uplink() || !default_routes.is_empty();
    let leads_outside = interface.source_nat
        || interface.egress_nat_pool.is_some()
        || interface.addresses.iter().any(|it| it.gateway.is_some());
    let addresses = interface.addresses.iter().map(|it| it.interface);
    let addresses = addresses
        .filter(|it| is_routable_unicast(it.ip))
        .filter_map(|it| IpNet::new(it.ip, it.prefix_len).ok());
    SiteInterface {
        name: interface.name.clone(),
        path,
        is_uplink: has_default_route || leads_outside && tenants.is_empty(),
        leases_ipv4: interface.leases_ipv4(),
        leases_ipv6: interface.ipv6_client.is_some(),
        tenants,
        addresses: addresses.collect(),
        routed_prefixes,
    }
}

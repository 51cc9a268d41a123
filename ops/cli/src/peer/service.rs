//! The settings that a hub and its branches have in common: the sites' service, its route and the paths.

use std::net::IpAddr;

use config::Candidate;
use config::schema::Kind;
use config::schema::authority::{
    ACCESS_POLICY, ALLOW_OR_DENY, SERVICE_ADDRESS, SERVICE_SECURITY_POLICY, TENANT,
};
use config::schema::interface::INTERFACE_SECURITY_POLICY;
use config::schema::peer::ADJACENCY;
use config::schema::service_route::SERVICE_NAME;
use config::valid::Service;
use ipnet::IpNet;
use types::Name;

use super::editor::Editor;
use super::prefixes::{is_within, outermost, overlaps, subtract};
use super::site::{Site, SiteInterface};
use crate::failure::Failure;

/// The name of the service that connects the sites, and of its service-route, service-policy and security.
pub(super) const SITES: &str = "sites";
/// The configuration path of that service.
pub(super) const SERVICE_PATH: &str = "service sites";
/// The configuration path of its security.
pub(super) const SECURITY_PATH: &str = "security sites";
/// The configuration path of its service-policy.
pub(super) const POLICY_PATH: &str = "service-policy sites";

/// The addresses that the sites' service is to cover.
pub(super) struct ServiceScope {
    /// The ranges of all present and future sites.
    pub(super) ranges: Vec<IpNet>,
    /// The prefixes that this router shares.
    pub(super) local: Vec<IpNet>,
    /// The known prefixes of other sites.
    pub(super) remote: Vec<IpNet>,
    /// This router's other networks, such as guest VLANs and the subnets of uplinks.
    pub(super) unshared: Vec<IpNet>,
}

/// The configuration path of the service's route.
pub(super) fn route_path(site: &Site) -> String {
    format!("{} service-route {SITES}", site.router_path())
}

/// Creates the service and what it refers to, if they are missing, and routes it to `peer`.
pub(super) fn route_service_to_peer(
    editor: &mut Editor,
    site: &Site,
    peer: &Name,
) -> Result<(), Failure> {
    let route = route_path(site);
    // The removal of the last peer has left the service disabled.
    if site.sites_service().is_none() && editor.values(&route, &SERVICE_NAME)?.is_empty() {
        editor.delete_if_marked_and_unused(SERVICE_PATH)?;
    }
    editor.create_marked(SECURITY_PATH)?;
    if editor.create_marked(SERVICE_PATH)? {
        if editor.create_marked(POLICY_PATH)? {
            editor.set(&format!("{POLICY_PATH} session-resiliency failover"))?;
            // A connection then survives even if both routers lose its session at once.
            editor.set(&format!("{POLICY_PATH} transport-state-enforcement allow"))?;
        }
        editor.set(&format!("{SERVICE_PATH} {POLICY_PATH}"))?;
        editor.set(&format!("{SERVICE_PATH} {SECURITY_PATH}"))?;
    } else if site.sites_service().is_none()
        || editor
            .values(SERVICE_PATH, &SERVICE_SECURITY_POLICY)?
            .is_empty()
    {
        return Err(Failure::command(format!(
            "service {SITES} exists, and is disabled or has no security: correct that, or give it another name"
        )));
    }
    if editor.create_marked(&route)? {
        editor.set(&format!("{route} service-name {SITES}"))?;
        editor.set(&format!("{route} use-learned-routes true"))?;
    } else if editor.values(&route, &SERVICE_NAME)? != [SITES] {
        return Err(Failure::command(format!(
            "service-route {SITES} delivers another service: give it another name"
        )));
    }
    editor.set(&format!("{route} peer {peer}"))
}

/// Adds `networks` to the local ones that the service's route shares.
pub(super) fn share_networks<'a>(
    editor: &mut Editor,
    site: &Site,
    networks: impl IntoIterator<Item = &'a IpNet>,
) -> Result<(), Failure> {
    let route = route_path(site);
    let mut networks = networks.into_iter();
    networks.try_for_each(|it| editor.set(&format!("{route} shared-network {it}")))
}

/// Sets the service's addresses and returns them.
///
/// They omit the unshared networks and the addresses of other services, so that the sites gain no access to those, and
/// local traffic to them keeps its service.
pub(super) fn set_service_addresses(
    editor: &mut Editor,
    site: &Site,
    scope: &ServiceScope,
) -> Result<Vec<IpNet>, Failure> {
    let sites = [scope.local.as_slice(), &scope.remote].concat();
    let taken: Vec<_> = other_services(site).map(|(_, prefix)| prefix).collect();
    let contains_unshared = |it: &IpNet| scope.unshared.iter().any(|inner| it.contains(inner));
    // A service inside a site's prefix wins by its length, and may take only some ports.
    let foreign = taken.iter().filter(|it| {
        is_within(it, &scope.ranges) && (!is_within(it, &sites) || contains_unshared(it))
    });
    let holes: Vec<_> = foreign.chain(&scope.unshared).copied().collect();
    let mut addresses: Vec<_> = scope
        .ranges
        .iter()
        .flat_map(|it| subtract(*it, &holes))
        .collect();
    let local = scope.local.iter().filter(|it| !is_within(it, &taken));
    for prefix in local.chain(&scope.remote) {
        let inner = holes
            .iter()
            .filter(|it| prefix.contains(*it) && *it != prefix);
        addresses.extend(subtract(*prefix, &inner.copied().collect::<Vec<_>>()));
    }
    let mut addresses = outermost(addresses);
    addresses.retain(|address| {
        !other_services(site).any(|(it, prefix)| prefix == *address && it.transports.is_empty())
    });
    editor.replace_values(SERVICE_PATH, &SERVICE_ADDRESS, &addresses)?;
    Ok(addresses)
}

/// A note for each other service that takes precedence over the service's `addresses` within one of `prefixes`.
pub(super) fn precedence_notes(
    site: &Site,
    addresses: &[IpNet],
    prefixes: &[IpNet],
) -> Vec<String> {
    let wins = |other: &IpNet, prefix: &IpNet| {
        let is_longer = |it: &IpNet| other.contains(it) && it != other && it.contains(prefix);
        overlaps(other, prefix) && !addresses.iter().any(is_longer)
    };
    let winners =
        other_services(site).filter(|(_, other)| prefixes.iter().any(|it| wins(other, it)));
    let note = |(service, other): (&Service, IpNet)| {
        format!(
            "Service {} takes precedence for {other}: its access policy and route also decide for traffic between the sites.",
            service.name
        )
    };
    winners.map(note).collect()
}

/// Each address of the other services, except default routes.
fn other_services(site: &Site) -> impl Iterator<Item = (&Service, IpNet)> {
    let services = site.authority.services.iter();
    services
        .filter(|it| it.name.as_str() != SITES)
        .flat_map(|service| service.addresses.iter().map(move |it| (service, *it)))
        .filter(|(_, prefix)| prefix.prefix_len() > 0)
}

/// Lets `source` use the service, unless an access-policy for it exists. `source` is `tenant`, or part of it.
pub(super) fn admit(editor: &mut Editor, tenant: &Name, source: &str) -> Result<(), Failure> {
    editor.create_marked(&format!("tenant {tenant}"))?;
    editor.set(&format!("{SERVICE_PATH} access-policy {source}"))
}

/// Returns the edited configuration. If a rule would drop the service's traffic with all other, as on an imported site, it gets
/// a rule that allows what the service does.
pub(super) fn with_firewall_rule(editor: &mut Editor, site: &Site) -> Result<Candidate, Failure> {
    let (addresses, mut tenants) = (editor.values(SERVICE_PATH, &SERVICE_ADDRESS)?, Vec::new());
    for source in editor.entry_keys(SERVICE_PATH, &ACCESS_POLICY)?.concat() {
        let is_allowed = editor.values(
            &format!("{SERVICE_PATH} access-policy {source}"),
            &ALLOW_OR_DENY,
        )? != ["deny"];
        let tenant = source.split('@').next().filter(|it| {
            is_allowed && Kind::DottedName.check(it).is_ok() && it.parse::<IpAddr>().is_err()
        });
        tenants.extend(tenant.map(str::to_owned));
    }
    let (facts, tenants) = (objects::Facts::default(), super::sorted_set(tenants));
    let mut edited = objects::Site::new(
        std::mem::take(&mut editor.0),
        site.router.name.as_str(),
        &facts,
    );
    let passage = objects::Passage {
        sources: &addresses,
        destinations: &addresses,
        tenants: &tenants,
    };
    objects::set_passage(
        &mut edited,
        "Traffic between the sites",
        (!tenants.is_empty() && !addresses.is_empty()).then_some(&passage),
    );
    Ok(edited.config().clone())
}

/// Deletes the access-policies that `tandem peer join` has created, unless `is_wanted` accepts their source.
pub(super) fn delete_marked_access_policies(
    editor: &mut Editor,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<(), Failure> {
    for source in editor.entry_keys(SERVICE_PATH, &ACCESS_POLICY)?.concat() {
        let path = format!("{SERVICE_PATH} access-policy {source}");
        if !is_wanted(&source) && editor.is_marked(&path)? {
            editor.delete(&path)?;
        }
    }
    Ok(())
}

/// Deletes the tenants that `tandem peer` has created and nothing refers to any more.
pub(super) fn delete_unused_tenants(editor: &mut Editor) -> Result<(), Failure> {
    for name in editor.entry_keys("", &TENANT)?.concat() {
        editor.delete_if_marked_and_unused(&format!("tenant {name}"))?;
    }
    Ok(())
}

/// Replaces the adjacencies to `peer` with one from each of `uplinks` to each of `addresses` of a family that it has.
/// Returns how many there are.
pub(super) fn set_adjacencies(
    editor: &mut Editor,
    site: &Site,
    peer: &Name,
    (uplinks, addresses): (&[&SiteInterface], &[IpAddr]),
) -> Result<usize, Failure> {
    let mut count = 0;
    for interface in &site.interfaces {
        let path = &interface.path;
        let is_chosen = uplinks.iter().any(|it| it.path == *path);
        let wanted = addresses
            .iter()
            .filter(|it| is_chosen && interface.has_family_of(**it));
        let wanted: Vec<_> = wanted.map(ToString::to_string).collect();
        for keys in editor.entry_keys(path, &ADJACENCY)? {
            if let [address, name] = keys.as_slice()
                && name == peer.as_str()
                && !wanted.contains(address)
            {
                editor.delete(&format!("{path} adjacency {address} {peer}"))?;
            }
        }
        if !wanted.is_empty() && editor.values(path, &INTERFACE_SECURITY_POLICY)?.is_empty() {
            editor.set(&format!("{path} inter-router-security {SITES}"))?;
        }
        for address in &wanted {
            let adjacency = format!("{path} adjacency {address} {peer}");
            // The sessions of an outbound-only branch need no other port than 1280, at either site.
            if editor.create(&adjacency)? && !addresses.iter().any(IpAddr::is_unspecified) {
                editor.set(&format!("{adjacency} peer-connectivity outbound-only"))?;
            }
        }
        count += wanted.len();
    }
    Ok(count)
}

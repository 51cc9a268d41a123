//! `tandem peer invite`: the hub's settings for one branch, and the branch's token.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use config::invitation::{BranchKey, Invitation, InvitedBranch, InvitingHub};
use config::key_pair::{PrivateKey, PublicKey};
use config::schema::peer_keys::{INVITATION_EXPIRES, PEER_PREFIX, PEER_PUBLIC_KEY, PEER_TENANT};
use config::valid::{AccessSource, Peer, Permission};
use ipnet::IpNet;
use types::Name;

use super::editor::Editor;
use super::prefixes::{default_ranges, is_private, is_within, outermost, overlaps};
use super::service::{
    SERVICE_PATH, ServiceScope, admit, delete_unused_tenants, precedence_notes,
    route_service_to_peer, set_adjacencies, set_service_addresses, share_networks,
    with_firewall_rule,
};
use super::site::{Site, SiteInterface, inner_uplink_notes};
use super::{PeerChange, comma_list, sorted_set};
use crate::args::InvitePeerArgs;
use crate::failure::Failure;

/// The names that `tandem setup` gives the router and the tenant of every site.
const SETUP_ROUTER_NAME: &str = "pair";
const SETUP_TENANT_NAME: &str = "lan";
/// The start of the peering-name that a hub gets in place of [`SETUP_ROUTER_NAME`]. Its address follows.
const GENERATED_HUB_NAME_PREFIX: &str = "hub-";
/// How long the key in a token is good for a first contact.
const INVITATION_DAYS: u64 = 7;

pub(super) fn invite_branch(site: &Site, args: &InvitePeerArgs) -> Result<PeerChange, Failure> {
    let editor = &mut Editor(site.candidate.clone());
    let former = site.joined_peer(&args.name)?;
    let branch = describe_branch(args, former);
    check_branch(site, &branch, former)?;
    let uplinks = site.uplinks(&args.uplinks)?;
    let hub_tenants = hub_tenants(site, &args.hub_tenants)?;
    let addresses = hub_addresses(&uplinks, &args.addresses)?;
    let shared = site
        .interfaces
        .iter()
        .filter(|it| it.has_one_of_tenants(&hub_tenants));
    let hub = InvitingHub {
        name: set_hub_name(editor, site, &addresses)?,
        public_key: set_hub_key(editor, site)?,
        addresses,
        prefixes: outermost(shared.clone().flat_map(SiteInterface::subnets)),
    };
    check_hub_is_not_the_branch(&hub, &branch)?;
    route_service_to_peer(editor, site, &branch.name)?;
    let routed = shared.flat_map(|it| &it.routed_prefixes);
    share_networks(editor, site, hub.prefixes.iter().chain(routed))?;
    set_branch_identity(editor, site, &branch)?;
    set_expiry(editor, site, args, (&branch, former))?;
    set_learning_adjacencies(editor, site, &branch.name, (&uplinks, &hub.addresses))?;
    set_access(editor, &hub_tenants, &branch, former)?;
    let scope = service_scope(site, args, (&hub, &hub_tenants), &branch);
    let network = set_service_addresses(editor, site, &scope)?;
    let sites = [hub.prefixes.as_slice(), &branch.prefixes].concat();
    let mut notes = precedence_notes(site, &network, &sites);
    notes.extend(earlier_branches_note(site, &branch));
    notes.extend(public_prefix_notes(&branch));
    notes.extend(inner_uplink_notes(&uplinks));
    notes.extend(leased_address_notes(&uplinks, &hub.addresses));
    let others = site.joined_peers().filter(|it| it.name != branch.name);
    let tenants = others.flat_map(|it| &it.tenants).chain(&hub_tenants);
    let tenants = sorted_set(tenants.chain(&branch.tenants).cloned());
    let invitation = Invitation {
        hub,
        branch,
        network,
        tenants,
    };
    let token = invitation.to_token().map_err(Failure::command)?;
    Ok(PeerChange {
        peer: args.name.clone(),
        candidate: with_firewall_rule(editor, site)?,
        token_and_branch_key: Some((token, invitation.branch.key.public_key())),
        notes,
        next_step: next_step(&invitation, args),
    })
}

/// Whether `name` has the form of a peering-name that an invitation has given a hub.
pub(super) fn is_generated_hub_name(name: &str) -> bool {
    let address = name.strip_prefix(GENERATED_HUB_NAME_PREFIX);
    let is_address = |text: &str, separator| text.replace('-', separator).parse::<IpAddr>().is_ok();
    address.is_some_and(|it| is_address(it, ".") || is_address(it, ":"))
}

fn describe_branch(args: &InvitePeerArgs, former: Option<&Peer>) -> InvitedBranch {
    let former_key = former.and_then(|it| it.public_keys.last().copied());
    let key = match args.public_key.or(former_key).filter(|_| !args.new_key) {
        Some(key) => BranchKey::Existing(key),
        None => BranchKey::Generated(PrivateKey::from_bytes(rand::random())),
    };
    let mut tenants = sorted_set(args.tenants.iter().cloned());
    if tenants.is_empty() {
        tenants = former.map_or_default(|it| it.tenants.clone());
    }
    if tenants.is_empty() {
        tenants.push(SETUP_TENANT_NAME.into());
    }
    InvitedBranch {
        name: args.name.clone(),
        key,
        prefixes: outermost(args.prefixes.iter().copied()),
        tenants,
    }
}

/// Checks that the branch has nothing that belongs to this router or another peer.
fn check_branch(site: &Site, branch: &InvitedBranch, former: Option<&Peer>) -> Result<(), Failure> {
    let (name, key) = (&branch.name, branch.key.public_key());
    if former.is_some() && !site.is_branch(name) {
        let why = format!("{name} is a hub of this router: choose another name");
        return Err(Failure::command(why));
    }
    let differs_in_case =
        |it: &&Name| *it != name && it.as_str().eq_ignore_ascii_case(name.as_str());
    if let Some(other) = site.peer_names().into_iter().find(differs_in_case) {
        let why = format!("there is a peer {other} already: use that spelling, or another name");
        return Err(Failure::command(why));
    }
    if site.public_key == Some(key) {
        let why = "that is this router's own key: run 'tandem show peers' on the branch";
        return Err(Failure::command(why));
    }
    site.check_no_local_overlap(name, &branch.prefixes)?;
    for other in site.router.peers.iter().filter(|it| it.name != *name) {
        if other.public_keys.contains(&key) {
            let why = format!("that key belongs to peer {}: use that name", other.name);
            return Err(Failure::command(why));
        }
        // The prefixes of a hub include the ranges of all sites.
        let is_hub = site.joined_peers().any(|it| it == other) && !site.is_branch(&other.name);
        for theirs in other.prefixes.iter().filter(|_| !is_hub) {
            if let Some(prefix) = branch.prefixes.iter().find(|it| overlaps(it, theirs)) {
                return Err(Failure::command(format!(
                    "{prefix} of {name} overlaps {theirs} of peer {}: renumber one of them",
                    other.name
                )));
            }
        }
    }
    Ok(())
}

fn check_hub_is_not_the_branch(hub: &InvitingHub, branch: &InvitedBranch) -> Result<(), Failure> {
    let mut addresses = hub.addresses.iter().copied();
    let why = if hub.name == branch.name {
        format!("{} is this router's own name: choose another", hub.name)
    } else if let Some(address) = addresses.find(|it| is_within(&(*it).into(), &branch.prefixes)) {
        format!(
            "the hub's address {address} is in a prefix of {}: correct --address or --prefix",
            branch.name
        )
    } else {
        return Ok(());
    };
    Err(Failure::command(why))
}

/// The sources that the service's access policy allows.
fn allowed_sources(site: &Site) -> impl Iterator<Item = &AccessSource> {
    let policies = site
        .sites_service()
        .into_iter()
        .flat_map(|it| &it.access_policies);
    policies
        .filter(|it| it.permission == Permission::Allow)
        .map(|it| &it.source)
}

/// The hub's tenants that use the service: those that already do, and the `given` ones.
fn hub_tenants(site: &Site, given: &[Name]) -> Result<Vec<Name>, Failure> {
    let inner = site.interfaces.iter().filter(|it| !it.is_uplink);
    let known = sorted_set(inner.flat_map(|it| it.tenants.iter().cloned()));
    let admitted = allowed_sources(site).filter(|it| it.prefix.is_none());
    let admitted = admitted.filter_map(|it| it.tenant.as_ref());
    let tenants = sorted_set(admitted.chain(given).cloned());
    let lan = objects::Site::new(
        site.candidate.clone(),
        site.router.name.as_str(),
        &objects::Facts::default(),
    )
    .lan_tenant();
    let usual = Name::from(lan.as_deref().unwrap_or(SETUP_TENANT_NAME));
    let unknown = given.iter().find(|it| !known.contains(it));
    let why = match (unknown, known.as_slice()) {
        (_, []) => "no network-interface has a tenant: give the hub's LAN one".to_owned(),
        (Some(name), _) => format!(
            "no network-interface has tenant {name}; these are: {}",
            comma_list(&known)
        ),
        _ if !tenants.is_empty() => return Ok(tenants),
        _ if known.contains(&usual) => return Ok(vec![usual]),
        (None, [only]) => return Ok(vec![only.clone()]),
        (None, _) => format!(
            "choose the hub's tenants whose networks are shared with --hub-tenant; these are: {}",
            comma_list(&known)
        ),
    };
    Err(Failure::command(why))
}

/// The `given` addresses, or else each uplink's first address of each family, unless it is private.
fn hub_addresses(uplinks: &[&SiteInterface], given: &[IpAddr]) -> Result<Vec<IpAddr>, Failure> {
    if !given.is_empty() {
        return Ok(sorted_set(given.iter().copied()));
    }
    let waypoints = uplinks.iter().flat_map(|uplink| {
        let first = |is_v4| {
            uplink
                .addresses
                .iter()
                .map(IpNet::addr)
                .find(|it| it.is_ipv4() == is_v4)
        };
        [first(true), first(false)]
    });
    let public = sorted_set(waypoints.flatten().filter(|it| !is_private(*it)));
    if public.is_empty() {
        return Err(Failure::command(
            "no uplink has a public address: give the one at which branches reach UDP port 1280 of this router with --address",
        ));
    }
    Ok(public)
}

/// Returns the hub's peering name. A router that has the name from `tandem setup` and no peers first gets one from its
/// address, so that a branch can join several such hubs.
fn set_hub_name(editor: &mut Editor, site: &Site, addresses: &[IpAddr]) -> Result<Name, Failure> {
    let name = &site.router.name_known_to_peers;
    let is_replaceable = name.as_str() == SETUP_ROUTER_NAME && site.peer_names().is_empty();
    let Some(address) = addresses.first().filter(|_| is_replaceable) else {
        return Ok(name.clone());
    };
    let name = format!("{GENERATED_HUB_NAME_PREFIX}{address}").replace(['.', ':'], "-");
    editor.set(&format!("{} peering-name {name}", site.router_path()))?;
    Ok(name.into())
}

/// Returns the hub's public key, and generates its key pair if it has none.
fn set_hub_key(editor: &mut Editor, site: &Site) -> Result<PublicKey, Failure> {
    if let Some(key) = site.public_key {
        return Ok(key);
    }
    let key = PrivateKey::from_bytes(rand::random());
    editor.set(&format!(
        "{} private-key {}",
        site.router_path(),
        key.to_base64()
    ))?;
    Ok(key.public_key())
}

fn set_branch_identity(
    editor: &mut Editor,
    site: &Site,
    branch: &InvitedBranch,
) -> Result<(), Failure> {
    let path = format!("{} peer {}", site.router_path(), branch.name);
    let key = branch.key.public_key().to_string();
    // A second key stays during a rotation.
    if !editor.values(&path, &PEER_PUBLIC_KEY)?.contains(&key) {
        editor.replace_values(&path, &PEER_PUBLIC_KEY, &[key])?;
    }
    editor.replace_values(&path, &PEER_TENANT, &branch.tenants)?;
    editor.replace_values(&path, &PEER_PREFIX, &branch.prefixes)
}

/// Limits the time for the first contact with a key that a token carries. A repeated invitation renews an expired one.
fn set_expiry(
    editor: &mut Editor,
    site: &Site,
    args: &InvitePeerArgs,
    (branch, former): (&InvitedBranch, Option<&Peer>),
) -> Result<(), Failure> {
    let path = format!("{} peer {}", site.router_path(), branch.name);
    let expiry = former.and_then(|it| it.invitation_expires_unix_s);
    if args.public_key.is_some() {
        editor.unset(&path, &INVITATION_EXPIRES)
    } else if matches!(branch.key, BranchKey::Generated(_))
        || expiry.is_some_and(|it| it <= site.unix_s)
    {
        let expiry = site.unix_s + INVITATION_DAYS * 86_400;
        editor.replace_values(&path, &INVITATION_EXPIRES, &[expiry])
    } else {
        Ok(())
    }
}

/// Lets `uplinks` learn the branch's address, in each family of the hub's `addresses`.
fn set_learning_adjacencies(
    editor: &mut Editor,
    site: &Site,
    branch: &Name,
    (uplinks, addresses): (&[&SiteInterface], &[IpAddr]),
) -> Result<(), Failure> {
    let is_served = |address: &&IpAddr| uplinks.iter().any(|it| it.has_family_of(**address));
    if let Some(address) = addresses.iter().find(|it| !is_served(it)) {
        let why = format!("no uplink has an address of the same family as {address}");
        return Err(Failure::command(why));
    }
    let unspecified = sorted_set(addresses.iter().map(|it| match it {
        IpAddr::V4(_) => IpAddr::from(Ipv4Addr::UNSPECIFIED),
        IpAddr::V6(_) => IpAddr::from(Ipv6Addr::UNSPECIFIED),
    }));
    set_adjacencies(editor, site, branch, (uplinks, &unspecified)).map(drop)
}

/// Each of a branch's tenants with its access-policy source for each prefix. A local interface with the same tenant
/// matches none of them.
pub(super) fn branch_sources<'a>(
    tenants: &'a [Name],
    prefixes: &[IpNet],
) -> Vec<(&'a Name, String)> {
    let sources = |tenant| {
        prefixes
            .iter()
            .map(move |it| (tenant, format!("{tenant}@{it}")))
    };
    tenants.iter().flat_map(sources).collect()
}

fn set_access(
    editor: &mut Editor,
    hub_tenants: &[Name],
    branch: &InvitedBranch,
    former: Option<&Peer>,
) -> Result<(), Failure> {
    for tenant in hub_tenants {
        admit(editor, tenant, tenant.as_str())?;
    }
    let wanted = branch_sources(&branch.tenants, &branch.prefixes);
    for (tenant, source) in wanted.iter().filter(|(it, _)| !hub_tenants.contains(it)) {
        admit(editor, tenant, source)?;
    }
    let Some(former) = former else { return Ok(()) };
    for old in branch_sources(&former.tenants, &former.prefixes) {
        if !wanted.contains(&old) {
            editor.delete(&format!("{SERVICE_PATH} access-policy {}", old.1))?;
        }
    }
    delete_unused_tenants(editor)
}

fn service_scope(
    site: &Site,
    args: &InvitePeerArgs,
    (hub, hub_tenants): (&InvitingHub, &[Name]),
    branch: &InvitedBranch,
) -> ServiceScope {
    let ranges = match site.sites_service() {
        _ if !args.network.is_empty() => args.network.clone(),
        None => default_ranges(
            &[hub.prefixes.as_slice(), &branch.prefixes].concat(),
            &hub.addresses,
        ),
        Some(service) => {
            let outside = uncovered_prefixes(site, branch);
            [
                service.addresses.clone(),
                default_ranges(&outside, &hub.addresses),
            ]
            .concat()
        }
    };
    let others = site.joined_peers();
    let others = others.filter(|it| it.name != branch.name && site.is_branch(&it.name));
    let remote = others.flat_map(|it| &it.prefixes).chain(&branch.prefixes);
    let unshared = site
        .interfaces
        .iter()
        .filter(|it| !it.has_one_of_tenants(hub_tenants));
    let unshared = unshared.flat_map(|it| it.subnets().chain(it.routed_prefixes.iter().copied()));
    ServiceScope {
        ranges,
        local: hub.prefixes.clone(),
        remote: remote.copied().collect(),
        unshared: unshared.collect(),
    }
}

/// The branch's prefixes that the service does not cover yet.
fn uncovered_prefixes(site: &Site, branch: &InvitedBranch) -> Vec<IpNet> {
    let covered = site
        .sites_service()
        .map(|it| IpNet::aggregate(&it.addresses));
    let covered = covered.unwrap_or_default();
    let prefixes = branch.prefixes.iter().copied();
    prefixes.filter(|it| !is_within(it, &covered)).collect()
}

/// A note if the other branches do not know this branch's prefixes or tenants.
fn earlier_branches_note(site: &Site, branch: &InvitedBranch) -> Option<String> {
    let mut peers = site.joined_peers();
    peers.find(|it| it.name != branch.name && site.is_branch(&it.name))?;
    let is_known =
        |tenant: &Name| allowed_sources(site).any(|it| it.tenant.as_ref() == Some(tenant));
    let tenants = branch.tenants.iter().filter(|it| !is_known(it));
    let prefixes = uncovered_prefixes(site, branch);
    let mut new: Vec<_> = prefixes.iter().map(ToString::to_string).collect();
    new.extend(tenants.map(|it| format!("tenant {it}")));
    (!new.is_empty()).then(|| {
        format!(
            "The other branches do not know {}. To connect one of them to {}, invite it again and join with the new token.",
            comma_list(new),
            branch.name
        )
    })
}

fn public_prefix_notes(branch: &InvitedBranch) -> Vec<String> {
    let prefixes = branch.prefixes.iter();
    let public = prefixes.filter(|it| default_ranges(&[**it], &[]).is_empty());
    let note = |it| {
        format!(
            "{it} is not a private prefix. Traffic to it now goes to {}, and no longer to the Internet.",
            branch.name
        )
    };
    public.map(note).collect()
}

fn leased_address_notes(uplinks: &[&SiteInterface], addresses: &[IpAddr]) -> Vec<String> {
    let leased = uplinks.iter().flat_map(|uplink| {
        let own = uplink.addresses.iter().map(IpNet::addr);
        own.filter(|it| uplink.leases_family_of(*it))
    });
    let leased = sorted_set(leased.filter(|it| addresses.contains(it)));
    let note = |it| {
        format!(
            "The address {it} is assigned by the provider. If it changes, invite each branch again."
        )
    };
    leased.into_iter().map(note).collect()
}

fn next_step(Invitation { hub, branch, .. }: &Invitation, args: &InvitePeerArgs) -> String {
    let (name, key) = (&branch.name, branch.key.public_key());
    let secrecy: &str = match branch.key {
        BranchKey::Generated(_) => &format!(
            "The token is a secret, and cannot be shown again. It expires unless the branch connects within {INVITATION_DAYS} days."
        ),
        BranchKey::Existing(_) if args.public_key.is_some() => "The token has no secret.",
        BranchKey::Existing(_) => {
            "The token has no secret. If the branch never got its key, repeat the command with --new-key."
        }
    };
    format!(
        "Branch {name} has the public key {key} and reaches {} at {}, UDP port 1280.\n{secrecy}\n\
         On the branch, run 'tandem peer join' and paste the token.",
        hub.name,
        comma_list(&hub.addresses)
    )
}

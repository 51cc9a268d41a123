//! `tandem peer join`: the branch's settings for the hub of an invitation.

use config::invitation::{BranchKey, Invitation, InvitedBranch, InvitingHub};
use config::schema::peer_keys::{PEER_PREFIX, PEER_TENANT};
use config::valid::Peer;
use ipnet::IpNet;
use types::Name;

use super::editor::Editor;
use super::prefixes::{is_within, overlaps};
use super::service::{
    SERVICE_PATH, ServiceScope, delete_marked_access_policies, delete_unused_tenants,
    precedence_notes, route_service_to_peer, set_adjacencies, set_service_addresses,
    share_networks, with_firewall_rule,
};
use super::site::{Site, SiteInterface, inner_uplink_notes};
use super::{PeerChange, comma_list, sorted_set};
use crate::failure::Failure;

pub(super) fn join_hub(
    site: &Site,
    invitation: &Invitation,
    uplinks: &[Name],
) -> Result<PeerChange, Failure> {
    let (hub, branch) = (&invitation.hub, &invitation.branch);
    let editor = &mut Editor(site.candidate.clone());
    let former = site.joined_peer(&hub.name)?;
    check_is_same_hub(site, hub, former)?;
    check_has_shared_network(site, branch)?;
    site.check_no_local_overlap(&hub.name, &hub.prefixes)?;
    set_branch_name(editor, site, invitation)?;
    set_branch_key(editor, site, invitation)?;
    route_service_to_peer(editor, site, &hub.name)?;
    share_networks(editor, site, &branch.prefixes)?;
    let uplinks = site.uplinks(uplinks)?;
    if set_adjacencies(editor, site, &hub.name, (&uplinks, &hub.addresses))? == 0 {
        return Err(Failure::command(format!(
            "no uplink has an address of the same family as the hub's {}",
            comma_list(&hub.addresses)
        )));
    }
    let prefixes = prefixes_behind_hub(site, invitation);
    let path = format!("{} peer {}", site.router_path(), hub.name);
    editor.set(&format!("{path} public-key {}", hub.public_key))?;
    editor.replace_values(&path, &PEER_PREFIX, &prefixes)?;
    set_access(editor, site, invitation)?;
    let addresses = set_service_addresses(editor, site, &service_scope(site, invitation))?;
    let sites = [hub.prefixes.as_slice(), &branch.prefixes].concat();
    let mut notes = precedence_notes(site, &addresses, &sites);
    notes.extend(inner_uplink_notes(&uplinks));
    if former.is_some_and(|it| !it.public_keys.contains(&hub.public_key)) {
        notes.push(format!(
            "This adds a key to those of {}, as for a hub of two routers. If the hub was replaced, delete its old public-key.",
            hub.name
        ));
    }
    Ok(PeerChange {
        peer: hub.name.clone(),
        candidate: with_firewall_rule(editor, site)?,
        token_and_branch_key: None,
        notes,
        next_step: format!(
            "This router is {}, a branch of {}. Check the paths with 'tandem show peers'.",
            branch.name, hub.name
        ),
    })
}

/// Checks that the `former` peer with the hub's name is that hub: it has its key, or is its second router.
fn check_is_same_hub(site: &Site, hub: &InvitingHub, former: Option<&Peer>) -> Result<(), Failure> {
    let mut addresses = site.addresses_of_peer(&hub.name);
    let has_same_address = addresses.any(|it| hub.addresses.contains(&it));
    if former.is_none_or(|it| has_same_address || it.public_keys.contains(&hub.public_key)) {
        return Ok(());
    }
    Err(Failure::command(format!(
        "this router has another peer called {0}: run 'tandem peer remove {0}', or give the new hub another peering-name and invite again",
        hub.name
    )))
}

/// The network's ranges except those within this site, and the hub's subnets. The subnets are the longer match if this
/// router has another hub with the same ranges.
fn prefixes_behind_hub(site: &Site, invitation: &Invitation) -> Vec<IpNet> {
    let mut own = invitation.branch.prefixes.clone();
    own.extend(site.interfaces.iter().flat_map(SiteInterface::subnets));
    let ranges = invitation.network.iter().filter(|it| !is_within(it, &own));
    sorted_set(ranges.chain(&invitation.hub.prefixes).copied())
}

fn is_in_prefixes(network: &IpNet, branch: &InvitedBranch) -> bool {
    branch.prefixes.iter().any(|it| overlaps(it, network))
}

fn is_shared(interface: &SiteInterface, network: &IpNet, branch: &InvitedBranch) -> bool {
    interface.has_one_of_tenants(&branch.tenants) && is_in_prefixes(network, branch)
}

/// Each subnet and routed prefix of the router, with its interface.
fn local_networks(site: &Site) -> impl Iterator<Item = (&SiteInterface, IpNet)> {
    site.interfaces.iter().flat_map(|interface| {
        let networks = interface
            .subnets()
            .chain(interface.routed_prefixes.iter().copied());
        networks.map(move |it| (interface, it))
    })
}

/// Checks that the invitation is for this site: some network has one of its prefixes and tenants.
fn check_has_shared_network(site: &Site, branch: &InvitedBranch) -> Result<(), Failure> {
    if local_networks(site).any(|(interface, it)| is_shared(interface, &it, branch)) {
        return Ok(());
    }
    let mut inner = local_networks(site).filter(|(it, _)| !it.is_uplink);
    let found = inner.find(|(_, it)| is_in_prefixes(it, branch));
    // A repeated invitation has no private key, unless it generates another.
    let again = match branch.key {
        BranchKey::Generated(_) => "invite again with --new-key and",
        BranchKey::Existing(_) => "invite again with",
    };
    let (prefixes, tenants) = (comma_list(&branch.prefixes), comma_list(&branch.tenants));
    Err(Failure::command(match found {
        None => format!(
            "the token is for {} with {prefixes}, and this router has no network there: use this site's token, or {again} its --prefix",
            branch.name
        ),
        Some((interface, _)) if interface.tenants.is_empty() => format!(
            "the token is for tenant {tenants}, and network-interface {} has none: give it that tenant",
            interface.name
        ),
        Some((interface, _)) => format!(
            "the token is for tenant {tenants}, and network-interface {} has another: {again} --tenant {}",
            interface.name,
            comma_list(&interface.tenants).replace(' ', "")
        ),
    }))
}

fn set_branch_name(
    editor: &mut Editor,
    site: &Site,
    invitation: &Invitation,
) -> Result<(), Failure> {
    let (current, wanted) = (&site.router.name_known_to_peers, &invitation.branch.name);
    if current == wanted {
        return Ok(());
    }
    let peers = site.peer_names();
    if let Some(other) = peers.iter().find(|it| ***it != invitation.hub.name) {
        let key = site.public_key.map(|it| format!(" --public-key {it}"));
        return Err(Failure::command(format!(
            "peer {other} knows this router as {current}. On the hub, run 'tandem peer remove {wanted}', and then 'tandem peer invite {current}{}' with the same prefixes",
            key.unwrap_or_default()
        )));
    }
    editor.set(&format!("{} peering-name {wanted}", site.router_path()))
}

/// Installs the token's private key, unless another router knows this one by a different key.
fn set_branch_key(
    editor: &mut Editor,
    site: &Site,
    invitation: &Invitation,
) -> Result<(), Failure> {
    let (hub, branch) = (&invitation.hub, &invitation.branch);
    if site.public_key == Some(branch.key.public_key()) {
        return Ok(());
    }
    let is_other =
        |it: &Peer| !it.public_keys.is_empty() && !it.public_keys.contains(&hub.public_key);
    let is_in_use = site.router.peers.iter().any(is_other);
    let why = match (&branch.key, site.public_key) {
        (BranchKey::Generated(key), _) if !is_in_use => {
            let path = site.router_path();
            return editor.set(&format!("{path} private-key {}", key.to_base64()));
        }
        (_, Some(own)) => format!(
            "this router already has another key. On the hub, repeat 'tandem peer invite {}' with --public-key {own}, and join with the new token",
            branch.name
        ),
        (_, None) => format!(
            "the token has no private key, and this router has none. Join with the first token of {0}, or repeat 'tandem peer invite {0}' on the hub with --new-key",
            branch.name
        ),
    };
    Err(Failure::command(why))
}

/// Admits the tenants that this hub and any other have named, except on local subnets that are not shared.
fn set_access(editor: &mut Editor, site: &Site, invitation: &Invitation) -> Result<(), Failure> {
    let (hub, branch) = (&invitation.hub, &invitation.branch);
    let mut tenants = sorted_set(invitation.tenants.iter().chain(&branch.tenants));
    let path = format!("{} peer {}", site.router_path(), hub.name);
    editor.replace_values(&path, &PEER_TENANT, &tenants)?;
    tenants.extend(site.tenants_of_hubs_except(&hub.name));
    for tenant in &tenants {
        editor.create_marked(&format!("tenant {tenant}"))?;
        editor.create_marked(&format!("{SERVICE_PATH} access-policy {tenant}"))?;
    }
    let mut denied = Vec::new();
    for interface in &site.interfaces {
        for subnet in interface
            .subnets()
            .filter(|it| !is_shared(interface, it, branch))
        {
            let admitted = interface.tenants.iter().filter(|it| tenants.contains(it));
            denied.extend(admitted.map(|tenant| format!("{tenant}@{subnet}")));
        }
    }
    delete_marked_access_policies(editor, |source| {
        denied.iter().any(|it| it == source) || tenants.iter().any(|it| it.as_str() == source)
    })?;
    delete_unused_tenants(editor)?;
    for source in denied {
        let path = format!("{SERVICE_PATH} access-policy {source}");
        if editor.create_marked(&path)? {
            editor.set(&format!("{path} permission deny"))?;
        }
    }
    Ok(())
}

fn service_scope(site: &Site, invitation: &Invitation) -> ServiceScope {
    let (hub, branch) = (&invitation.hub, &invitation.branch);
    let others = site.joined_peers().filter(|it| it.name != hub.name);
    let ranges = others
        .flat_map(|it| &it.prefixes)
        .chain(&invitation.network);
    let unshared = local_networks(site).filter(|(interface, it)| !is_shared(interface, it, branch));
    ServiceScope {
        ranges: ranges.copied().collect(),
        local: branch.prefixes.clone(),
        remote: hub.prefixes.clone(),
        unshared: unshared.map(|(_, network)| network).collect(),
    }
}

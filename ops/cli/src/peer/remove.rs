//! `tandem peer remove`: deletes one joined peer and, with the last one, everything that the peers needed. The sites'
//! service stays, disabled, so that their addresses remain private.

use config::schema::authority::{ACCESS_POLICY, SERVICE_POLICY_REF};
use config::schema::interface::INTERFACE_SECURITY_POLICY;
use config::schema::peer::{ADJACENCY, NEIGHBORHOOD};
use config::schema::router::{NAME_KNOWN_TO_PEERS, PRIVATE_KEY};
use config::schema::service_route::SHARED_NETWORK;
use types::Name;

use super::editor::Editor;
use super::invite::{branch_sources, is_generated_hub_name};
use super::service::{
    POLICY_PATH, SECURITY_PATH, SERVICE_PATH, SITES, delete_marked_access_policies,
    delete_unused_tenants, route_path, set_adjacencies, with_firewall_rule,
};
use super::site::Site;
use super::{PeerChange, comma_list};
use crate::failure::Failure;

pub(super) fn remove_peer(site: &Site, name: &Name) -> Result<PeerChange, Failure> {
    let Some(peer) = site.joined_peer(name)? else {
        let known = Some(comma_list(site.peer_names())).filter(|it| !it.is_empty());
        let known = known.unwrap_or_else(|| "none".to_owned());
        return Err(Failure::command(format!(
            "there is no peer {name}, and nothing was changed. This router's peers: {known}"
        )));
    };
    let editor = &mut Editor(site.candidate.clone());
    editor.delete(&format!("{} peer {name}", site.router_path()))?;
    editor.delete(&format!("{} peer {name}", route_path(site)))?;
    set_adjacencies(editor, site, name, (&[], &[]))?;
    // The service keeps its addresses, so that traffic to the peer's prefixes cannot fall back to an uplink.
    if site.is_branch(name) {
        for (_, source) in branch_sources(&peer.tenants, &peer.prefixes) {
            editor.delete(&format!("{SERVICE_PATH} access-policy {source}"))?;
        }
    } else {
        let tenants = site.tenants_of_hubs_except(name);
        delete_marked_access_policies(editor, |source| {
            let tenant = source.split_once('@').map_or(source, |(tenant, _)| tenant);
            tenants.iter().any(|it| it.as_str() == tenant)
        })?;
    }
    let mut notes = Vec::new();
    if site.joined_peers().all(|it| it.name == *name) {
        retire_service(editor, site)?;
        notes.push(format!(
            "Service {SITES} keeps the other sites' addresses off the uplinks. To release them, delete it."
        ));
    }
    if site.peer_names() == [name] {
        delete_own_identity(editor, site, name)?;
    }
    delete_unused_tenants(editor)?;
    Ok(PeerChange {
        peer: name.clone(),
        candidate: with_firewall_rule(editor, site)?,
        token_and_branch_key: None,
        notes,
        next_step: String::new(),
    })
}

/// Disables the service and deletes its route and policies, as far as `tandem peer` has created them.
fn retire_service(editor: &mut Editor, site: &Site) -> Result<(), Failure> {
    editor.unset(&route_path(site), &SHARED_NETWORK)?;
    editor.delete_if_marked_and_unused(&route_path(site))?;
    if editor.is_marked(SERVICE_PATH)? {
        editor.set(&format!("{SERVICE_PATH} enabled false"))?;
        editor.unset(SERVICE_PATH, &SERVICE_POLICY_REF)?;
        for source in editor.entry_keys(SERVICE_PATH, &ACCESS_POLICY)?.concat() {
            editor.delete(&format!("{SERVICE_PATH} access-policy {source}"))?;
        }
    }
    editor.delete_if_marked_and_unused(POLICY_PATH)?;
    if !editor.is_marked(SECURITY_PATH)? {
        return Ok(());
    }
    for path in site.interfaces.iter().map(|it| &it.path) {
        if editor.values(path, &INTERFACE_SECURITY_POLICY)? == [SITES]
            && editor.entry_keys(path, &ADJACENCY)?.is_empty()
            && editor.entry_keys(path, &NEIGHBORHOOD)?.is_empty()
        {
            editor.unset(path, &INTERFACE_SECURITY_POLICY)?;
        }
    }
    Ok(())
}

/// Deletes the router's key, which only its `last` peer knew, and a peering-name that an invitation gave it.
fn delete_own_identity(editor: &mut Editor, site: &Site, last: &Name) -> Result<(), Failure> {
    let path = site.router_path();
    if !site.is_branch(last) || is_generated_hub_name(site.router.name_known_to_peers.as_str()) {
        editor.unset(&path, &NAME_KNOWN_TO_PEERS)?;
    }
    editor.unset(&path, &PRIVATE_KEY)
}

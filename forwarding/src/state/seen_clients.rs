//! Remembers the networks from which peers without prefixes use encrypted services, so that a server's replies to them
//! are recognized without a session.

use session::table::Session;
use types::{Name, SvrRole};

use crate::model::site_networks::{SeenClientNetworks, client_network_of};
use crate::state::env::BatchEnv;
use crate::state::outbox::Outbox;

/// The maximum number of networks that are remembered for one peer.
const MAX_NETWORKS_PER_PEER: usize = 256;
/// The maximum number of networks that are remembered for all peers.
const MAX_NETWORKS: usize = 8_192;

impl BatchEnv {
    /// Remembers the client's network, if `session` comes from a peer without prefixes to an encrypted service.
    pub(crate) fn remember_client_network(&self, session: Option<&Session>, out: &mut impl Outbox) {
        let plan = &self.topology.plan;
        let peers = &plan.site_networks.peers_without_prefixes;
        let Some(session) = session.filter(|_| !peers.is_empty()) else {
            return;
        };
        let encrypted = &plan.svr_peers.encryption_secrets_by_service;
        let peering = session.svr_state().map(|it| &it.peering).filter(|it| {
            it.end == SvrRole::Responder
                && peers.contains(&it.peer)
                && encrypted.contains_key(session.service())
        });
        let Some(peering) = peering else {
            return;
        };
        let (peer, network) = (&peering.peer, client_network_of(peering.context.src.ip));
        let is_current = |owner: &Name| peers.contains(owner);
        let has_room_for_new = |seen: &SeenClientNetworks| {
            !seen.get(&network).is_some_and(is_current)
                && seen.values().filter(|it| *it == peer).count() < MAX_NETWORKS_PER_PEER
                && seen.values().filter(|it| is_current(it)).count() < MAX_NETWORKS
        };
        let seen = &self.shared.seen_client_networks;
        if has_room_for_new(&seen.get()) {
            seen.send_modify(|seen| {
                seen.retain(|_, owner| is_current(owner));
                seen.insert(network, peer.clone());
            });
            // Each shard ends the sessions that it has opened to this network in the clear.
            out.wake_all_workers();
        }
    }
}

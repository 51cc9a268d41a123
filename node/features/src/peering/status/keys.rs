//! The part of `show peers` that tells how each peer authenticates.

use std::collections::BTreeSet;

use config::key_pair::PublicKey;
use config::valid::Router;
use context::format::micros;
use proto::ops::{PeerAuthentication, PeersReply};
use types::Name;

use crate::peering::Peering;

/// A reply with only this router's public key and the authentication of its peers.
pub(super) fn reply_with_authentication(feature: &Peering) -> PeersReply {
    let running = feature.node.running_config.get();
    let Ok((router, _)) = feature.node.identity.find_router_and_node(&running.valid) else {
        return PeersReply::default();
    };
    let with_key = router.peers.iter().filter(|it| !it.public_keys.is_empty());
    let with_path = router.adjacencies.iter().map(|it| &it.peer);
    let peers: BTreeSet<_> = with_path.chain(with_key.map(|it| &it.name)).collect();
    let private_key = router.private_key.as_ref();
    PeersReply {
        public_key: private_key.map(|it| it.public_key().to_string()),
        authentication: peers
            .into_iter()
            .map(|peer| authentication_of(feature, router, peer))
            .collect(),
        ..PeersReply::default()
    }
}

fn authentication_of(feature: &Peering, router: &Router, peer: &Name) -> PeerAuthentication {
    let with_method = |method: &str| PeerAuthentication {
        peer: peer.to_string(),
        method: method.to_owned(),
        ..PeerAuthentication::default()
    };
    if !router.has_public_key_of(peer) {
        return with_method("shared-key");
    }
    let (data_plane, now) = (feature.node.data_plane.status(), feature.node.clock.now());
    let peers = data_plane.svr_peers();
    let is_active = peers.node_active_since.is_some();
    // A peer that has deleted this router's key falls silent, while the negotiated keys last for minutes.
    let mut paths = peers.paths.iter().filter(|it| it.plan.peer == *peer);
    let is_silent = paths.all(|it| it.state.status == svr::Status::Down);
    let status = data_plane.svr_key_exchange(peer, now);
    let entry = router.peers.iter().find(|it| it.name == *peer);
    let expiry = entry.and_then(|it| it.invitation_expires_unix_s);
    let is_expired = expiry.is_some_and(|it| it <= feature.node.clock.unix_millis() / 1_000);
    let problem = match (&router.private_key, status.problem) {
        (None, _) => Some("no-private-key"),
        (Some(_), _) if is_expired && is_active && status.last_handshake.is_none() => {
            Some("invitation-expired")
        }
        (Some(_), problem) => problem
            .or(is_silent.then_some(forwarding::KeyExchangeProblem::NoReply))
            .filter(|_| is_active)
            .map(forwarding::KeyExchangeProblem::as_str),
    };
    let (public_key, handshake_at) = status.last_handshake.unzip();
    PeerAuthentication {
        public_key: public_key
            .and_then(PublicKey::from_bytes)
            .map(|it| it.to_string()),
        handshake_age_ms: handshake_at.map(|it| micros(now.saturating_since(it)) / 1_000),
        problem: problem.map(str::to_owned),
        ..with_method("key-pair")
    }
}

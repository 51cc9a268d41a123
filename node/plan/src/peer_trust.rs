//! The keys and permissions of a router's peers, compiled for the data plane.

use std::sync::Arc;

use config::valid::{Authority, Peer, PeerSecurityPolicy, Router};
use svr::{PeerTrust, SecurityPolicy, SessionUuidKey, StaticKeys, TrustedPeer};
use types::Name;
use wire::svr::payload::Secret;

pub(super) fn compile(authority: &Authority, router: &Router) -> PeerTrust {
    let trusted = |peer: &Peer| {
        let keys = peer.public_keys.iter().filter_map(|public| {
            StaticKeys::new(*router.private_key.as_ref()?.as_bytes(), *public.as_bytes())
        });
        let trusted = TrustedPeer {
            keys: keys.collect(),
            invitation_expires_unix_s: peer.invitation_expires_unix_s,
            tenants: peer.tenants.clone(),
            prefixes: peer.prefixes.clone(),
        };
        (peer.name.clone(), trusted)
    };
    let secrets = |policy: &PeerSecurityPolicy| {
        let keys = policy.pre_shared_keys.iter();
        let secrets = keys.map(|(_, secret)| Secret::new(&secret.0));
        (policy.name.clone(), secrets.collect())
    };
    let private_key = router.private_key.as_ref();
    PeerTrust {
        session_uuid_key: private_key.map(|it| SessionUuidKey::derive(it.as_bytes())),
        peers: router.peers.iter().map(trusted).collect(),
        payload_secrets_by_policy: authority.security_policies.iter().map(secrets).collect(),
    }
}

/// The security of a path to `peer`: the interface's policy, but without its shared keys if the peer has a public key.
pub(super) fn path_security(
    router: &Router,
    peer: &Name,
    of_interface: &Arc<SecurityPolicy>,
) -> Arc<SecurityPolicy> {
    if router.has_public_key_of(peer) {
        Arc::new(SecurityPolicy::for_key_pair(of_interface.name.clone()))
    } else {
        Arc::clone(of_interface)
    }
}

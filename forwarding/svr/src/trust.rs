//! How each peer authenticates, and what its sessions may claim.

use core::fmt;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use snow::params::DHChoice;
use snow::resolvers::{CryptoResolver as _, DefaultResolver};
use types::Name;
use wire::svr::MetadataKey;
use wire::svr::payload::Secret;

/// An X25519 private or public key.
pub type KeyBytes = [u8; 32];

/// The keys and permissions of a router's peers.
#[derive(Clone, Debug, Default)]
pub struct PeerTrust {
    /// The peers that have a public key or restrictions. Any other peer uses a shared key, and may claim anything.
    pub peers: BTreeMap<Name, TrustedPeer>,
    /// The payload secrets of each security policy that has shared keys, for sessions whose service has none.
    pub payload_secrets_by_policy: BTreeMap<Name, Arc<[Secret]>>,
    /// The key by which this router recognizes its own sessions; `None` if it has no private key.
    pub session_uuid_key: Option<crate::SessionUuidKey>,
}

/// The keys and permissions of one peer.
#[derive(Clone, Debug, Default)]
pub struct TrustedPeer {
    /// One entry for each public key of the peer. Empty if it uses a shared key, or this router has no private key.
    pub keys: Arc<[StaticKeys]>,
    /// The Unix time in seconds after which the peer gets no first handshake.
    pub invitation_expires_unix_s: Option<u64>,
    /// The tenants that its sessions may have; empty for any, including none.
    pub tenants: Vec<Name>,
    /// The prefixes behind it; empty for any address.
    pub prefixes: Vec<IpNet>,
}

impl PeerTrust {
    /// Whether any peer authenticates with a key pair.
    pub fn has_key_pair_peers(&self) -> bool {
        self.peers.values().any(|it| !it.keys.is_empty())
    }

    /// Whether `peer` is limited to a list of prefixes.
    pub fn has_prefixes(&self, peer: &Name) -> bool {
        self.peers
            .get(peer)
            .is_some_and(|it| !it.prefixes.is_empty())
    }

    /// Whether `peer` may be the initiator of a session of `tenant` from the address `source`.
    pub fn permits_initiator(&self, peer: &Name, tenant: Option<&str>, source: IpAddr) -> bool {
        self.peers.get(peer).is_none_or(|it| {
            let mut tenants = it.tenants.iter();
            (it.tenants.is_empty() || tenants.any(|it| Some(it.as_str()) == tenant))
                && (it.prefixes.is_empty() || it.has_prefix_for(source))
        })
    }

    /// Whether `peer` may be the responder of a session to the address `destination`.
    pub fn permits_responder(&self, peer: &Name, destination: IpAddr) -> bool {
        let trusted = self.peers.get(peer);
        trusted.is_none_or(|it| it.prefixes.is_empty() || it.has_prefix_for(destination))
    }
}

impl TrustedPeer {
    fn has_prefix_for(&self, address: IpAddr) -> bool {
        self.prefixes.iter().any(|it| it.contains(&address))
    }
}

/// This router's private key and one public key of a peer: the long-term inputs of a key exchange.
#[derive(Clone)]
pub struct StaticKeys {
    pub(crate) private_key: KeyBytes,
    /// The peer's public key.
    pub peer_public_key: KeyBytes,
    /// The key of the tag on each key exchange datagram. Only the two routers can compute it, so nobody else can make
    /// one of them perform a Diffie-Hellman operation.
    pub(crate) datagram_key: MetadataKey,
}

impl StaticKeys {
    /// Prepares key exchanges with the owner of `peer_public_key`. Returns `None` if that is a point of small order.
    pub fn new(private_key: KeyBytes, peer_public_key: KeyBytes) -> Option<Self> {
        let mut x25519 = DefaultResolver.resolve_dh(&DHChoice::Curve25519)?;
        x25519.set(&private_key);
        let mut shared = KeyBytes::default();
        x25519.dh(&peer_public_key, &mut shared).ok()?;
        (shared != KeyBytes::default()).then(|| Self {
            private_key,
            peer_public_key,
            datagram_key: MetadataKey::derive_with_salt(b"tandem svr datagram 1", &shared),
        })
    }

    /// Derives the public key of `private_key`.
    pub fn public_key_of(private_key: KeyBytes) -> Option<KeyBytes> {
        let mut x25519 = DefaultResolver.resolve_dh(&DHChoice::Curve25519)?;
        x25519.set(&private_key);
        x25519.pubkey().try_into().ok()
    }
}

impl PartialEq for StaticKeys {
    fn eq(&self, other: &Self) -> bool {
        (self.private_key, self.peer_public_key) == (other.private_key, other.peer_public_key)
    }
}

impl fmt::Debug for StaticKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StaticKeys").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trust() -> PeerTrust {
        let peer = |tenants: &[&str], prefixes: &[&str]| TrustedPeer {
            tenants: tenants.iter().copied().map(Name::from).collect(),
            prefixes: prefixes.iter().map(|it| it.parse().unwrap()).collect(),
            ..TrustedPeer::default()
        };
        PeerTrust {
            peers: BTreeMap::from([
                ("b1".into(), peer(&["staff"], &["198.18.1.0/24"])),
                (
                    "b2".into(),
                    peer(&[], &["198.18.2.0/24", "2001:db8:2::/48"]),
                ),
            ]),
            ..PeerTrust::default()
        }
    }

    #[test]
    fn initiator_needs_exactly_a_listed_tenant_and_a_listed_source() {
        for (peer, tenant, source, expected) in [
            ("b1", Some("staff"), "198.18.1.9", true),
            ("b1", Some("admin.staff"), "198.18.1.9", false),
            ("b1", None, "198.18.1.9", false),
            ("b1", Some("staff"), "198.18.2.9", false),
            ("b1", Some("staff"), "2001:db8:9::1", false),
            ("b2", None, "2001:db8:2::1", true),
            ("unlisted", Some("any"), "198.18.1.9", true),
        ] {
            let permits = trust().permits_initiator(&peer.into(), tenant, source.parse().unwrap());
            assert_eq!(permits, expected, "{peer} {tenant:?} {source}");
        }
    }

    #[test]
    fn responder_answers_only_for_its_own_prefixes() {
        for (destination, expected) in [
            ("198.18.1.9", true),
            ("198.18.3.9", false),
            ("2001:db8:2::1", false),
            ("2001:db8:9::1", false),
        ] {
            let permits = trust().permits_responder(&"b1".into(), destination.parse().unwrap());
            assert_eq!(permits, expected, "{destination}");
        }
    }
}

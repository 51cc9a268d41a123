//! Validated public keys and permissions of peer routers.

use ipnet::IpNet;
use types::Name;

use super::{Authority, Router};
use crate::key_pair::PublicKey;

/// How a peer router authenticates, and what its sessions may claim.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Peer {
    /// The peer's peering name.
    pub name: Name,
    /// The keys with which it may authenticate; empty if it uses a shared key.
    pub public_keys: Vec<PublicKey>,
    /// The Unix time in seconds after which its first handshake is refused; `None` once it has made one.
    pub invitation_expires_unix_s: Option<u64>,
    /// The tenants that its sessions may have; empty for any.
    pub tenants: Vec<Name>,
    /// The prefixes behind it; empty for any address.
    pub prefixes: Vec<IpNet>,
}

impl Router {
    /// Whether the peer `name` authenticates with a key pair, and so never with a shared key.
    pub fn has_public_key_of(&self, name: &Name) -> bool {
        let mut peers = self.peers.iter();
        peers.any(|it| it.name == *name && !it.public_keys.is_empty())
    }

    /// Whether the router has no private key, but a path on which no shared key can be used. Validation accepts that
    /// if another router has a private key, because the configuration is then meant for that router.
    pub fn lacks_needed_private_key(&self, authority: &Authority) -> bool {
        let has_shared_key = |policy: &Name| {
            let mut policies = authority.security_policies.iter();
            policies.any(|it| it.name == *policy && !it.pre_shared_keys.is_empty())
        };
        let mut paths = self.adjacencies.iter();
        self.private_key.is_none()
            && paths
                .any(|it| self.has_public_key_of(&it.peer) || !has_shared_key(&it.security_policy))
    }
}

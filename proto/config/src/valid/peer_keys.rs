//! Decides how peer routers authenticate.

use types::Name;

use super::{Authority, Router};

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

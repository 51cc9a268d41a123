//! The public keys of peer routers, and what each peer may claim.

use ipnet::IpNet;
use types::{ClusterVersion, Name};

use super::ChangeImpact::Flow;
use super::declare::{leaf, number};
use super::peer::PEER_NAME;
use super::{DESCRIPTION, Kind};
use crate::key_pair::PublicKey;

section! {
    /// How a peer router authenticates, and what its sessions may claim.
    #[non_exhaustive]
    pub struct Peer(block);

    /// How a peer router authenticates, and which tenants and addresses it may claim.
    PEER = list("peer") {
        PEER_NAME => name: Name;
        DESCRIPTION;
        /// The peer's public key; up to 4, for two routers with one peering-name and for rotation. With one, no shared
        /// key is accepted for this name.
        PEER_PUBLIC_KEY = leaf("public-key", Kind::PublicKey).repeatable().disturbs(Flow)
            => public_keys: Vec<PublicKey>;
        /// The Unix time after which the peer's first handshake is refused. The router deletes this line a minute after
        /// that handshake.
        INVITATION_EXPIRES = number("invitation-expires", 0, 99_999_999_999).unit("s").since(ClusterVersion::V18)
            => invitation_expires_unix_s: Option<u64>;
        /// A tenant that the peer's sessions may have; if omitted, any. With a list, sessions without a tenant are
        /// refused too.
        PEER_TENANT = leaf("tenant", Kind::DottedName).repeatable().disturbs(Flow) => tenants: Vec<Name>;
        /// A prefix behind the peer. Its sessions must come from one, and only sessions to one are routed to it; if
        /// omitted, any address.
        PEER_PREFIX = leaf("prefix", Kind::Prefix).repeatable().disturbs(Flow) => prefixes: Vec<IpNet>;
    }
}

//! Schema of the key pairs of peer routers, and of what each peer may claim.

use types::ClusterVersion;

use super::peer::PEER_NAME;
use super::{Branch, DESCRIPTION, Item, Kind, Leaf};

/// The router's X25519 private key.
pub static PRIVATE_KEY: Leaf = Leaf::new_affecting_sessions(
    "private-key",
    Kind::PrivateKey,
    "The key with which this router proves its name to peers, such as the output of: wg genkey. 'show peers' prints its public key.",
);

/// The public keys with which a peer may authenticate.
pub static PEER_PUBLIC_KEY: Leaf = Leaf::new_affecting_sessions(
    "public-key",
    Kind::PublicKey,
    "The peer's public key; up to 4, for two routers with one peering-name and for rotation. With one, no shared key is accepted for this name.",
)
.with_multiple_values();

/// The tenants that a peer's sessions may have.
pub static PEER_TENANT: Leaf = Leaf::new_affecting_sessions(
    "tenant",
    Kind::DottedName,
    "A tenant that the peer's sessions may have; if omitted, any. With a list, sessions without a tenant are refused too.",
)
.with_multiple_values();

/// The prefixes behind a peer.
pub static PEER_PREFIX: Leaf = Leaf::new_affecting_sessions(
    "prefix",
    Kind::Prefix,
    "A prefix behind the peer. Its sessions must come from one, and only sessions to one are routed to it; if omitted, any address.",
)
.with_multiple_values();

/// The time until which a peer must have made its first contact.
pub static INVITATION_EXPIRES: Leaf = Leaf::new(
    "invitation-expires",
    Kind::number(0, 99_999_999_999),
    "The Unix time after which the peer's first handshake is refused. The router deletes this line a minute after that handshake.",
)
.unit("s")
.min_cluster_version(ClusterVersion::V18);

/// The local networks that a service-route delivers to, and that may use it.
pub static SHARED_NETWORK: Leaf = Leaf::new_affecting_sessions(
    "shared-network",
    Kind::Prefix,
    "A local network that is shared with the route's peers. With any, the service delivers to no other local network.",
)
.with_multiple_values()
.min_cluster_version(ClusterVersion::V18);

/// A peer router's public keys and permissions.
pub static PEER: Branch = Branch::list(
    "peer",
    &[&PEER_NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&PEER_PUBLIC_KEY),
        Item::Leaf(&INVITATION_EXPIRES),
        Item::Leaf(&PEER_TENANT),
        Item::Leaf(&PEER_PREFIX),
    ],
    "How a peer router authenticates, and which tenants and addresses it may claim.",
);

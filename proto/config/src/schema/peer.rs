//! Schema of secure vector routing: peers, security and path selection.

use types::ClusterVersion;
use types::peering::PeerConnectivity;

use super::authority::NAME;
use super::{Branch, DESCRIPTION, Item, Kind, Leaf};
use crate::keyword::{HmacMode, SessionRecoveryMode, TopologyRole, keywords};
use crate::valid::PathFailoverMode;

/// Whether SVR metadata is encrypted.
pub static ENCRYPT_METADATA: Leaf = Leaf::new_affecting_sessions(
    "encrypt",
    Kind::Flag,
    "Whether metadata is encrypted (AES-256-CBC); same at both ends. The payload of a service that names this policy always is.",
)
.default("true");

/// Whether the HMAC of SVR metadata includes the time, and so expires.
pub static HMAC_MODE: Leaf = Leaf::new_affecting_sessions(
    "hmac-mode",
    Kind::Choice(keywords::<HmacMode>),
    "Whether a signature covers the time of day (time-based: clocks must agree within two seconds) or not (regular); same at both ends.",
)
.default("time-based");

/// The ID of the pre-shared key with which this router signs SVR metadata.
pub static SIGNING_KEY_ID: Leaf = Leaf::new(
    "send-key",
    Kind::number(1, 4_294_967_295),
    "The id of the key with which this router signs; if omitted, the lowest. It accepts all of them.",
);

/// The ID of a pre-shared key.
pub static KEY_ID: Leaf = Leaf::new(
    "id",
    Kind::number(1, 4_294_967_295),
    "Its number, the same at both ends.",
);

/// The secret of a pre-shared key.
pub static SECRET: Leaf = Leaf::new(
    "secret",
    Kind::Password,
    "At least 24 random characters, such as the output of: openssl rand -hex 32.",
)
.required();

/// A pre-shared key. A policy can have several, for key rotation.
pub static PRE_SHARED_KEY: Branch = Branch::list(
    "key",
    &[&KEY_ID],
    &[Item::Leaf(&DESCRIPTION), Item::Leaf(&SECRET)],
    "A pre-shared key. To rotate it without loss: add the new key everywhere, make it the send-key everywhere, then remove the old one.",
);

/// A security policy: the keys and cryptographic settings shared by peer routers.
pub static SECURITY_POLICY: Branch = Branch::list(
    "security",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&ENCRYPT_METADATA),
        Item::Leaf(&HMAC_MODE),
        Item::Leaf(&SIGNING_KEY_ID),
        Item::Branch(&PRE_SHARED_KEY),
    ],
    "Keys for the metadata between peers (HMAC-SHA-256-128), and for the payload of services. It needs no key if all its peers have a public-key.",
);

/// The security policy whose keys encrypt a service's payload between peer routers.
pub static SERVICE_SECURITY_POLICY: Leaf = Leaf::new_affecting_sessions(
    "security",
    Kind::Reference("security"),
    "Encrypts the service between peers (AES-256-GCM) with this policy's keys, or the negotiated ones of a peer with a public-key. Set it on both routers; adding or removing it ends the service's peer sessions.",
);

/// Whether a service without a security policy is encrypted between peers.
pub static PEER_ENCRYPTION: Leaf = Leaf::new_affecting_sessions(
    "peer-encryption",
    Kind::Flag,
    "Whether the service is encrypted without a security: to peers with a public-key, and to all peers within the addresses of a service that has one. Set false on both routers for clear text.",
)
.default("true")
.min_cluster_version(ClusterVersion::V18);

/// The interval between keepalives of encrypted peer sessions, and of UDP peer sessions behind a NAT.
pub static NAT_KEEPALIVE: Leaf = Leaf::new("nat-keepalive-interval", Kind::number(0, 3_600),
"Seconds between the keepalives of each encrypted session, and of each UDP session behind a NAT; 0 sends none.").default("20");

/// When a router requests the metadata of an unknown session from its peer.
pub static SESSION_RECOVERY_MODE: Leaf = Leaf::new(
    "mode",
    Kind::Choice(keywords::<SessionRecoveryMode>),
    "When a router requests metadata for an unknown session: on any packet (packet-based), only on \
     the sender's health check after inactivity (inactivity-based), or never (disabled).",
)
.default("packet-based");

/// How long a session may receive nothing from the peer before a health check is sent.
pub static IDLE_TIME_BEFORE_HEALTH_CHECK: Leaf = Leaf::new(
    "inactivity-timeout",
    Kind::number(1, 30),
    "For inactivity-based: after so long without a packet of a session from the peer, the next one to it carries a health check.",
)
.default_with_unit("5", "s");

/// How a router recovers lost sessions from its peers.
pub static SESSION_RECOVERY: Branch = Branch::container(
    "session-recovery-detection",
    &[
        Item::Leaf(&SESSION_RECOVERY_MODE),
        Item::Leaf(&IDLE_TIME_BEFORE_HEALTH_CHECK),
    ],
    "How a router that has lost sessions gets them back from its peers; same on all of them.",
);

/// When sessions move to another peer path.
pub static PATH_FAILOVER_MODE: Leaf = Leaf::new_affecting_sessions(
    "session-resiliency",
    Kind::Choice(keywords::<PathFailoverMode>),
    "Whether a session stays on its peer path (none), leaves one that fails (failover), or also goes back to a better one \
     (revertible-failover). packet-duplication is failover, and UDP and pings of up to 1000 bytes take two paths at once.",
)
.default("none");

/// Whether peer paths that exceed the latency, jitter or loss limits are avoided.
pub static AVOID_DEGRADED_PATHS: Leaf = Leaf::new_affecting_sessions(
    "path-quality-filter",
    Kind::Flag,
    "Whether a peer path beyond max-latency, max-jitter or max-loss is avoided.",
)
.default("false");

/// The maximum latency of a peer path.
pub static MAX_LATENCY: Leaf = Leaf::new_affecting_sessions(
    "max-latency",
    Kind::number(0, 60_000),
    "Maximum latency of a peer path, measured as half the round-trip time.",
)
.default_with_unit("250", "ms");

/// The maximum jitter of a peer path.
pub static MAX_JITTER: Leaf = Leaf::new_affecting_sessions(
    "max-jitter",
    Kind::number(0, 60_000),
    "Maximum variation between round-trip times of a peer path.",
)
.default_with_unit("100", "ms");

/// The maximum packet loss of a peer path.
pub static MAX_LOSS: Leaf = Leaf::new_affecting_sessions(
    "max-loss",
    Kind::Percentage,
    "Maximum loss of a peer path over its last ten link tests.",
)
.default_with_unit("0.5", "%");

/// Whether a peer path that exceeds the quality limits is used as a last resort.
pub static USE_DEGRADED_PATH_AS_FALLBACK: Leaf = Leaf::new_affecting_sessions(
    "best-effort",
    Kind::Flag,
    "Whether a peer path beyond the limits is used while there is no other.",
)
.default("true");

/// Key of a `vector` entry: the name of a vector, which is a label on peer paths.
pub static PATH_LABEL_NAME: Leaf = Leaf::new_affecting_sessions(
    "name",
    Kind::DottedName,
    "The vector, as adjacencies and neighborhoods name it.",
);

/// The cost of the paths labelled with a vector; the lowest wins.
pub static PATH_LABEL_COST: Leaf = Leaf::new_affecting_sessions(
    "priority",
    Kind::number(1, 999_999),
    "Its cost; the lowest wins, and paths of equal cost share the sessions.",
)
.default("100");

/// Whether the peer paths labelled with a vector are never used.
pub static PATH_LABEL_EXCLUDED: Leaf = Leaf::new_affecting_sessions(
    "never",
    Kind::Flag,
    "Its paths are not used, even if there is no other.",
)
.default("false");

/// The cost that a service-policy assigns to the paths labelled with a vector.
pub static PATH_LABEL_PREFERENCE: Branch = Branch::list(
    "vector",
    &[&PATH_LABEL_NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&PATH_LABEL_COST),
        Item::Leaf(&PATH_LABEL_EXCLUDED),
    ],
    "What peer paths with this vector cost; all others cost more.",
);

/// The name by which peer routers refer to this router.
pub static NAME_KNOWN_TO_PEERS: Leaf = Leaf::new_affecting_sessions(
    "peering-name",
    Kind::Name,
    "The name by which peers know this router; if omitted, its own. Two routers with the same virtual addresses have the same.",
);

/// Key of a `peer` or `adjacency` entry: the peer router's name.
pub static PEER_NAME: Leaf = Leaf::new_affecting_sessions(
    "peer",
    Kind::Reference("router"),
    "The other router, by its peering-name; it need not be in this configuration.",
);

/// A peer router to which a service-route sends its sessions.
pub static SERVICE_ROUTE_PEER: Branch = Branch::list(
    "peer",
    &[&PEER_NAME],
    &[Item::Leaf(&DESCRIPTION)],
    "Deliver by this peer, between waypoints; where vectors cost the same, the one that is typed first is preferred.",
);

/// The security policy of an interface's peer paths.
pub static INTERFACE_SECURITY_POLICY: Leaf = Leaf::new_affecting_sessions(
    "inter-router-security",
    Kind::Reference("security"),
    "The security of its peer paths; without one it has none.",
);

/// The desired BFD transmit interval on a peer path.
pub static PATH_TX_INTERVAL: Leaf = Leaf::new(
    "desired-tx-interval",
    Kind::number(50, 600_000),
    "Desired interval between BFD packets sent to the peer.",
)
.default_with_unit("1000", "ms");

/// The minimum BFD receive interval on a peer path.
pub static PATH_RX_INTERVAL: Leaf = Leaf::new(
    "required-min-rx-interval",
    Kind::number(50, 600_000),
    "Minimum interval between BFD packets received from the peer.",
)
.default_with_unit("1000", "ms");

/// The BFD detection time multiplier on a peer path.
pub static PATH_BFD_MULTIPLIER: Leaf = Leaf::new(
    "multiplier",
    Kind::number(3, 20),
    "Packets of ours that the peer may miss in a row. A takeover must not take longer.",
)
.default("3");

/// The interval between measurements of a peer path's latency, jitter and loss.
pub static PATH_QUALITY_TEST_INTERVAL: Leaf = Leaf::new(
    "link-test-interval",
    Kind::number(1, 86_400),
    "Time between two measurements of latency, jitter and loss.",
)
.default_with_unit("10", "s");

/// The number of probes in one measurement of a peer path.
pub static PROBES_PER_QUALITY_TEST: Leaf = Leaf::new(
    "link-test-length",
    Kind::number(0, 255),
    "Probes of one measurement; 0 for none.",
)
.default("10");

/// How long a recovered peer path is used only as a last resort.
pub static RECOVERED_PATH_HOLD_DOWN: Leaf = Leaf::new(
    "hold-down-time",
    Kind::number(1, 300),
    "Time during which a recovered path is used only as a last resort.",
)
.default_with_unit("5", "s");

/// The BFD and link test settings of a peer path.
pub static PATH_BFD: Branch = Branch::container(
    "bfd",
    &[
        Item::Leaf(&PATH_TX_INTERVAL),
        Item::Leaf(&PATH_RX_INTERVAL),
        Item::Leaf(&PATH_BFD_MULTIPLIER),
        Item::Leaf(&PATH_QUALITY_TEST_INTERVAL),
        Item::Leaf(&PROBES_PER_QUALITY_TEST),
        Item::Leaf(&RECOVERED_PATH_HOLD_DOWN),
    ],
    "BFD monitoring of a peer path, on UDP port 1280. A change restarts the BFD session.",
);

/// The label of a peer path, to which service-policies assign a cost.
pub static PATH_LABEL: Leaf = Leaf::new_affecting_sessions(
    "vector",
    Kind::DottedName,
    "A label of the paths, to which service-policies give a cost.",
);

/// The cost that breaks ties between peer paths whose vectors have equal priority.
pub static PEER_PATH_COST: Leaf = Leaf::new_affecting_sessions(
    "cost",
    Kind::number(0, 999_999),
    "Decides between paths to one peer whose vectors cost the same; the lowest wins.",
)
.default("0");

/// The first port of the range that sessions between peer routers use.
pub static PEER_PATH_FIRST_PORT: Leaf = Leaf::new_affecting_sessions(
    "start-port",
    Kind::number(1_025, 65_024),
    "First port of the range.",
)
.default("16384");

/// The last port of the range that sessions between peer routers use.
pub static PEER_PATH_LAST_PORT: Leaf = Leaf::new_affecting_sessions(
    "end-port",
    Kind::number(1_536, 65_535),
    "Last port of the range, which must have at least 512 ports.",
)
.default("65535");

/// The destination ports of new sessions on a peer path; can be narrowed to suit a firewall in front of the responder.
pub static PEER_PATH_PORT_RANGE: Branch = Branch::container(
    "port-range",
    &[
        Item::Leaf(&PEER_PATH_FIRST_PORT),
        Item::Leaf(&PEER_PATH_LAST_PORT),
    ],
    "The ports that new sessions are sent to: in an adjacency the peer's, in a neighborhood this interface's own.",
);

/// The maximum number of sessions that this router opens on one peer path.
pub static MAX_SESSIONS_PER_PATH: Leaf = Leaf::new_affecting_sessions(
    "max-way-points",
    Kind::number(50_000, 1_000_000),
    "Maximum sessions of this router on one path; further ones use the next best. Sessions moved from a failed path are exempt.",
)
.default("50000");

/// Key of an `adjacency` entry: the peer router's waypoint (its address on the path).
pub static ADJACENCY_ADDRESS: Leaf = Leaf::new_affecting_sessions(
    "ip-address",
    Kind::Address,
    "The peer's waypoint; 0.0.0.0 or :: learns it from the peer's hellos, with one path for each uplink of the peer.",
);

/// Whether a peer router can open flows to this interface.
pub static PEER_CONNECTIVITY: Leaf = Leaf::new_affecting_sessions(
    "peer-connectivity",
    Kind::Choice(keywords::<PeerConnectivity>),
    "Whether the peer reaches all waypoint ports of this interface (bidirectional), or only answers (outbound-only). \
     auto is outbound-only behind a NAT, except with topology hub.",
)
.default("auto");

/// An explicitly configured path to a peer router.
pub static ADJACENCY: Branch = Branch::list(
    "adjacency",
    &[&ADJACENCY_ADDRESS, &PEER_NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&PATH_LABEL),
        Item::Leaf(&PEER_PATH_COST),
        Item::Leaf(&MAX_SESSIONS_PER_PATH),
        Item::Leaf(&NAT_KEEPALIVE),
        Item::Leaf(&PEER_CONNECTIVITY),
        Item::Branch(&PEER_PATH_PORT_RANGE),
        Item::Branch(&PATH_BFD),
    ],
    "A peer path from this interface; the peer needs one back. It is reached on link, by the address's gateway, or by the FIB.",
);

/// The interface's role in a neighborhood (mesh, hub or spoke), which determines its peer paths.
pub static TOPOLOGY_ROLE: Leaf = Leaf::new_affecting_sessions(
    "topology",
    Kind::Choice(keywords::<TopologyRole>),
    "A mesh interface has a path to all others in the neighborhood; a hub has none to hubs, and a spoke none to spokes.",
)
.default("mesh");

/// The public address of an interface behind a NAT, as its peers see it.
pub static EXTERNAL_NAT_ADDRESS: Leaf = Leaf::new_affecting_sessions(
    "external-nat-address",
    Kind::Address,
    "The address at which the others of the neighborhood see this interface. Without it, they learn it from the interface's hellos.",
);

//! Secure vector routing: security, peer paths and their selection.

use core::ops::RangeInclusive;
use core::time::Duration;
use std::net::IpAddr;

use types::Name;
use types::peering::PeerConnectivity;

use super::ChangeImpact::Flow;
use super::authority::NAME;
use super::declare::{choice, flag, leaf, number};
use super::interface::{INTERFACE_SECURITY_POLICY, IP_ADDRESS};
use super::{DESCRIPTION, Kind};
use crate::candidate::Block;
use crate::problem::Problem;
use crate::valid::{Bfd, NodeInterface, Secret};
use crate::validate::peer::{PeerPath, local_address_and_gateway, peer_paths};
use crate::validate::view;
use crate::value::Section;

section! {
    /// A security policy: how the secure vector routing (SVR) metadata that peer routers exchange is signed and encrypted.
    #[non_exhaustive]
    pub struct PeerSecurityPolicy(block);

    /// Keys for the metadata between peers (HMAC-SHA-256-128), and for the payload of services. It needs no key if all
    /// its peers have a public-key.
    SECURITY_POLICY = list("security") {
        NAME => name: Name;
        DESCRIPTION;
        /// Whether metadata is encrypted (AES-256-CBC); same at both ends. The payload of a service that names this
        /// policy always is.
        ENCRYPT_METADATA = flag("encrypt").default("true").disturbs(Flow) => encrypts_metadata: bool;
        /// Whether a signature covers the time of day (time-based: clocks must agree within two seconds) or not
        /// (regular); same at both ends.
        HMAC_MODE = choice::<HmacMode>("hmac-mode").default("time-based").disturbs(Flow);
        /// The id of the key with which this router signs; if omitted, the lowest. It accepts all of them.
        SIGNING_KEY_ID = number("send-key", 1, 4_294_967_295);
        PRE_SHARED_KEY;
    }

    derived {
        /// Whether signatures include the time, and so expire after a few seconds.
        has_timestamped_signatures: bool = block.get::<HmacMode>(&HMAC_MODE)? == HmacMode::TimeBased;
        /// The keys with their IDs; none if all peers have key pairs. The first is the signing key.
        pre_shared_keys: Vec<(u32, Secret)> = read_pre_shared_keys(block)?;
    }
}

keywords! {
    /// Whether an HMAC signature expires.
    pub(crate) enum HmacMode {
        /// The signature does not expire.
        Regular = "regular",
        /// The signature includes the time and is valid for a few seconds.
        TimeBased = "time-based",
    }
}

branches! {
    /// A pre-shared key. To rotate it without loss: add the new key everywhere, make it the send-key everywhere, then
    /// remove the old one.
    PRE_SHARED_KEY = list("key") {
        /// Its number, the same at both ends.
        KEY_ID = number("id", 1, 4_294_967_295);
        DESCRIPTION;
        /// At least 24 random characters, such as the output of: openssl rand -hex 32.
        SECRET = leaf("secret", Kind::Password).required();
    }

    /// How a router that has lost sessions gets them back from its peers; same on all of them.
    SESSION_RECOVERY = container("session-recovery-detection") {
        /// When a router requests metadata for an unknown session: on any packet (packet-based), only on the sender's
        /// health check after inactivity (inactivity-based), or never (disabled).
        SESSION_RECOVERY_MODE = choice::<SessionRecoveryMode>("mode").default("packet-based");
        /// For inactivity-based: after so long without a packet of a session from the peer, the next one to it carries
        /// a health check.
        IDLE_TIME_BEFORE_HEALTH_CHECK = number("inactivity-timeout", 1, 30).default("5").unit("s");
    }
}

keywords! {
    /// The values of `session-recovery-detection mode`, which selects what triggers the recovery of a session.
    pub(crate) enum SessionRecoveryMode {
        /// Any packet can trigger session recovery.
        PacketBased = "packet-based",
        /// A health check of an inactive session triggers its recovery.
        InactivityBased = "inactivity-based",
        /// Sessions are not recovered.
        Disabled = "disabled",
    }
}

/// How a peer router's loss of sessions is detected.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum LostSessionDetection {
    /// Lost sessions are not detected.
    Disabled,
    /// Any packet of a lost session triggers recovery.
    PacketBased,
    /// A health check is sent after a session has been inactive for this long.
    InactivityBased(Duration),
}

fn read_pre_shared_keys(security: &Block) -> Result<Vec<(u32, Secret)>, Problem> {
    let mut keys: Vec<(u32, Secret)> = security.pairs(&PRE_SHARED_KEY, &SECRET)?;
    let signing = security.find(&SIGNING_KEY_ID)?;
    keys.sort_by_key(|(id, _)| (Some(*id) != signing, *id));
    Ok(keys)
}

impl Section for LostSessionDetection {
    fn read_section(block: &Block) -> Result<Self, Problem> {
        let timeout = block.get(&IDLE_TIME_BEFORE_HEALTH_CHECK)?;
        Ok(match block.get(&SESSION_RECOVERY_MODE)? {
            SessionRecoveryMode::PacketBased => Self::PacketBased,
            SessionRecoveryMode::InactivityBased => Self::InactivityBased(timeout),
            SessionRecoveryMode::Disabled => Self::Disabled,
        })
    }
}

section! {
    /// The peer path selection settings of a service-policy.
    #[non_exhaustive]
    pub struct PathPolicy(block);

    /// The peer path settings of a service-policy.
    PATH_POLICY = group() {
        /// Whether a session stays on its peer path (none), leaves one that fails (failover), or also goes back to a
        /// better one (revertible-failover). packet-duplication is failover, and UDP and pings of up to 1000 bytes take
        /// two paths at once.
        PATH_FAILOVER_MODE = choice::<PathFailoverMode>("session-resiliency").default("none").disturbs(Flow)
            => failover_mode: PathFailoverMode;
        /// Whether a peer path beyond max-latency, max-jitter or max-loss is avoided.
        AVOID_DEGRADED_PATHS = flag("path-quality-filter").default("false").disturbs(Flow);
        PATH_QUALITY_LIMITS;
        PATH_LABEL_PREFERENCE;
    }

    derived {
        /// The quality limits for paths; `None` if quality is ignored.
        quality_limits: Option<PathQualityLimits> =
            block.get::<bool>(&AVOID_DEGRADED_PATHS)?.then_some(block.field(&PATH_QUALITY_LIMITS)?);
        /// The cost of the paths with each label (vector). Paths whose label has `None` are never used.
        cost_by_path_label: Vec<(Name, Option<u32>)> = block.map_blocks(&PATH_LABEL_PREFERENCE, |it| {
            let is_used = !it.get::<bool>(&PATH_LABEL_EXCLUDED)?;
            Ok((it.get(&PATH_LABEL_NAME)?, is_used.then_some(it.get(&PATH_LABEL_COST)?)))
        })?;
    }
}

keywords! {
    /// When a session moves to another peer path.
    pub enum PathFailoverMode {
        /// The session stays on its path.
        None = "none",
        /// The session moves when its path fails.
        Failover = "failover",
        /// The session moves when its path fails, and also when a better path is available.
        RevertibleFailover = "revertible-failover",
        /// Like `Failover`, and datagrams are also duplicated on a second path.
        PacketDuplication = "packet-duplication",
    }
}

section! {
    /// The latency, jitter and loss limits of a peer path.
    #[derive(Copy)]
    #[non_exhaustive]
    pub struct PathQualityLimits(block);

    /// The limits that path-quality-filter applies.
    PATH_QUALITY_LIMITS = group() {
        /// Maximum latency of a peer path, measured as half the round-trip time.
        MAX_LATENCY = number("max-latency", 0, 60_000).default("250").unit("ms").disturbs(Flow) => latency: Duration;
        /// Maximum variation between round-trip times of a peer path.
        MAX_JITTER = number("max-jitter", 0, 60_000).default("100").unit("ms").disturbs(Flow) => jitter: Duration;
        /// Maximum loss of a peer path over its last ten link tests.
        MAX_LOSS = leaf("max-loss", Kind::Percentage).default("0.5").unit("%").disturbs(Flow) => loss_basis_points: u16;
        /// Whether a peer path beyond the limits is used while there is no other.
        USE_DEGRADED_PATH_AS_FALLBACK = flag("best-effort").default("true").disturbs(Flow)
            => use_degraded_as_fallback: bool;
    }
}

branches! {
    /// What peer paths with this vector cost; all others cost more.
    PATH_LABEL_PREFERENCE = list("vector") {
        /// The vector, as adjacencies and neighborhoods name it.
        PATH_LABEL_NAME = leaf("name", Kind::DottedName).disturbs(Flow);
        DESCRIPTION;
        /// Its cost; the lowest wins, and paths of equal cost share the sessions.
        PATH_LABEL_COST = number("priority", 1, 999_999).default("100").disturbs(Flow);
        /// Its paths are not used, even if there is no other.
        PATH_LABEL_EXCLUDED = flag("never").default("false").disturbs(Flow);
    }

    /// A part of the network in which the interface is. Tenants name it for their members; interfaces in it that have
    /// an inter-router-security get adjacencies to each other.
    NEIGHBORHOOD = list("neighborhood") {
        NAME;
        DESCRIPTION;
        /// A mesh interface has a path to all others in the neighborhood; a hub has none to hubs, and a spoke none to
        /// spokes.
        TOPOLOGY_ROLE = choice::<TopologyRole>("topology").default("mesh").disturbs(Flow);
        /// The address at which the others of the neighborhood see this interface. Without it, they learn it from the
        /// interface's hellos.
        EXTERNAL_NAT_ADDRESS = leaf("external-nat-address", Kind::Address).disturbs(Flow);
        PEER_PATH_SETTINGS;
    }

    /// A peer path from this interface; the peer needs one back. It is reached on link, by the address's gateway, or by
    /// the FIB.
    ADJACENCY = list("adjacency").keys(2) {
        /// The peer's waypoint; 0.0.0.0 or :: learns it from the peer's hellos, with one path for each uplink of the
        /// peer.
        ADJACENCY_ADDRESS = leaf("ip-address", Kind::Address).disturbs(Flow);
        /// The other router, by its peering-name; it need not be in this configuration.
        PEER_NAME = leaf("peer", Kind::Reference("router")).disturbs(Flow);
        DESCRIPTION;
        PEER_PATH_SETTINGS;
    }
}

keywords! {
    /// An interface's role in a neighborhood (a named network segment). It determines the interfaces of other routers to
    /// which paths (adjacencies) are set up.
    pub(crate) enum TopologyRole {
        /// Forms adjacencies with all other interfaces.
        Mesh = "mesh",
        /// Forms adjacencies with all interfaces except hubs.
        Hub = "hub",
        /// Forms adjacencies with all interfaces except spokes.
        Spoke = "spoke",
    }
}

section! {
    /// A path to a peer router, configured explicitly or derived from a neighborhood.
    #[non_exhaustive]
    pub struct Adjacency(block, interface: &view::Interface<'_>, path: &PeerPath<'_>);

    /// The settings that an adjacency and a neighborhood have in common.
    PEER_PATH_SETTINGS = group() {
        /// A label of the paths, to which service-policies give a cost.
        PATH_LABEL = leaf("vector", Kind::DottedName).disturbs(Flow) => path_label: Option<Name>;
        /// Decides between paths to one peer whose vectors cost the same; the lowest wins.
        PEER_PATH_COST = number("cost", 0, 999_999).default("0").disturbs(Flow) => cost: u32;
        /// Maximum sessions of this router on one path; further ones use the next best. Sessions moved from a failed
        /// path are exempt.
        MAX_SESSIONS_PER_PATH = number("max-way-points", 50_000, 1_000_000).default("50000").disturbs(Flow)
            => max_sessions: u32;
        /// Seconds between the keepalives of each encrypted session, and of each UDP session behind a NAT; 0 sends
        /// none.
        NAT_KEEPALIVE = number("nat-keepalive-interval", 0, 3_600).default("20") => nat_keepalive: Duration;
        /// Whether the peer reaches all waypoint ports of this interface (bidirectional), or only answers
        /// (outbound-only). auto is outbound-only behind a NAT, except with topology hub.
        PEER_CONNECTIVITY = choice::<PeerConnectivity>("peer-connectivity").default("auto").disturbs(Flow);
        PEER_PATH_PORT_RANGE;
        PATH_BFD;
    }

    /// BFD monitoring of a peer path, on UDP port 1280. A change restarts the BFD session.
    PATH_BFD = container("bfd") {
        /// Desired interval between BFD packets sent to the peer.
        PATH_TX_INTERVAL = number("desired-tx-interval", 50, 600_000).default("1000").unit("ms");
        /// Minimum interval between BFD packets received from the peer.
        PATH_RX_INTERVAL = number("required-min-rx-interval", 50, 600_000).default("1000").unit("ms");
        /// Packets of ours that the peer may miss in a row. A takeover must not take longer.
        PATH_BFD_MULTIPLIER = number("multiplier", 3, 20).default("3");
        /// Time between two measurements of latency, jitter and loss.
        PATH_QUALITY_TEST_INTERVAL = number("link-test-interval", 1, 86_400).default("10").unit("s")
            => quality_test_interval: Duration;
        /// Probes of one measurement; 0 for none.
        PROBES_PER_QUALITY_TEST = number("link-test-length", 0, 255).default("10") => probes_per_quality_test: u8;
        /// Time during which a recovered path is used only as a last resort.
        RECOVERED_PATH_HOLD_DOWN = number("hold-down-time", 1, 300).default("5").unit("s")
            => recovery_hold_down: Duration;
    }

    derived {
        /// The egress interface.
        via: NodeInterface = interface.to_node_interface()?;
        /// The peer router's name.
        peer: Name = path.peer.into();
        /// The peer router's address on the path, of the same IP version as `local`. It is unspecified if it is learned
        /// from the peer's hellos.
        remote: IpAddr = path.remote;
        /// The local waypoint: this router's address on the path. It is unspecified while a DHCP client has no lease.
        local: IpAddr = local_address_and_gateway(interface, remote)
            .ok_or_else(|| interface.block.missing_leaf_problem(&IP_ADDRESS))?.0;
        /// The gateway that is configured for the interface address `local`.
        gateway: Option<IpAddr> = local_address_and_gateway(interface, remote).and_then(|(_, it)| it);
        /// The peer's network-interface that has the address `remote`, if a neighborhood tells it.
        peer_interface: Option<Name> = path.peer_interface.map(Into::into);
        /// Whether the peer can open flows to this end. For `topology hub`, `auto` has become `bidirectional`.
        connectivity: PeerConnectivity = read_connectivity(block, interface.block)?;
        /// The name of the path's security policy, from the interface's `inter-router-security` setting.
        security_policy: Name = interface.block.get(&INTERFACE_SECURITY_POLICY)?;
        /// The peer's destination ports for new sessions; at least 512.
        peer_port_range: RangeInclusive<u16> = {
            let ports = path.peer_port_range_block.child_or_self(&PEER_PATH_PORT_RANGE);
            ports.get(&PEER_PATH_FIRST_PORT)?..=ports.get(&PEER_PATH_LAST_PORT)?
        };
        /// The path's BFD timers.
        bfd: Bfd = {
            let bfd = block.child_or_self(&PATH_BFD);
            Bfd {
                desired_tx_interval: bfd.get(&PATH_TX_INTERVAL)?,
                required_min_rx_interval: bfd.get(&PATH_RX_INTERVAL)?,
                multiplier: bfd.get(&PATH_BFD_MULTIPLIER)?,
            }
        };
    }
}

branches! {
    /// The ports that new sessions are sent to: in an adjacency the peer's, in a neighborhood this interface's own.
    PEER_PATH_PORT_RANGE = container("port-range") {
        /// First port of the range.
        PEER_PATH_FIRST_PORT = number("start-port", 1_025, 65_024).default("16384").disturbs(Flow);
        /// Last port of the range, which must have at least 512 ports.
        PEER_PATH_LAST_PORT = number("end-port", 1_536, 65_535).default("65535").disturbs(Flow);
    }
}

pub(super) fn read_adjacencies<'a>(
    router: &view::Router<'a>,
    all_routers: &[view::Router<'a>],
) -> Result<Vec<Adjacency>, Problem> {
    let mut all = Vec::new();
    for interface in router.interfaces() {
        for path in peer_paths(all_routers, router, interface) {
            all.push(Adjacency::from_block(
                path.defining_block,
                interface,
                &path,
            )?);
        }
    }
    Ok(all)
}

fn read_connectivity(path: &Block, interface: &Block) -> Result<PeerConnectivity, Problem> {
    let configured = path.get(&PEER_CONNECTIVITY)?;
    // An adjacency that overrides a generated one is still that of a hub.
    let mut neighborhoods = interface.blocks(&NEIGHBORHOOD);
    let is_hub = neighborhoods.any(|it| it.get_if_valid(&TOPOLOGY_ROLE) == Some(TopologyRole::Hub));
    if is_hub && configured == PeerConnectivity::Auto {
        return Ok(PeerConnectivity::Bidirectional);
    }
    Ok(configured)
}

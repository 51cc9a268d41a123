//! Parses `node.toml`, the settings that a process needs before it contacts the cluster.
//!
//! [`read`] returns a [`Bootstrap`] or all problems at once. Nodes and the witness use the same format; the
//! process's own member entry gives its kind. [`Bootstrap::mismatches_with_config`] compares the nodes with the
//! replicated configuration.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use types::{MembershipVersion, Name, NodeId};

mod check;
mod cross_check;
mod file;
mod hook;
mod part;
mod policy;

pub use check::read;
pub use hook::{Hook, HookEvent, HookNetwork, HookRole};

/// A validated `node.toml`.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Bootstrap {
    /// The cluster's name; members of another cluster are rejected.
    pub cluster_name: Name,
    /// The name of the router that this process belongs to.
    pub router: Name,
    /// This process's own member ID in `members`.
    pub local_id: NodeId,
    /// All members of the cluster, including this process, ordered by ID.
    pub members: Vec<Member>,
    /// The version of the cluster's member list that `members` reflects; the default for a hand-written list.
    pub membership_version: MembershipVersion,
    /// The directory that holds the persistent state.
    pub data_directory: PathBuf,
    /// The configuration file that is proposed as the first revision when the cluster has none.
    pub initial_config_file: Option<PathBuf>,
    /// The path of the Unix socket for the operator API.
    pub api_socket: PathBuf,
    /// The directory that contains FRR's daemons.
    pub frr_directory: PathBuf,
    /// The dnsmasq executable.
    pub dnsmasq_program: PathBuf,
    /// The snmpd executable.
    pub snmpd_program: PathBuf,
    /// The command socket of chronyd.
    pub chrony_socket: PathBuf,
    /// The file in which the node gives its time servers to chronyd.
    pub chrony_sources: PathBuf,
    /// The Linux devices on which the node sends no link hellos or host probes.
    pub devices_without_link_probes: Vec<String>,
    /// The HA links on which heartbeats travel to the peer; empty on the witness, and optional on a single node.
    pub ha_links: Vec<HaLink>,
    /// The programs that run after role and address changes, in the order of the file.
    pub hooks: Vec<Hook>,
    /// The cluster's policy when it has no quorum.
    pub without_quorum_policy: WithoutQuorumPolicy,
    /// How members authenticate each other.
    pub member_authentication: MemberAuthentication,
    /// The storage engine for the data of the control group, the Raft group that holds the cluster's configuration.
    pub storage_engine: StorageEngineSetting,
    /// Which kind of socket the data plane uses to send and receive packets.
    pub packet_socket_kind: PacketSocketSetting,
    /// Whether established sessions may be forwarded by XDP or TC.
    pub bpf_fast_path: BpfFastPathSetting,
    /// The maximum number of session changes that may wait for replication; `None` for the default.
    pub max_unreplicated_session_changes: Option<u32>,
    /// The round-trip time to the most distant member, in milliseconds; 0 for members at one site.
    pub max_member_rtt_ms: u32,
    /// The control group's Raft election timeout; `None` for the default. It must be equal on all members.
    ///
    /// A leader's lease lasts two timeouts. Followers start an election one to two timeouts after the lease ends.
    pub election_timeout: Option<Duration>,
}

impl Bootstrap {
    /// This process's own entry in `members`.
    pub fn local_member(&self) -> Option<&Member> {
        self.members
            .iter()
            .find(|member| member.id == self.local_id)
    }

    /// Resolves all relative paths against `directory`, which contains the `node.toml` file.
    #[must_use]
    pub fn resolve_paths(self, directory: &Path) -> Self {
        let root = |path: PathBuf| directory.join(path);
        Self {
            data_directory: root(self.data_directory),
            initial_config_file: self.initial_config_file.map(root),
            api_socket: root(self.api_socket),
            frr_directory: root(self.frr_directory),
            dnsmasq_program: root(self.dnsmasq_program),
            snmpd_program: root(self.snmpd_program),
            chrony_socket: root(self.chrony_socket),
            chrony_sources: root(self.chrony_sources),
            member_authentication: match self.member_authentication {
                MemberAuthentication::Tls {
                    ca,
                    certificate,
                    key,
                    authority_key,
                    heartbeat_key_file,
                } => MemberAuthentication::Tls {
                    ca: root(ca),
                    certificate: root(certificate),
                    key: root(key),
                    authority_key: authority_key.map(root),
                    heartbeat_key_file: heartbeat_key_file.map(root),
                },
                MemberAuthentication::InsecureLab => MemberAuthentication::InsecureLab,
            },
            ..self
        }
    }

    /// Whether this process is the witness, which only votes.
    pub fn is_witness(&self) -> bool {
        self.local_member()
            .is_some_and(|member| member.kind == MemberKind::Witness)
    }

    /// The other node of the pair.
    pub fn peer(&self) -> Option<&Member> {
        self.members
            .iter()
            .find(|member| member.kind == MemberKind::Node && member.id != self.local_id)
    }
}

/// A cluster member in `node.toml`: a node or the witness.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Member {
    /// The member's ID, which is equal in every member's file and never reused.
    pub id: NodeId,
    /// The member's name; for a node, the one that the configuration tree uses.
    pub name: Name,
    /// Whether the member is a forwarding node or the witness.
    pub kind: MemberKind,
    /// One to eight addresses on which the member accepts connections from other members, in order of preference.
    pub addresses: Vec<SocketAddr>,
}

/// Whether a cluster member is a forwarding node or a witness.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum MemberKind {
    /// A node, which forwards packets and votes.
    Node,
    /// A witness, which only votes.
    Witness,
}

/// A link on which the two nodes exchange heartbeats.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct HaLink {
    /// The link's name.
    pub name: Name,
    /// The local UDP endpoint.
    pub local: SocketAddr,
    /// The peer's UDP endpoint.
    pub remote: SocketAddr,
    /// The network device to send through, where routing alone would not choose it.
    pub device: Option<String>,
}

impl HaLink {
    /// The links of a node that was given none: from each of its cluster addresses to the peer's in the same position,
    /// on the next port.
    pub fn defaults(own: &[SocketAddr], peers: &[SocketAddr]) -> Vec<Self> {
        let end = |it: &SocketAddr| SocketAddr::new(it.ip(), it.port().saturating_add(1));
        let ends = own
            .iter()
            .zip(peers)
            .filter(|(own, peers)| own.is_ipv4() == peers.is_ipv4());
        let link = |(index, (own, peers))| Self {
            name: format!("ha{index}").into(),
            local: end(own),
            remote: end(peers),
            device: None,
        };
        (0..types::MAX_HA_LINKS).zip(ends).map(link).collect()
    }
}

/// The policy of a pair that has lost quorum. It applies only without a witness.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum WithoutQuorumPolicy {
    /// The configuration is read-only until the peer is back, or an operator confirms that it is off.
    Freeze,
    /// Once all evidence shows that its peer is down, a node continues alone without a Raft majority (a forced quorum).
    ForceQuorum {
        /// How long the peer must have been unreachable on all links.
        hold_time: Duration,
        /// The addresses of tie-breaker hosts, of which at least one must reply to pings. The list is never empty.
        tie_breakers: Vec<IpAddr>,
    },
}

/// How cluster members authenticate each other.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum MemberAuthentication {
    /// Mutual TLS between members; heartbeats carry a keyed digest.
    Tls {
        /// The file with the CA certificates that sign member certificates.
        ca: PathBuf,
        /// This process's certificate file.
        certificate: PathBuf,
        /// The private key file of this process's certificate.
        key: PathBuf,
        /// The CA's private key file, on nodes of a cluster that issues its own certificates.
        authority_key: Option<PathBuf>,
        /// The file with the heartbeat key; always set on a node that has HA links.
        heartbeat_key_file: Option<PathBuf>,
    },
    /// No authentication, for a lab whose network is isolated.
    InsecureLab,
}

impl MemberAuthentication {
    /// The file with the CA's private key, if this member has it.
    pub fn authority_key_file(&self) -> Option<PathBuf> {
        match self {
            Self::Tls { authority_key, .. } => authority_key.clone(),
            Self::InsecureLab => None,
        }
    }
}

/// The storage engine for the data of the control group, the Raft group that holds the cluster's configuration.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum StorageEngineSetting {
    /// The sled embedded database.
    #[default]
    Sled,
    /// The redb embedded database.
    Redb,
}

/// Which kernel hook, if any, forwards established sessions.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum BpfFastPathSetting {
    /// The fast path uses XDP or TC, whichever suits the device.
    #[default]
    Auto,
    /// Native XDP wherever the driver has it, and TC elsewhere.
    Xdp,
    /// The fast path uses TC on every device.
    Tc,
    /// The fast path uses native or generic XDP, even on devices where XDP cannot see VLAN tags.
    Untagged,
    /// No fast path: the session processors forward all packets.
    Off,
}

/// The kind of socket that the data plane uses to send and receive packets.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum PacketSocketSetting {
    /// Raw packet sockets, with many frames per system call.
    #[default]
    Raw,
    /// The pnet library's sockets, with one frame per system call.
    Pnet,
}

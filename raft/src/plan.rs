//! Startup parameters: members, listeners, TLS files, store, timers and limits.

use std::fmt;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::time::Duration;

pub use types::MemberKind;
use types::{MembershipVersion, Name, NodeId};

use crate::group::GroupName;

/// The members, addresses, storage and timers with which the Raft groups start.
#[derive(Debug)]
pub struct ClusterStartupConfig {
    /// The cluster ID. Requests with another ID are rejected, so that clusters can share a network.
    pub cluster_id: String,
    /// The node ID of the local member.
    pub local_id: NodeId,
    /// All members, including the local one.
    pub members: Vec<Member>,
    /// The membership version of `members`. Older lists in the log are ignored.
    pub membership_version: MembershipVersion,
    /// The sockets on which this member accepts connections from other members.
    pub listen: ListenSockets,
    /// The directory of the control group's store and of the file that numbers the process runs. Created if missing.
    pub data_dir: PathBuf,
    /// The storage engine of the control group. A store written by the other engine is rejected.
    pub store: StoreKind,
    /// The TLS files. Without them the transport is unencrypted, which is only for labs.
    pub tls: Option<TlsFiles>,
    /// The Raft timers and timeouts.
    pub timing: RaftTiming,
    /// The size limits of queues, batches and logs.
    pub limits: ReplicationLimits,
}

/// One member of the cluster.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Member {
    /// The member's node ID, as in `node.toml`.
    pub id: NodeId,
    /// The member's name, which is also the name in its certificate.
    pub name: Name,
    /// Whether the member is a node or a witness.
    pub kind: MemberKind,
    /// One address per HA link; `network::grpc::peer` describes which traffic uses which.
    pub addresses: Vec<SocketAddr>,
}

/// Sockets that peers connect to.
#[derive(Debug)]
pub enum ListenSockets {
    /// Addresses to bind at startup.
    Addresses(Vec<SocketAddr>),
    /// Listeners that are already bound, for tests that let the kernel choose ports.
    Bound(Vec<TcpListener>),
}

/// The paths of the PEM files for mutual TLS.
#[derive(Clone, Debug)]
pub struct TlsFiles {
    /// The certificate authority that signed every member's certificate.
    pub ca: PathBuf,
    /// This member's certificate; its name is the member's name.
    pub cert: PathBuf,
    /// The private key of `cert`. If both are in the same file, a renewal replaces them atomically.
    pub key: PathBuf,
    /// The settings for signing other members' certificates; `None` on a witness, or with externally issued
    /// certificates.
    pub issuer_config: Option<IssuerConfig>,
}

/// The CA key and settings that a node needs to admit members. Every node of a cluster created by `init` has them.
#[derive(Clone, Debug)]
pub struct IssuerConfig {
    /// The path of the CA's private key.
    pub ca_key_file: PathBuf,
    /// The name of the router that the cluster implements, which is sent to joining members.
    pub router: Name,
    /// The file with the HA heartbeat key, which is sent to joining nodes. The key is rotated when a node joins a
    /// single-node cluster.
    pub heartbeat_key_file: Option<PathBuf>,
    /// The timer settings that are sent to joining members.
    pub raft_timers: TimerSettings,
    /// Checks that the configuration allows a joining member, before anything is committed.
    pub check_joining_member: JoinRequestCheck,
}

/// The timer settings from node.toml, equal on all members; 0 means unset.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct TimerSettings {
    /// The round-trip time to the most distant member.
    pub max_member_rtt_ms: u32,
    /// The election timeout of the control group.
    pub election_timeout_ms: u32,
}

/// Checks that the running configuration allows a joining member. The error gives the reason and remedy.
pub type JoinRequestCheck = fn(&JoinApplicant<'_>) -> Result<(), String>;

/// A joining machine with a valid token.
#[derive(Clone, Copy, Debug)]
pub struct JoinApplicant<'a> {
    /// The member name that the machine requests.
    pub name: &'a str,
    /// Whether the machine joins as a node or a witness.
    pub kind: MemberKind,
    /// The name of the router that the cluster implements.
    pub router: &'a str,
    /// The text of the running configuration; `None` before the first commit.
    pub running_config_text: Option<&'a str>,
}

/// Timers of one group.
///
/// A failed leader is replaced after at most `election_max` plus a random time between `election_min`
/// and `election_max`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct GroupTiming {
    /// The interval of the leader's Raft heartbeats.
    pub heartbeat_interval: Duration,
    /// The lower bound of the randomized election timeout.
    pub election_min: Duration,
    /// The upper bound of the randomized election timeout.
    pub election_max: Duration,
}

/// The timers of both Raft groups, and of proposals and batching.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct RaftTiming {
    /// The timers of the control group. They are longer, to tolerate slow disk syncs.
    pub control: GroupTiming,
    /// The timers of the in-memory state group.
    pub state: GroupTiming,
    /// How long session changes are collected before they are proposed as a batch.
    pub session_batch_delay: Duration,
    /// How long a proposal is retried before it fails or its outcome is reported as unknown.
    pub propose_timeout: Duration,
    /// How long the in-memory state group may lack a quorum before it is restarted with a new log.
    pub state_group_restart_delay: Duration,
    /// The round-trip time to the most distant member; [`RaftTiming::with_rtt`] sets it.
    pub max_member_rtt: Duration,
}

impl RaftTiming {
    /// Extends these timers for a member at the round-trip time `rtt`. A heartbeat times out when the next is due, so
    /// its interval grows by one round trip; an election needs two (pre-vote and vote). All members must use the same
    /// value.
    #[must_use]
    pub fn with_rtt(self, max_member_rtt: Duration) -> Self {
        let group = |timing: GroupTiming| GroupTiming {
            heartbeat_interval: timing.heartbeat_interval + max_member_rtt,
            election_min: timing.election_min + 2 * max_member_rtt,
            election_max: timing.election_max + 2 * max_member_rtt,
        };
        Self {
            control: group(self.control),
            state: group(self.state),
            // Longer than the slowest election: the leader lease, the election timeout and two round trips.
            state_group_restart_delay: self.state_group_restart_delay + 8 * max_member_rtt,
            max_member_rtt,
            ..self
        }
    }

    pub(crate) const fn for_group(&self, group: GroupName) -> GroupTiming {
        match group {
            GroupName::Control => self.control,
            GroupName::State => self.state,
        }
    }
}

impl Default for RaftTiming {
    fn default() -> Self {
        const fn group_timing_ms(heartbeat: u64, min: u64, max: u64) -> GroupTiming {
            GroupTiming {
                heartbeat_interval: Duration::from_millis(heartbeat),
                election_min: Duration::from_millis(min),
                election_max: Duration::from_millis(max),
            }
        }
        Self {
            control: group_timing_ms(100, 400, 800),
            state: group_timing_ms(50, 150, 300),
            session_batch_delay: Duration::from_millis(5),
            propose_timeout: Duration::from_secs(5),
            // Well above the slowest election of the state group, 540 ms measured.
            state_group_restart_delay: Duration::from_millis(1_500),
            // The members are on one site, or close to each other.
            max_member_rtt: Duration::ZERO,
        }
    }
}

/// The size limits of the replication queues, batches and logs.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ReplicationLimits {
    /// The maximum number of queued session and neighbour changes. Beyond it, changes to further sessions are rejected
    /// and counted.
    pub max_pending_changes: usize,
    /// The maximum number of changes per batch while the other node is reachable.
    pub max_changes_per_batch: usize,
    /// The number of log entries between two snapshots. Logs are in memory and snapshots are cheap clones, so the value
    /// is small.
    pub log_entries_between_snapshots: u64,
    /// The maximum number of log entries between two snapshots of the control group, whose entries hold whole
    /// configurations. `log_entries_between_snapshots` also applies.
    pub control_entries_between_snapshots: u64,
    /// The maximum size of the configurations that no other node is known to have, each counted as at least 16 KiB.
    /// Beyond it, commits are rejected until the other node has them or is removed.
    pub max_unreplicated_config_bytes: usize,
    /// The maximum number of committed batches queued for a local consumer. A slower consumer gets the whole state
    /// instead.
    pub max_queued_batches_per_consumer: usize,
}

impl Default for ReplicationLimits {
    fn default() -> Self {
        Self {
            // Two seconds at 100 000 changes a second: an election and a half.
            max_pending_changes: 200_000,
            // About half a megabyte per round trip, at sixty bytes per change.
            max_changes_per_batch: 8_000,
            // At least two seconds of batches.
            log_entries_between_snapshots: 512,
            // The log then holds about as many configurations as the history.
            control_entries_between_snapshots: 64,
            // Four thousand configurations of typical size: weeks of work, or a runaway script.
            max_unreplicated_config_bytes: 64 << 20,
            max_queued_batches_per_consumer: 1_024,
        }
    }
}

/// The storage engine of the control group's store.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum StoreKind {
    /// sled: an append-only log of pages.
    #[default]
    Sled,
    /// redb: one file of copy-on-write pages.
    Redb,
}

impl fmt::Display for StoreKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Sled => "sled",
            Self::Redb => "redb",
        })
    }
}

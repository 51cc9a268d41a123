//! Value types shared between crates: time, identifiers, addresses, flow keys, session records and drop
//! reasons.
//!
//! This crate opens no sockets, reads no clock and parses no packets.

pub mod access;
pub mod alarm;
pub mod bfd;
mod cluster_version;
pub mod digest;
pub mod drop_reason;
mod durations;
pub mod extensions;
mod fair_shares;
pub mod flow_key;
pub mod group;
mod host_limiter;
pub mod id;
pub mod limit;
mod limit_hits;
pub mod member;
pub mod membership_version;
pub mod neighbor;
pub mod net;
pub mod otlp;
pub mod peering;
mod probe;
mod prober;
pub mod retention;
pub mod role;
pub mod session;
pub mod session_limits;
pub mod shaping;
pub mod stat;
pub mod time;
mod token_bucket;
mod uplink_evidence;

pub use cluster_version::ClusterVersion;
pub use digest::{DIGEST_SHARD_COUNT, SessionTableDigest, ShardDigest, ShardSet};
pub use drop_reason::{DropCounters, DropReason};
pub use durations::DurationHistogram;
pub use fair_shares::{PacketSender, SenderLimiter, SenderSlotQuotas};
pub use flow_key::{Endpoint, FlowKey, Protocol};
pub use group::{GroupEpochGates, GroupId, MAX_REDUNDANCY_GROUPS, PerGroup};
pub use host_limiter::HostLimiter;
pub use id::{Epoch, Giid, Name, NodeId, Revision, SessionId, VlanId, Vrid};
pub use limit::{
    MAX_ADDRESSES_PER_MEMBER, MAX_CONFIGURATION_BYTES, MAX_HA_LINKS, MAX_JOIN_TOKEN_TTL,
};
pub use limit_hits::{Host, LimitHit, LimitHits, Resource};
pub use member::{Fingerprint, MemberKind};
pub use membership_version::{InvalidMembershipVersion, MembershipVersion};
pub use neighbor::NeighborRecord;
pub use net::{EnforcedMss, InterfaceAddress, MacAddr};
pub use peering::{SvrRole, SvrSessionInfo};
pub use probe::ConflictProbe;
pub use prober::{ProbeStats, Prober};
pub use role::{
    EpochGate, ForwardingState, KernelEpochGate, PeerState, SessionSyncState, SwitchoverReason,
};
pub use session::{
    Direction, Hop, IdleTimeouts, SessionChange, SessionRecord, TcpState, TrafficCounts,
};
pub use session_limits::SessionLimits;
pub use time::Instant;
pub use token_bucket::{Rate, TokenBucket};
pub use uplink_evidence::UplinkEvidence;

//! Errors of startup, proposals, publishing and the store.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use types::NodeId;

use crate::group::GroupName;
use crate::plan::StoreKind;

/// The reason why the Raft groups did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The local node ID is not in the configured member list.
    #[error("node {0} is not among the members of the cluster")]
    NotAMember(NodeId),
    /// Two members have the same node ID.
    #[error("two members have the ID {0}")]
    DuplicateMember(NodeId),
    /// The data directory cannot be created or written.
    #[error(
        "the data directory {path} cannot be used: make it writable, or name another data-directory in node.toml"
    )]
    DataDir {
        /// The path of the data directory.
        path: PathBuf,
        /// The underlying I/O error.
        #[source]
        source: std::io::Error,
    },
    /// The durable store is damaged, and no other node exists from which to restore it.
    #[error(
        "the store {path} cannot be read and no other member can restore it: restore the data \
         directory from a backup, or create a new cluster (see docs/operate/recovery.md)"
    )]
    OnlyStoreDamaged {
        /// The path of the store.
        path: PathBuf,
        /// The error from opening the store.
        #[source]
        source: StoreError,
    },
    /// The durable store cannot be opened, for a reason other than damaged content.
    #[error("the store cannot be opened")]
    Store(#[from] StoreError),
    /// Another node runs at a cluster version that this build does not speak.
    #[error(
        "node {node} runs below cluster version {oldest}, the oldest that this build speaks; nothing was changed. \
         Next: start the previous binary here, upgrade all members to release 0.2.0 and run 'tandem cluster upgrade \
         finalize'; or stop all members, and then start each with this build",
        oldest = types::ClusterVersion::OLDEST_SUPPORTED
    )]
    ClusterVersionTooOld {
        /// The name of the running node.
        node: String,
    },
    /// A listening socket cannot be bound.
    #[error("cannot listen on {address} for other members")]
    Listen {
        /// The address that could not be bound.
        address: SocketAddr,
        /// The underlying I/O error.
        #[source]
        source: std::io::Error,
    },
    /// A bound listener cannot be registered with the async runtime.
    #[error("cannot use the listeners for other members")]
    ListenerRegistration(#[source] std::io::Error),
    /// A TLS certificate or key file cannot be read.
    #[error("cannot read {path}")]
    TlsFile {
        /// The path of the file.
        path: PathBuf,
        /// The underlying I/O error.
        #[source]
        source: std::io::Error,
    },
    /// A TLS certificate or key file is damaged, or does not belong to this member.
    #[error("{path} cannot be used: {reason}. Next: {next}")]
    TlsFileDamaged {
        /// The path of the file.
        path: PathBuf,
        /// A description of the defect.
        reason: String,
        /// The remedy for the operator.
        next: String,
    },
    /// The certificates and the key do not form valid TLS credentials.
    #[error("the certificates in {cert} and {ca} cannot be used")]
    InvalidTlsCredentials {
        /// The path of the member's certificate.
        cert: PathBuf,
        /// The path of the CA certificate.
        ca: PathBuf,
        /// The error from loading the credentials.
        #[source]
        source: identity::CredentialsError,
    },
    /// The CA key is invalid, or does not match the CA certificate.
    #[error("the CA key {path} cannot be used: {reason}")]
    InvalidCaKey {
        /// The path of the CA key.
        path: PathBuf,
        /// A description of the defect.
        reason: String,
    },
    /// A thread or the async runtime could not be started.
    #[error("cannot start threads")]
    ThreadSpawn(#[source] std::io::Error),
    /// A Raft group failed to start.
    #[error("the {group} group did not start: {reason}")]
    GroupStart {
        /// The group that failed.
        group: GroupName,
        /// A description of the failure.
        reason: String,
    },
}

/// The reason why a Raft proposal returned no outcome.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum ProposeError {
    /// The group had no leader with a quorum. The command was not appended.
    #[error("the {group} group had no leader with a quorum for {:.1} s", waited.as_secs_f32())]
    NoLeader {
        /// The group that received the proposal.
        group: GroupName,
        /// The time spent retrying.
        waited: Duration,
    },
    /// The proposal got no reply, so its command may still commit. Check the state before proposing a different one.
    #[error("the {group} group did not answer within {:.1} s; the outcome is unknown", waited.as_secs_f32())]
    Unknown {
        /// The group that received the proposal.
        group: GroupName,
        /// The time spent waiting for a reply.
        waited: Duration,
    },
    /// The group accepts no proposals, because both nodes forced quorum during a partition and this one may have to
    /// give up its log for the other's. The command was not appended.
    #[error(
        "the {group} group is frozen: both nodes forced quorum, and neither has stepped down yet"
    )]
    Frozen {
        /// The group that is frozen.
        group: GroupName,
    },
    /// The group has stopped on this member.
    #[error("the {group} group has stopped here: {reason}")]
    Stopped {
        /// The group that has stopped.
        group: GroupName,
        /// The reason for the stop, including the path after a disk failure.
        reason: String,
    },
}

impl ProposeError {
    /// Whether the same proposal may succeed later without operator action. Each command names the state that it is
    /// based on, so a retry is safe even after an unknown outcome.
    pub const fn is_retryable(&self) -> bool {
        match self {
            Self::NoLeader { .. } | Self::Unknown { .. } | Self::Frozen { .. } => true,
            Self::Stopped { .. } => false,
        }
    }
}

/// The queue of session changes is full, because the state group has had no leader for too long or commits too slowly.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{refused_count} changes were refused: {queued_count} are waiting to be committed")]
pub struct ChangeQueueFull {
    /// The number of submitted changes that were rejected.
    pub refused_count: usize,
    /// The number of changes in the queue.
    pub queued_count: usize,
}

/// The reason why a store operation failed. After a write error other than `NoSpace` or `Unwritable`, the store accepts
/// no more writes.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The disk is full. Nothing was written.
    #[error("no room for the store {path}: {free_bytes} bytes are free, {needed_bytes} are needed")]
    NoSpace {
        /// The path of the store.
        path: PathBuf,
        /// The free disk space.
        free_bytes: u64,
        /// The free disk space that the write requires.
        needed_bytes: u64,
    },
    /// The disk is read-only or fails. The call may be repeated.
    #[error("the store {path} cannot be written: {reason}")]
    Unwritable {
        /// The path of the store.
        path: PathBuf,
        /// The latest error.
        reason: String,
    },
    /// The store was written by a different storage engine than the configured one. It was not modified.
    #[error(
        "the store {path} was written by {found}, but {wanted} is configured: choose {found}, \
         or move the store away so that the other members restore it"
    )]
    WrongEngine {
        /// The path of the store.
        path: PathBuf,
        /// The engine that wrote the store.
        found: StoreKind,
        /// The configured engine.
        wanted: StoreKind,
    },
    /// The store's content is corrupt, or the store has lost writes that it had synced.
    #[error("the store {path} is damaged: {reason}")]
    Damaged {
        /// The path of the store.
        path: PathBuf,
        /// A description of the damage.
        reason: String,
    },
    /// The store has a format version that only a newer build supports.
    #[error("the store has {0}; its content is unchanged. Start the newer build again")]
    NewerFormat(UnsupportedFormat),
    /// Another process has the store open.
    #[error("{path} is in use by another process: stop that one first")]
    InUse {
        /// The path of the store.
        path: PathBuf,
    },
    /// A file system operation on the store failed.
    #[error("the store {path} cannot be used: it must be a directory that this process can write")]
    Io {
        /// The path of the store.
        path: PathBuf,
        /// The underlying I/O error.
        #[source]
        source: std::io::Error,
    },
}

pub(crate) fn root_cause(error: &dyn std::error::Error) -> &dyn std::error::Error {
    let mut innermost = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    innermost
}

/// A format version that this build does not know.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{format} version {found}, and the newest that this build supports is {supported}")]
pub struct UnsupportedFormat {
    pub(crate) format: &'static str,
    pub(crate) found: u64,
    pub(crate) supported: u64,
}

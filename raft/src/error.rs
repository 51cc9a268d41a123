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
    /// The plan does not list this process among the members.
    #[error("node {0} is not among the members of the cluster")]
    NotAMember(NodeId),
    /// Two members share a number.
    #[error("two members have the ID {0}")]
    DuplicateMember(NodeId),
    /// The data directory cannot be used.
    #[error(
        "the data directory {path} cannot be used: make it writable, or name another data-directory in node.toml"
    )]
    DataDir {
        /// The directory.
        path: PathBuf,
        /// What the operating system says.
        #[source]
        source: std::io::Error,
    },
    /// The durable store cannot be opened, and there is nobody to get its content from.
    #[error(
        "the store {path} cannot be read and no other member can restore it: restore the data \
         directory from a backup, or create a new cluster (see docs/operate/recovery.md)"
    )]
    OnlyStoreDamaged {
        /// The store.
        path: PathBuf,
        /// What is wrong with it.
        #[source]
        source: StoreError,
    },
    /// The durable store cannot be opened for a reason that is not its content.
    #[error("the store cannot be opened")]
    Store(#[from] StoreError),
    /// An address cannot be listened on.
    #[error("cannot listen on {address} for other members")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// What the operating system says.
        #[source]
        source: std::io::Error,
    },
    /// A listener that was handed over cannot be used.
    #[error("cannot use the listeners for other members")]
    Listener(#[source] std::io::Error),
    /// A file of the transport's TLS cannot be read.
    #[error("cannot read {path}")]
    TlsFile {
        /// The file.
        path: PathBuf,
        /// What the operating system says.
        #[source]
        source: std::io::Error,
    },
    /// A file of the transport's TLS is not what it was.
    #[error("{path} cannot be used: {reason}. Next: {next}")]
    TlsFileDamaged {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
        /// What to do about it.
        next: String,
    },
    /// The certificates do not fit.
    #[error("the certificates in {cert} and {ca} cannot be used")]
    Tls {
        /// The member's.
        cert: PathBuf,
        /// The authority's.
        ca: PathBuf,
        /// What is wrong.
        #[source]
        source: identity::CredentialsError,
    },
    /// The authority's files do not fit.
    #[error("the CA key {path} cannot be used: {reason}")]
    Authority {
        /// The key.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
    /// No threads.
    #[error("cannot start threads")]
    Threads(#[source] std::io::Error),
    /// The consensus itself did not start.
    #[error("the {group} group did not start: {reason}")]
    Group {
        /// Which group.
        group: GroupName,
        /// What it said.
        reason: String,
    },
}

/// Why a proposal has no outcome.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum ProposeError {
    /// Nobody leads, or the leader has no quorum. Nothing was proposed.
    #[error("the {group} group had no leader with a quorum for {:.1} s", waited.as_secs_f32())]
    NoLeader {
        /// Which group.
        group: GroupName,
        /// For how long it was tried.
        waited: Duration,
    },
    /// It was proposed and may still be agreed on: look before proposing something else.
    #[error("the {group} group did not answer within {:.1} s; the outcome is unknown", waited.as_secs_f32())]
    Unknown {
        /// Which group.
        group: GroupName,
        /// For how long it was tried.
        waited: Duration,
    },
    /// Two nodes went on apart, and this one may have to give way: nothing was proposed.
    #[error(
        "the {group} group is frozen: both nodes forced quorum, and neither has stepped down yet"
    )]
    Frozen {
        /// Which group.
        group: GroupName,
    },
    /// The group does not run on this member.
    #[error("the {group} group has stopped here: {reason}")]
    Stopped {
        /// Which group.
        group: GroupName,
        /// Why, with the path if a disk is to blame.
        reason: String,
    },
}

impl ProposeError {
    /// Whether the same proposal may succeed later without anybody's help. All commands say what they
    /// are based on, so that proposing one again is safe even if its outcome was unknown.
    pub const fn is_retryable(&self) -> bool {
        match self {
            Self::NoLeader { .. } | Self::Unknown { .. } | Self::Frozen { .. } => true,
            Self::Stopped { .. } => false,
        }
    }
}

/// Too many changes wait already: the cluster has had no leader for too long, or is too slow.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{refused} changes were refused: {pending} are waiting to be committed")]
pub struct PublishRefused {
    /// How many of those that were handed over.
    pub refused: usize,
    /// How many wait.
    pub pending: usize,
}

/// Why the store did not do what it was asked. Once it has failed to write for any other reason than a
/// full disk, it writes no more.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The disk has no room left. Nothing was written.
    #[error("no room for the store {path}: {free_bytes} bytes are free, {needed_bytes} are needed")]
    NoSpace {
        /// The store.
        path: PathBuf,
        /// What is left.
        free_bytes: u64,
        /// What must be left.
        needed_bytes: u64,
    },
    /// The disk is read-only or fails. The call may be repeated.
    #[error("the store {path} cannot be written: {reason}")]
    Unwritable {
        /// The store.
        path: PathBuf,
        /// The latest error.
        reason: String,
    },
    /// Another library than the chosen one has written it. Nothing was touched.
    #[error(
        "the store {path} was written by {found}, but {wanted} is configured: choose {found}, \
         or move the store away so that the other members restore it"
    )]
    OtherKind {
        /// The store.
        path: PathBuf,
        /// The library that has written it.
        found: StoreKind,
        /// The one that was to open it.
        wanted: StoreKind,
    },
    /// The store can be opened but its content is damaged, or it has forgotten what it had confirmed.
    #[error("the store {path} is damaged: {reason}")]
    Damaged {
        /// The store.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
    /// A newer build has written the store.
    #[error("the store has {0}; its content is unchanged. Start the newer build again")]
    Unsupported(Unsupported),
    /// Another process has the store open.
    #[error("{path} is in use by another process: stop that one first")]
    InUse {
        /// The store.
        path: PathBuf,
    },
    /// The operating system refused.
    #[error("the store {path} cannot be used: it must be a directory that this process can write")]
    Io {
        /// The store.
        path: PathBuf,
        /// What it says.
        #[source]
        source: std::io::Error,
    },
}

/// A format version that this build does not know.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{format} version {found}, and the newest that this build supports is {supported}")]
pub struct Unsupported {
    pub(crate) format: &'static str,
    pub(crate) found: u64,
    pub(crate) supported: u64,
}

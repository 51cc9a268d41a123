//! A hook that observes applied entries, for the simulator's invariants.

use std::fmt;
use std::sync::Arc;

use openraft::EntryPayload;
use raft_state::{ClusterState, ControlState, VersionedEncoding};

use super::{Group, GroupName, LogId};

/// Identifies a log entry across both Raft groups and all their restarts with a new log.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct LogLocation {
    /// The Raft group.
    pub group: GroupName,
    /// The group's generation, which tells its successive Raft logs apart, encoded as in the RPC header.
    pub generation: u64,
    /// The log index.
    pub index: u64,
    /// The term in which the entry was proposed.
    pub term: u64,
}

/// The log entry or snapshot that a member applied, as reported to the simulator's observer.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum AppliedContent {
    /// An entry internal to Raft: a blank entry or a membership change.
    RaftInternal,
    /// An encoded command.
    Command(Vec<u8>),
    /// A snapshot of all entries up to the `LogLocation` that is reported with it.
    Snapshot,
}

/// A reference to a group's state after an entry or snapshot was applied.
#[derive(Clone, Copy, Debug)]
pub enum StateView<'a> {
    /// The state of the control group.
    Control(&'a ControlState),
    /// The state of the in-memory state group.
    State(&'a ClusterState),
}

/// Observes every entry and snapshot that one member applies, in order, on the Raft thread.
pub trait ApplyObserver: fmt::Debug + Send + Sync + 'static {
    /// Called after `content` at `location` was applied, with the resulting `state`.
    fn on_applied(&self, location: LogLocation, content: AppliedContent, state: StateView<'_>);
}

type Payload<G> = EntryPayload<<G as Group>::Command, super::Membership>;

#[derive(Clone, Debug)]
pub(crate) struct GroupApplyObserver {
    pub(crate) observer: Arc<dyn ApplyObserver>,
    pub(crate) group: GroupName,
    pub(crate) generation: u64,
}

impl GroupApplyObserver {
    /// Encodes an entry's `payload` for the observer. Called before the entry is applied, which consumes the payload.
    pub(crate) fn content_of<G: Group>(payload: &Payload<G>) -> AppliedContent {
        match payload {
            EntryPayload::Blank | EntryPayload::Membership(_) => AppliedContent::RaftInternal,
            // Encoding cannot fail for a command that was appended.
            EntryPayload::Normal(command) => {
                AppliedContent::Command(command.encode().unwrap_or_default())
            }
        }
    }

    pub(crate) fn report_applied<G: Group>(
        &self,
        at: &LogId<G>,
        content: AppliedContent,
        state: &G::State,
    ) {
        let location = LogLocation {
            group: self.group,
            generation: self.generation,
            index: at.index(),
            term: at.committed_leader_id().term,
        };
        self.observer
            .on_applied(location, content, G::state_view(state));
    }
}

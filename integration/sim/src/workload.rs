//! Generates the nodes' requests and records their outcomes.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use parking_lot::Mutex;
use raft::{Cluster, ProposeError};
use raft_state::{ClusterState, ControlCommand, ControlOutcome};
use types::flow_key::{Endpoint, FlowKey, Protocol};
use types::{
    Epoch, Giid, Hop, MacAddr, Name, NeighborRecord, NodeId, SessionChange, SessionId,
    SessionRecord,
};

use crate::clock::Millis;
use crate::random::Random;

/// A marker in every configuration text and session record, which must never reach the witness.
pub(crate) const TEXT_FORBIDDEN_ON_WITNESS: &str = "set secret";
/// The redundancy groups whose active role the nodes claim.
const REDUNDANCY_GROUPS: [&str; 2] = ["lan-wan", "dmz"];
/// The external NAT addresses whose port blocks the nodes claim.
const NAT_ADDRESSES: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(198, 51, 100, 1)),
    IpAddr::V4(Ipv4Addr::new(198, 51, 100, 2)),
];

/// The number of distinct neighbour addresses.
const NEIGHBOR_COUNT: u64 = 9;
/// The share of generated session changes, per thousand, that delete the session.
const SESSION_DELETE_PERMILLE: u64 = 400;

/// The sequence number of a request within its simulation run.
pub type RequestId = u64;

/// A command that a node proposed to the control group.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Request {
    /// The request's number within the run.
    pub id: RequestId,
    /// The node that proposed the command.
    pub node: NodeId,
    /// When the command was proposed.
    pub proposed_at: Millis,
    /// The proposed command.
    pub command: ControlCommand,
}

/// The result of a proposal to the control group, as the proposing node received it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum RequestOutcome {
    /// The command was committed, with this outcome.
    Committed(ControlOutcome),
    /// The command may or may not be committed, now or later.
    Unknown,
    /// The command was never proposed.
    NotProposed,
}

impl From<Result<ControlOutcome, ProposeError>> for RequestOutcome {
    fn from(result: Result<ControlOutcome, ProposeError>) -> Self {
        match result {
            Ok(outcome) => Self::Committed(outcome),
            Err(ProposeError::Unknown { .. }) => Self::Unknown,
            Err(
                ProposeError::NoLeader { .. }
                | ProposeError::Frozen { .. }
                | ProposeError::Stopped { .. },
            ) => Self::NotProposed,
        }
    }
}

/// A session that a node opened.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct OpenedSession {
    /// The session's ID.
    pub id: SessionId,
    /// The node that opened the session.
    pub node: NodeId,
    /// The incarnation (process run) of the node that opened the session.
    pub incarnation: u32,
    /// The latest version of the session that the state group accepted for replication.
    pub version: u32,
    /// Whether the last published version deletes the session.
    pub ended: bool,
}

impl OpenedSession {
    /// The session change that publishes the current version.
    pub fn to_session_change(&self) -> SessionChange {
        if self.ended {
            SessionChange::Remove {
                id: self.id,
                epoch: Epoch::NONE.next_claimable_by(self.node),
                version: self.version,
            }
        } else {
            SessionChange::Put(session_record(self))
        }
    }

    /// Describes how this session differs in the `state` of `node`, or returns `None` if it matches.
    pub fn describe_mismatch(&self, node: NodeId, state: &ClusterState) -> Option<String> {
        let what = match state.session(self.id) {
            None if !self.ended => "is not known",
            Some(_) if self.ended => "was deleted but still exists",
            Some(known) if known.version != self.version => "is known in another version",
            None | Some(_) => return None,
        };
        let Self { id, node: of, .. } = self;
        Some(format!("session {id} of node {of} {what} at node {node}"))
    }
}

/// Generates requests and sessions, and collects the outcomes.
#[derive(Debug)]
pub(crate) struct Workload {
    random: Random,
    /// Whether requests come fast enough to overflow the configuration history, as from scripts.
    is_busy: bool,
    request_count: u64,
    session_count: u64,
    /// The sessions that the state group accepted for replication.
    pub(crate) opened_sessions: Vec<OpenedSession>,
    /// The outcomes received since the simulator last collected them.
    pub(crate) received_outcomes: Arc<Mutex<Vec<(RequestId, RequestOutcome)>>>,
}

impl Workload {
    pub(crate) fn new(random: Random, is_busy: bool) -> Self {
        Self {
            random,
            is_busy,
            request_count: 0,
            session_count: 0,
            opened_sessions: Vec::new(),
            received_outcomes: Arc::default(),
        }
    }

    /// The random delay until the next request.
    pub(crate) const fn next_request_delay(&mut self) -> Millis {
        let longest = if self.is_busy { 15 } else { 160 };
        Millis(self.random.between(5, longest))
    }

    /// Generates the next request of `node`, based on its local state.
    pub(crate) fn random_request(
        &mut self,
        node: NodeId,
        now: Millis,
        cluster: &Cluster,
    ) -> Request {
        let state = cluster.control.state();
        let command = match self.random.below(10) {
            0..=4 => self.set_config_command(node, cluster),
            5 | 6 => {
                let group = Name::from(self.random.pick(&REDUNDANCY_GROUPS).unwrap_or("lan-wan"));
                let current = state
                    .active_role(&group)
                    .map_or(Epoch::NONE, |role| role.epoch);
                ControlCommand::TakeRole {
                    epoch: current.next_claimable_by(node),
                    group,
                    node,
                }
            }
            _ => {
                let [first, _] = NAT_ADDRESSES;
                let address = self.random.pick(&NAT_ADDRESSES).unwrap_or(first);
                let held = state.granted_port_blocks(node, address).len();
                ControlCommand::ClaimPortBlocks {
                    node,
                    address,
                    known_block_count: u16::try_from(held).unwrap_or(u16::MAX),
                    count: u16::try_from(self.random.between(1, 3)).unwrap_or(1),
                }
            }
        };
        self.new_request(node, now, command)
    }

    /// Generates the configuration commit that `node` must complete at the end of a run.
    pub(crate) fn end_of_run_commit_request(
        &mut self,
        node: NodeId,
        now: Millis,
        cluster: &Cluster,
    ) -> Request {
        let command = self.set_config_command(node, cluster);
        self.new_request(node, now, command)
    }

    fn set_config_command(&self, node: NodeId, cluster: &Cluster) -> ControlCommand {
        let number = self.request_count + 1;
        ControlCommand::SetConfig {
            base: cluster.control.state().revision(),
            text: format!("{TEXT_FORBIDDEN_ON_WITNESS} {number}"),
            author: format!("operator at {node}"),
            at_unix_ms: number,
        }
    }

    const fn new_request(
        &mut self,
        node: NodeId,
        proposed_at: Millis,
        command: ControlCommand,
    ) -> Request {
        self.request_count += 1;
        Request {
            id: self.request_count,
            node,
            proposed_at,
            command,
        }
    }

    /// Opens a few sessions on `node`, and publishes them and one neighbour entry to the state group.
    pub(crate) fn open_sessions(&mut self, node: NodeId, incarnation: u32, cluster: &Cluster) {
        for _ in 0..self.random.between(1, 8) {
            self.session_count += 1;
            let opened = OpenedSession {
                id: SessionId(u128::from(self.session_count)),
                node,
                incarnation,
                version: 1,
                ended: false,
            };
            if publish_session(&opened, cluster) {
                self.opened_sessions.push(opened);
            }
        }
        let [most, mac] =
            [NEIGHBOR_COUNT, u64::from(u8::MAX)].map(|most| self.random.between(1, most));
        let neighbor = NeighborRecord {
            interface: Giid(1),
            ip: IpAddr::V4(Ipv4Addr::from_bits(u32::try_from(most).unwrap_or_default())),
            mac: MacAddr([2, 0, 0, 0, 0, u8::try_from(mac).unwrap_or_default()]),
        };
        // A neighbour that does not fit in the queue is dropped; a real node would resolve it again.
        let _full = cluster
            .state
            .queue_for_replication(Vec::new(), vec![neighbor]);
    }

    /// Updates or deletes some sessions that `node` opened since its last start, and returns them.
    pub(crate) fn update_or_delete_sessions(
        &mut self,
        node: NodeId,
        incarnation: u32,
        cluster: &Cluster,
    ) -> Vec<OpenedSession> {
        let mut changed = Vec::new();
        for _ in 0..self.random.below(4) {
            let own = self.opened_sessions.iter_mut();
            let mut own: Vec<_> = own
                .filter(|opened| {
                    (opened.node, opened.incarnation) == (node, incarnation) && !opened.ended
                })
                .collect();
            let count = u64::try_from(own.len()).unwrap_or(u64::MAX);
            let index = usize::try_from(self.random.below(count)).unwrap_or_default();
            let ends = self.random.chance_permille(SESSION_DELETE_PERMILLE);
            let Some(opened) = own.get_mut(index) else {
                break;
            };
            let next = OpenedSession {
                version: opened.version + 1,
                ended: ends,
                ..**opened
            };
            if publish_session(&next, cluster) {
                **opened = next;
                changed.push(next);
            }
        }
        changed
    }
}

/// Publishes the current version of a session. Returns whether the state group accepted it.
fn publish_session(opened: &OpenedSession, cluster: &Cluster) -> bool {
    let change = opened.to_session_change();
    cluster
        .state
        .queue_for_replication(vec![change], Vec::new())
        .is_ok()
}

fn session_record(opened: &OpenedSession) -> SessionRecord {
    let owner = opened.node;
    let inside = Endpoint::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 9)), 4_000);
    let outside = Endpoint::new(IpAddr::V4(Ipv4Addr::new(198, 51, 100, 9)), 53);
    let forward = FlowKey {
        src: inside,
        dst: outside,
        protocol: Protocol::UDP,
    };
    let hop = |interface, neighbor| Hop {
        interface: Giid(interface),
        neighbor,
    };
    SessionRecord {
        id: opened.id,
        owner,
        epoch: Epoch::NONE.next_claimable_by(owner),
        version: opened.version,
        forward,
        reverse: forward.reversed(),
        ingress: Giid(1),
        forward_hop: hop(2, outside.ip),
        reverse_hop: hop(1, inside.ip),
        service: Name::from(TEXT_FORBIDDEN_ON_WITNESS),
        tenant: None,
        tcp: None,
        established: true,
        initial_timeout_ms: 10_000,
        timeout_ms: 30_000,
        opened_unix_ms: 0,
        peering: None,
    }
}

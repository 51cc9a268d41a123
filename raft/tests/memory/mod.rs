//! A test cluster in one process, with simulated time and an in-memory network that the test controls.

#![expect(
    clippy::unwrap_used,
    reason = "support of tests: what fails here fails the test"
)]
#![allow(
    dead_code,
    unused_imports,
    reason = "each file of tests is a crate of its own and uses a part"
)]

pub(crate) mod mirror;
mod store;
mod transport;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft::test_support::{Server, SimulatedEnvironment, start_simulated};
use raft::{
    Cluster, ClusterStartupConfig, GroupStatus, Health, ListenSockets, Member, MemberKind,
    MemberRole, RaftTiming, ReplicationLimits, StoreKind,
};
use raft_state::Incarnation;
use runtime::{Clock, Subsystem};
use types::{Name, NodeId};

pub(crate) use store::SharedStore;
pub(crate) use transport::{MemoryNetwork, RecordedMessage, SnapshotStreamBreakPoint};

pub(crate) const A: NodeId = NodeId(1);
pub(crate) const B: NodeId = NodeId(2);
pub(crate) const W: NodeId = NodeId(3);

/// Time limit of `eventually`, in virtual time.
const WAIT_TIMEOUT: Duration = Duration::from_mins(1);

/// Polls `holds` in virtual time until it is true. Panics with the description `what` on timeout.
pub(crate) async fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let waiting = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    assert!(
        tokio::time::timeout(WAIT_TIMEOUT, waiting).await.is_ok(),
        "timed out waiting for: {what}"
    );
}

/// A single-threaded runtime with a paused clock, which advances only when all tasks are idle.
pub(crate) fn virtual_time_runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap()
}

/// An in-memory cluster of two nodes and a witness that can be stopped and started.
pub(crate) struct MemoryCluster {
    pub(crate) network: Arc<MemoryNetwork>,
    pub(crate) timing: RaftTiming,
    pub(crate) limits: ReplicationLimits,
    clock: Clock,
    incarnations: BTreeMap<NodeId, u32>,
    stores: BTreeMap<NodeId, SharedStore>,
    /// For each store restored from a backup, the incarnation that last used it.
    restored_incarnations: BTreeMap<NodeId, Incarnation>,
    running_members: BTreeMap<NodeId, (Subsystem, Cluster)>,
}

impl MemoryCluster {
    pub(crate) fn new() -> Self {
        Self {
            network: Arc::default(),
            timing: RaftTiming::default(),
            limits: ReplicationLimits::default(),
            clock: Clock::start_at_fixed_unix_time(1_700_000_000 * 1_000_000_000),
            incarnations: BTreeMap::new(),
            stores: BTreeMap::new(),
            restored_incarnations: BTreeMap::new(),
            running_members: BTreeMap::new(),
        }
    }

    /// Starts all members and waits until all are voters.
    pub(crate) async fn start_and_wait_until_all_are_voters(mut self) -> Self {
        for id in [A, B, W] {
            self.start(id).await;
        }
        self.wait_until_all_vote().await;
        self
    }

    pub(crate) async fn start(&mut self, member_id: NodeId) {
        let incarnation = self.incarnations.entry(member_id).or_default();
        *incarnation += 1;
        let member = |(id, kind): (NodeId, MemberKind)| Member {
            id,
            name: Name::from(format!("node-{id}")),
            kind,
            addresses: Vec::new(),
        };
        let members = [
            (A, MemberKind::Node),
            (B, MemberKind::Node),
            (W, MemberKind::Witness),
        ];
        let environment = SimulatedEnvironment {
            plan: ClusterStartupConfig {
                cluster_id: "memory".to_owned(),
                local_id: member_id,
                members: members.map(member).to_vec(),
                membership_version: types::MembershipVersion::default(),
                listen: ListenSockets::Addresses(Vec::new()),
                data_dir: "(in memory)".into(),
                store: StoreKind::default(),
                tls: None,
                timing: self.timing,
                limits: self.limits,
            },
            incarnation: Incarnation(*incarnation),
            last_store_incarnation: self.restored_incarnations.get(&member_id).copied(),
            store_may_be_outdated: false,
            started_without_peer_reply: self.restored_incarnations.contains_key(&member_id),
            had_committed_data: false,
            clock: self.clock,
            store: self.stores.entry(member_id).or_default().clone(),
            transport: self.network.transport_for(member_id),
            apply_observer: None,
        };
        let mut subsystem = Subsystem::default();
        let (cluster, server) = start_simulated(environment, &mut subsystem).await.unwrap();
        self.network.connect(member_id, server);
        self.running_members.insert(member_id, (subsystem, cluster));
    }

    /// Stops a member abruptly; it sends no further messages.
    pub(crate) async fn kill(&mut self, id: NodeId) {
        self.network.disconnect(id);
        let (subsystem, cluster) = self.running_members.remove(&id).unwrap();
        drop(cluster);
        subsystem.stop(Duration::ZERO).await;
    }

    /// Returns a copy of a member's store and its current incarnation number, for [`Self::restore`].
    pub(crate) fn copy_store_and_incarnation(&self, id: NodeId) -> (SharedStore, u32) {
        let copy = self.stores.get(&id).unwrap().deep_copy();
        (copy, *self.incarnations.get(&id).unwrap())
    }

    /// Replaces a killed member's store with a backup. At its next start, the member acts as if no peer had replied.
    pub(crate) fn restore(&mut self, id: NodeId, (copy, incarnation): (SharedStore, u32)) {
        self.stores.insert(id, copy);
        self.restored_incarnations
            .insert(id, Incarnation(incarnation));
    }

    pub(crate) fn cluster(&self, id: NodeId) -> &Cluster {
        &self.running_members.get(&id).unwrap().1
    }

    pub(crate) fn server(&self, id: NodeId) -> Server {
        self.network.server(id).unwrap()
    }

    pub(crate) async fn wait_until_all_vote(&self) {
        let complete = |status: &GroupStatus| {
            let votes = |member: &raft::MemberStatus| member.role == MemberRole::Voter;
            status.health == Health::Ok
                && status.leader.is_some()
                && status.members.iter().all(votes)
        };
        eventually("everybody votes in both groups", || {
            self.running_members.values().all(|(_, cluster)| {
                complete(&cluster.control.status()) && complete(&cluster.state.status())
            })
        })
        .await;
    }
}

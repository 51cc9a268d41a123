//! A test fixture that runs cluster members on one thread, with simulated disks that can be full.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use proto::raft::{HelloReply, HelloRequest, Reply, Request, SnapshotChunk};
use raft::test_support::{
    DiskSpace, KvStore, RpcFailure, Server, SimulatedEnvironment, StoreChange, StoreKey,
    TrafficClass, Transport, set_thread_seed, start_simulated,
};
use raft::{
    Cluster, ClusterStartupConfig, Health, ListenSockets, Member, MemberKind, MemberRole,
    RaftTiming, ReplicationLimits, StoreError,
};
use raft_state::Incarnation;
use runtime::{Clock, Subsystem};
use types::{Name, NodeId, Revision};

/// Free bytes on a simulated disk that is not full; far more than any test writes.
const DEFAULT_FREE_BYTES: u64 = 1 << 30;

/// A simulated disk, backed by a map, that refuses writes while it is full. Clones share the same content.
#[derive(Clone, Debug)]
struct SimulatedDisk(Arc<Mutex<DiskContent>>);

#[derive(Debug)]
struct DiskContent {
    content: BTreeMap<StoreKey, Vec<u8>>,
    free_bytes: u64,
}

impl SimulatedDisk {
    fn empty() -> Self {
        Self(Arc::new(Mutex::new(DiskContent {
            content: BTreeMap::new(),
            free_bytes: DEFAULT_FREE_BYTES,
        })))
    }
}

impl KvStore for SimulatedDisk {
    fn write(&mut self, changes: &[StoreChange]) -> Result<(), StoreError> {
        let mut disk = self.0.lock();
        if disk.free_bytes == 0 {
            return Err(StoreError::NoSpace {
                path: "(test)".into(),
                free_bytes: 0,
                needed_bytes: 1,
            });
        }
        for change in changes {
            match change {
                StoreChange::Put(key, value) => drop(disk.content.insert(*key, value.clone())),
                StoreChange::Delete(key) => drop(disk.content.remove(key)),
            }
        }
        Ok(())
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    fn get(&self, key: StoreKey) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.0.lock().content.get(&key).cloned())
    }

    fn log_entries(&self) -> Result<Vec<(u64, Vec<u8>)>, StoreError> {
        let disk = self.0.lock();
        let entries = disk.content.iter();
        let entry = |(key, value): (&StoreKey, &Vec<u8>)| {
            let index = StoreKey::entry_index(&key.to_bytes())?;
            Some((index, value.clone()))
        };
        Ok(entries.filter_map(entry).collect())
    }

    fn damaged_error(&self, reason: String) -> StoreError {
        StoreError::Damaged {
            path: "(test)".into(),
            reason,
        }
    }

    fn disk_space(&self) -> Result<DiskSpace, StoreError> {
        Ok(DiskSpace {
            free_bytes: self.0.lock().free_bytes,
            total_bytes: DEFAULT_FREE_BYTES * 2,
            min_free_bytes: 1,
        })
    }
}

/// The RPC servers of the reachable members, by node ID.
type ServerRegistry = Arc<Mutex<BTreeMap<NodeId, Server>>>;
/// The members whose outgoing requests are dropped, while they still receive requests.
type BlockedSenders = Arc<Mutex<BTreeSet<NodeId>>>;

/// A transport that calls the peer's server directly. A member that is not in the registry can neither send nor
/// receive, as after a power loss.
struct InProcessTransport {
    local_id: NodeId,
    servers: ServerRegistry,
    blocked_senders: BlockedSenders,
}

impl fmt::Debug for InProcessTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("InProcessTransport")
    }
}

impl InProcessTransport {
    async fn connect(&self, to: NodeId) -> Server {
        let server = {
            let servers = self.servers.lock();
            let can_send = servers.contains_key(&self.local_id)
                && !self.blocked_senders.lock().contains(&self.local_id);
            servers.get(&to).filter(|_| can_send).cloned()
        };
        match server {
            Some(server) => server,
            None => std::future::pending().await,
        }
    }
}

async fn with_timeout<T>(
    timeout: Duration,
    reply: impl Future<Output = Result<T, RpcFailure>>,
) -> Result<T, RpcFailure> {
    let answered = tokio::time::timeout(timeout, reply).await;
    answered.unwrap_or_else(|_| {
        Err(RpcFailure::TimedOut(format!(
            "no answer within {timeout:?}"
        )))
    })
}

impl Transport for InProcessTransport {
    fn call(
        &self,
        to: NodeId,
        _lane: TrafficClass,
        request: Request,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Reply, RpcFailure>> {
        Box::pin(async move {
            let reply = async { self.connect(to).await.handle_request(request).await };
            with_timeout(timeout, reply).await
        })
    }

    fn send_snapshot(
        &self,
        to: NodeId,
        mut chunks: BoxStream<'static, SnapshotChunk>,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Reply, RpcFailure>> {
        Box::pin(async move {
            let first = chunks.next().await.unwrap();
            let rest = chunks.map(Ok).boxed();
            let reply = async { self.connect(to).await.handle_snapshot(first, rest).await };
            with_timeout(timeout, reply).await
        })
    }

    fn hello(
        &self,
        to: NodeId,
        request: HelloRequest,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<HelloReply, RpcFailure>> {
        Box::pin(async move {
            let reply = async { self.connect(to).await.handle_hello(&request) };
            with_timeout(timeout, reply).await
        })
    }
}

/// The composition of a test cluster: two nodes, with or without a witness.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Topology {
    Pair,
    PairWithWitness,
}

impl Topology {
    fn members(self) -> Vec<Member> {
        let kinds: &[MemberKind] = match self {
            Self::Pair => &[MemberKind::Node, MemberKind::Node],
            Self::PairWithWitness => &[MemberKind::Node, MemberKind::Node, MemberKind::Witness],
        };
        let member = |(id, kind): (u8, &MemberKind)| Member {
            id: NodeId(id),
            name: Name::from(format!("node-{id}")),
            kind: *kind,
            addresses: Vec::new(),
        };
        (1..).zip(kinds).map(member).collect()
    }
}

struct RunningMember {
    cluster: Cluster,
    disk: SimulatedDisk,
    /// Owns the member's tasks, which stop when this is dropped.
    _subsystem: Subsystem,
}

/// A test cluster whose members have simulated disks and a simulated network.
pub(crate) struct DiskFixture {
    topology: Topology,
    limits: ReplicationLimits,
    servers: ServerRegistry,
    blocked_senders: BlockedSenders,
    processes: BTreeMap<NodeId, RunningMember>,
    /// The disks of crashed members.
    crashed_disks: BTreeMap<NodeId, SimulatedDisk>,
    isolated_servers: BTreeMap<NodeId, Server>,
}

impl DiskFixture {
    pub(crate) const WITNESS: NodeId = NodeId(3);

    /// Starts all members and waits until all are voters. `rng_seed` makes the elections reproducible.
    pub(crate) async fn start_all(topology: Topology, rng_seed: u64) -> Self {
        Self::start_all_with_limits(topology, ReplicationLimits::default(), rng_seed).await
    }

    pub(crate) async fn start_all_with_limits(
        topology: Topology,
        limits: ReplicationLimits,
        rng_seed: u64,
    ) -> Self {
        set_thread_seed(Some(rng_seed));
        let mut fixture = Self {
            topology,
            limits,
            servers: ServerRegistry::default(),
            blocked_senders: BlockedSenders::default(),
            processes: BTreeMap::new(),
            crashed_disks: BTreeMap::new(),
            isolated_servers: BTreeMap::new(),
        };
        for member in topology.members() {
            fixture
                .start_member(member.id, SimulatedDisk::empty(), None)
                .await;
        }
        fixture.wait_until_all_vote().await;
        fixture
    }

    /// Starts member `id` on `disk`, in the incarnation after `store_incarnation`, or in the first if that is `None`.
    async fn start_member(
        &mut self,
        id: NodeId,
        disk: SimulatedDisk,
        last_store_incarnation: Option<Incarnation>,
    ) {
        let environment = SimulatedEnvironment {
            plan: ClusterStartupConfig {
                cluster_id: "room".to_owned(),
                local_id: id,
                members: self.topology.members(),
                membership_version: types::MembershipVersion::default(),
                listen: ListenSockets::Addresses(Vec::new()),
                data_dir: "(test)".into(),
                store: raft::StoreKind::default(),
                tls: None,
                timing: RaftTiming::default(),
                limits: self.limits,
            },
            incarnation: Incarnation(last_store_incarnation.map_or(1, |process| process.0 + 1)),
            last_store_incarnation,
            store_may_be_outdated: false,
            started_without_peer_reply: false,
            had_committed_data: false,
            clock: Clock::start(),
            store: disk.clone(),
            transport: Arc::new(InProcessTransport {
                local_id: id,
                servers: Arc::clone(&self.servers),
                blocked_senders: Arc::clone(&self.blocked_senders),
            }),
            apply_observer: None,
        };
        let mut subsystem = Subsystem::default();
        let (cluster, server) = start_simulated(environment, &mut subsystem).await.unwrap();
        self.servers.lock().insert(id, server);
        let process = RunningMember {
            cluster,
            disk,
            _subsystem: subsystem,
        };
        self.processes.insert(id, process);
    }

    async fn wait_until_all_vote(&self) {
        let everybody = || {
            self.processes.values().all(|process| {
                let status = process.cluster.control.status();
                let votes = |member: &raft::MemberStatus| member.role == MemberRole::Voter;
                status.health == Health::Ok && status.members.iter().all(votes)
            })
        };
        self.eventually("everybody votes", everybody).await;
    }

    pub(crate) fn cluster(&self, node: NodeId) -> &Cluster {
        &self.processes[&node].cluster
    }

    pub(crate) fn revision(&self, node: NodeId) -> Revision {
        self.cluster(node).control.state().revision()
    }

    /// The highest configuration revision on any running member.
    pub(crate) fn newest_revision(&self) -> Revision {
        let nodes = self.processes.keys();
        let revisions = nodes.map(|node| self.revision(*node));
        revisions.max().unwrap()
    }

    /// Waits for a control group leader, and returns the IDs of the leader and of the follower node.
    pub(crate) async fn leader_and_follower(&self) -> (NodeId, NodeId) {
        let leader = || self.cluster(NodeId(1)).control.status().leader;
        self.eventually("somebody leads", || leader().is_some())
            .await;
        let pair = (NodeId(1), NodeId(2));
        if leader() == Some(pair.0) {
            pair
        } else {
            assert_eq!(leader(), Some(pair.1));
            (pair.1, pair.0)
        }
    }

    pub(crate) fn fill_disk(&self, node: NodeId) {
        self.set_free_bytes(node, 0);
    }

    pub(crate) fn restore_free_space(&self, node: NodeId) {
        self.set_free_bytes(node, DEFAULT_FREE_BYTES);
    }

    /// Sets the free space on a member's disk, in bytes.
    pub(crate) fn set_free_bytes(&self, node: NodeId, free: u64) {
        self.processes[&node].disk.0.lock().free_bytes = free;
    }

    pub(crate) fn stored_value(&self, node: NodeId, key: StoreKey) -> Option<Vec<u8>> {
        self.processes[&node].disk.get(key).unwrap()
    }

    /// The index of the last log entry on a member's disk.
    pub(crate) fn last_stored_index(&self, node: NodeId) -> u64 {
        let entries = self.processes[&node].disk.log_entries().unwrap();
        entries.last().map_or(0, |(index, _)| *index)
    }

    /// Simulates a power loss of a member; its disk is kept.
    pub(crate) fn crash(&mut self, node: NodeId) {
        self.servers.lock().remove(&node);
        let incarnation = self.processes.remove(&node).unwrap();
        self.crashed_disks.insert(node, incarnation.disk);
    }

    /// Restarts a crashed member in its second incarnation, on its old disk with free space restored.
    pub(crate) async fn restart(&mut self, node: NodeId) {
        let disk = self.crashed_disks.remove(&node).unwrap();
        disk.0.lock().free_bytes = DEFAULT_FREE_BYTES;
        self.start_member(node, disk, Some(Incarnation(1))).await;
    }

    /// Partitions `node` from the other members in both directions.
    pub(crate) fn isolate(&mut self, node: NodeId) {
        let server = self.servers.lock().remove(&node).unwrap();
        self.isolated_servers.insert(node, server);
    }

    /// Drops the requests that `node` sends; it still receives requests.
    pub(crate) fn block_sending(&self, node: NodeId) {
        self.blocked_senders.lock().insert(node);
    }

    /// Restores full connectivity between the isolated `node` and the other members.
    pub(crate) fn reconnect(&mut self, node: NodeId) {
        self.blocked_senders.lock().remove(&node);
        let server = self.isolated_servers.remove(&node).unwrap();
        self.servers.lock().insert(node, server);
    }

    /// Waits up to a minute of virtual time for a condition, and panics otherwise.
    pub(crate) async fn eventually(&self, what: &str, mut holds: impl FnMut() -> bool) {
        let waiting = async {
            while !holds() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        let held = tokio::time::timeout(Duration::from_mins(1), waiting).await;
        let status = |incarnation: &RunningMember| incarnation.cluster.control.status();
        assert!(
            held.is_ok(),
            "timed out waiting until {what}: {:#?}",
            self.processes.values().map(status).collect::<Vec<_>>()
        );
    }
}

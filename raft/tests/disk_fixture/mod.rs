//! Members on one thread, with disks that can be full.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use proto::raft::{HelloReply, HelloRequest, Reply, Request, SnapshotChunk};
use raft::seam::{
    Change, Environment, Failure, Headroom, Key, KvStore, Lane, Server, Transport, seed, start_in,
};
use raft::{
    Cluster, ClusterPlan, Health, Limits, Listen, Member, MemberKind, MemberRole, StoreError,
    Timing,
};
use raft_state::Incarnation;
use runtime::{Clock, Subsystem};
use types::{Name, NodeId, Revision};

/// Free on a disk that is not full: far more than anybody needs here.
const PLENTY: u64 = 1 << 30;

/// A disk that is a map, and takes nothing while it is full. Clones are the same disk.
#[derive(Clone, Debug)]
struct Disk(Arc<Mutex<DiskContent>>);

#[derive(Debug)]
struct DiskContent {
    content: BTreeMap<Key, Vec<u8>>,
    free: u64,
}

impl Disk {
    fn blank() -> Self {
        Self(Arc::new(Mutex::new(DiskContent {
            content: BTreeMap::new(),
            free: PLENTY,
        })))
    }
}

impl KvStore for Disk {
    fn write(&mut self, changes: &[Change]) -> Result<(), StoreError> {
        let mut platter = self.0.lock();
        if platter.free == 0 {
            return Err(StoreError::NoSpace {
                path: "(test)".into(),
                free_bytes: 0,
                needed_bytes: 1,
            });
        }
        for change in changes {
            match change {
                Change::Put(key, value) => drop(platter.content.insert(*key, value.clone())),
                Change::Delete(key) => drop(platter.content.remove(key)),
            }
        }
        Ok(())
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    fn get(&self, key: Key) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.0.lock().content.get(&key).cloned())
    }

    fn entries(&self) -> Result<Vec<(u64, Vec<u8>)>, StoreError> {
        let platter = self.0.lock();
        let entries = platter.content.iter();
        let entry = |(key, value): (&Key, &Vec<u8>)| {
            let index = Key::entry_index(&key.to_bytes())?;
            Some((index, value.clone()))
        };
        Ok(entries.filter_map(entry).collect())
    }

    fn damaged(&self, reason: String) -> StoreError {
        StoreError::Damaged {
            path: "(test)".into(),
            reason,
        }
    }

    fn headroom(&self) -> Result<Headroom, StoreError> {
        Ok(Headroom {
            free: self.0.lock().free,
            total: PLENTY * 2,
            needed: 1,
        })
    }
}

/// Who can be reached.
type Directory = Arc<Mutex<BTreeMap<NodeId, Server>>>;
/// Who is reached, and reaches nobody.
type Mute = Arc<Mutex<BTreeSet<NodeId>>>;

/// A call of a function. Who is not in the directory any more reaches nobody and hears nothing, as if its
/// power were gone.
struct Wire {
    me: NodeId,
    directory: Directory,
    mute: Mute,
}

impl fmt::Debug for Wire {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Wire")
    }
}

impl Wire {
    async fn reach(&self, to: NodeId) -> Server {
        let server = {
            let directory = self.directory.lock();
            let lives = directory.contains_key(&self.me) && !self.mute.lock().contains(&self.me);
            directory.get(&to).filter(|_| lives).cloned()
        };
        match server {
            Some(server) => server,
            None => std::future::pending().await,
        }
    }
}

async fn within<T>(
    patience: Duration,
    answer: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let answered = tokio::time::timeout(patience, answer).await;
    answered.unwrap_or_else(|_| Err(Failure::Late(format!("no answer within {patience:?}"))))
}

impl Transport for Wire {
    fn call(
        &self,
        to: NodeId,
        _lane: Lane,
        question: Request,
        patience: Duration,
    ) -> BoxFuture<'_, Result<Reply, Failure>> {
        Box::pin(async move {
            let answer = async { self.reach(to).await.call(question).await };
            within(patience, answer).await
        })
    }

    fn snapshot(
        &self,
        to: NodeId,
        mut chunks: BoxStream<'static, SnapshotChunk>,
        patience: Duration,
    ) -> BoxFuture<'_, Result<Reply, Failure>> {
        Box::pin(async move {
            let first = chunks.next().await.unwrap();
            let rest = chunks.map(Ok).boxed();
            let answer = async { self.reach(to).await.snapshot(first, rest).await };
            within(patience, answer).await
        })
    }

    fn hello(
        &self,
        to: NodeId,
        question: HelloRequest,
        patience: Duration,
    ) -> BoxFuture<'_, Result<HelloReply, Failure>> {
        Box::pin(async move {
            let answer = async { self.reach(to).await.hello(&question) };
            within(patience, answer).await
        })
    }
}

/// The members of the cluster.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Topology {
    Pair,
    PairWitness,
}

impl Topology {
    fn members(self) -> Vec<Member> {
        let kinds: &[MemberKind] = match self {
            Self::Pair => &[MemberKind::Node, MemberKind::Node],
            Self::PairWitness => &[MemberKind::Node, MemberKind::Node, MemberKind::Witness],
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

struct Process {
    cluster: Cluster,
    disk: Disk,
    /// Dropped, everything of this life ends.
    _subsystem: Subsystem,
}

/// All members, with their disks and network.
pub(crate) struct DiskFixture {
    cast: Topology,
    limits: Limits,
    directory: Directory,
    mute: Mute,
    lives: BTreeMap<NodeId, Process>,
    /// Members without power, and those that hear nobody.
    disks: BTreeMap<NodeId, Disk>,
    cut_off: BTreeMap<NodeId, Server>,
}

impl DiskFixture {
    pub(crate) const WITNESS: NodeId = NodeId(3);

    /// Starts everybody and waits until all vote. The same number gives the same elections.
    pub(crate) async fn of(cast: Topology, number: u64) -> Self {
        Self::with(cast, Limits::default(), number).await
    }

    pub(crate) async fn with(cast: Topology, limits: Limits, number: u64) -> Self {
        seed(Some(number));
        let mut room = Self {
            cast,
            limits,
            directory: Directory::default(),
            mute: Mute::default(),
            lives: BTreeMap::new(),
            disks: BTreeMap::new(),
            cut_off: BTreeMap::new(),
        };
        for member in cast.members() {
            room.start(member.id, Disk::blank(), None).await;
        }
        room.all_vote().await;
        room
    }

    /// Begins the life of a member after `follows`.
    async fn start(&mut self, id: NodeId, disk: Disk, follows: Option<Incarnation>) {
        let surroundings = Environment {
            plan: ClusterPlan {
                cluster_id: "room".to_owned(),
                me: id,
                members: self.cast.members(),
                edition: types::Edition::default(),
                listen: Listen::Addresses(Vec::new()),
                data_dir: "(test)".into(),
                store: raft::StoreKind::default(),
                tls: None,
                timing: Timing::default(),
                limits: self.limits,
            },
            incarnation: Incarnation(follows.map_or(1, |life| life.0 + 1)),
            follows,
            trails: false,
            silence: false,
            had_content: false,
            clock: Clock::start(),
            store: disk.clone(),
            transport: Arc::new(Wire {
                me: id,
                directory: Arc::clone(&self.directory),
                mute: Arc::clone(&self.mute),
            }),
            probe: None,
        };
        let mut subsystem = Subsystem::default();
        let (cluster, server) = start_in(surroundings, &mut subsystem).await.unwrap();
        self.directory.lock().insert(id, server);
        let life = Process {
            cluster,
            disk,
            _subsystem: subsystem,
        };
        self.lives.insert(id, life);
    }

    async fn all_vote(&self) {
        let everybody = || {
            self.lives.values().all(|life| {
                let status = life.cluster.control.status();
                let votes = |member: &raft::MemberStatus| member.role == MemberRole::Voter;
                status.health == Health::Ok && status.members.iter().all(votes)
            })
        };
        self.eventually("everybody votes", everybody).await;
    }

    pub(crate) fn cluster(&self, node: NodeId) -> &Cluster {
        &self.lives[&node].cluster
    }

    pub(crate) fn revision(&self, node: NodeId) -> Revision {
        self.cluster(node).control.state().revision()
    }

    /// The highest revision that anybody knows.
    pub(crate) fn newest_revision(&self) -> Revision {
        let nodes = self.lives.keys();
        let revisions = nodes.map(|node| self.revision(*node));
        revisions.max().unwrap()
    }

    /// The node that leads the control group, and the other one.
    pub(crate) async fn leader_and_other(&self) -> (NodeId, NodeId) {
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

    pub(crate) fn fill(&self, node: NodeId) {
        self.leave(node, 0);
    }

    pub(crate) fn empty(&self, node: NodeId) {
        self.leave(node, PLENTY);
    }

    /// So many bytes are free on a member's disk from now on.
    pub(crate) fn leave(&self, node: NodeId, free: u64) {
        self.lives[&node].disk.0.lock().free = free;
    }

    pub(crate) fn on_disk(&self, node: NodeId, key: Key) -> Option<Vec<u8>> {
        self.lives[&node].disk.get(key).unwrap()
    }

    /// Index of the last entry on a member's disk.
    pub(crate) fn last_on_disk(&self, node: NodeId) -> u64 {
        let entries = self.lives[&node].disk.entries().unwrap();
        entries.last().map_or(0, |(index, _)| *index)
    }

    /// Takes the power from a member.
    pub(crate) fn crash(&mut self, node: NodeId) {
        self.directory.lock().remove(&node);
        let life = self.lives.remove(&node).unwrap();
        self.disks.insert(node, life.disk);
    }

    /// Gives it back, with the disk as it was but for the room on it, for its second life.
    pub(crate) async fn restart(&mut self, node: NodeId) {
        let disk = self.disks.remove(&node).unwrap();
        disk.0.lock().free = PLENTY;
        self.start(node, disk, Some(Incarnation(1))).await;
    }

    /// Nobody hears `node` any more, nor it anybody.
    pub(crate) fn cut(&mut self, node: NodeId) {
        let server = self.directory.lock().remove(&node).unwrap();
        self.cut_off.insert(node, server);
    }

    /// `node` is heard no more, and hears everybody.
    pub(crate) fn mute(&self, node: NodeId) {
        self.mute.lock().insert(node);
    }

    /// Everything between `node` and the others is as it was.
    pub(crate) fn mend(&mut self, node: NodeId) {
        self.mute.lock().remove(&node);
        let server = self.cut_off.remove(&node).unwrap();
        self.directory.lock().insert(node, server);
    }

    /// Waits for a condition, in the test's own time.
    pub(crate) async fn eventually(&self, what: &str, mut holds: impl FnMut() -> bool) {
        let waiting = async {
            while !holds() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        let held = tokio::time::timeout(Duration::from_mins(1), waiting).await;
        let status = |life: &Process| life.cluster.control.status();
        assert!(
            held.is_ok(),
            "waited in vain until {what}: {:#?}",
            self.lives.values().map(status).collect::<Vec<_>>()
        );
    }
}

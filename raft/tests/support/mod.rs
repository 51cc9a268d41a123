//! A cluster on loopback whose members can be stopped, wiped, damaged and started again.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "support of tests: what fails here fails the test"
)]
#![allow(
    dead_code,
    reason = "each file of tests is a crate of its own and uses a part"
)]

pub(crate) mod backup;
mod commands;
mod convergence;
mod proxy;

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::Duration;

use raft::{
    Cluster, ClusterStartupConfig, ListenSockets, Member, MemberKind, RaftTiming,
    ReplicationLimits, StartError, StoreKind, TlsFiles,
};
use raft_state::ControlOutcome;
use runtime::{Clock, Subsystem};
use types::{Name, NodeId, Revision, SessionChange};

#[allow(unused_imports, reason = "as with dead code above")]
pub(crate) use commands::{put_session, set_config_command};

pub(crate) const A: NodeId = NodeId(1);
pub(crate) const B: NodeId = NodeId(2);
pub(crate) const W: NodeId = NodeId(3);

/// Both storage engines; tests that depend on the store run with each.
pub(crate) const STORE_KINDS: [StoreKind; 2] = [StoreKind::Sled, StoreKind::Redb];

/// The time limit for each wait in the loopback cluster tests.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// Polls until `holds` returns true, and panics after `WAIT_TIMEOUT`.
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

fn unix_seconds() -> u64 {
    Clock::start().unix_millis() / 1_000
}

/// Waits for the next wall-clock second.
pub(crate) async fn wait_for_next_second() {
    let now = unix_seconds();
    eventually("the next second", || unix_seconds() > now).await;
}

/// Waits until the clock alone gives a number above `incarnation`. The next second may not be enough, because two
/// starts within one second put the number ahead of the clock.
pub(crate) async fn wait_until_clock_passes(incarnation: u32) {
    let has_passed = || unix_seconds() > u64::from(incarnation);
    eventually("the clock to pass the incarnation", has_passed).await;
}

/// A test cluster on loopback, with the data directories of its running and stopped members.
pub(crate) struct LoopbackCluster {
    cluster_id: String,
    directory: tempfile::TempDir,
    members: Vec<Member>,
    /// Sockets of members that have not run yet.
    listeners: BTreeMap<NodeId, TcpListener>,
    running_members: BTreeMap<NodeId, (Subsystem, Cluster)>,
    limits: ReplicationLimits,
    tls_files: BTreeMap<NodeId, TlsFiles>,
    /// Names that members use for themselves, different from those in the other members' plans.
    aliases: BTreeMap<NodeId, Name>,
    /// The storage engine for members started from now on.
    store_kind: StoreKind,
    /// The proxies through which members are reached, if the test simulates partitions.
    proxies: BTreeMap<NodeId, proxy::TcpProxy>,
}

impl LoopbackCluster {
    pub(crate) fn pair_with_witness() -> Self {
        Self::with_members(&[
            (1, MemberKind::Node),
            (2, MemberKind::Node),
            (3, MemberKind::Witness),
        ])
    }

    /// Starts two nodes and a witness, and waits until all are voters in both Raft groups.
    pub(crate) async fn started_pair_with_witness() -> Self {
        let mut lab = Self::pair_with_witness();
        lab.start_all().await;
        lab.wait_for_voters(&[NodeId(1), NodeId(2), NodeId(3)])
            .await;
        lab
    }

    pub(crate) fn pair() -> Self {
        Self::with_members(&[(1, MemberKind::Node), (2, MemberKind::Node)])
    }

    pub(crate) fn node_and_witness() -> Self {
        Self::with_members(&[(1, MemberKind::Node), (3, MemberKind::Witness)])
    }

    pub(crate) fn single_node() -> Self {
        Self::with_members(&[(1, MemberKind::Node)])
    }

    fn with_members(kinds: &[(u8, MemberKind)]) -> Self {
        let mut members = Vec::new();
        let mut listeners = BTreeMap::new();
        for (id, kind) in kinds {
            let listener = bind_loopback_listener();
            members.push(Member {
                id: NodeId(*id),
                name: Name::from(format!("node-{id}")),
                kind: *kind,
                addresses: vec![listener.local_addr().unwrap()],
            });
            listeners.insert(NodeId(*id), listener);
        }
        Self {
            cluster_id: "lab".to_owned(),
            directory: tempfile::tempdir().unwrap(),
            members,
            listeners,
            running_members: BTreeMap::new(),
            limits: ReplicationLimits::default(),
            tls_files: BTreeMap::new(),
            aliases: BTreeMap::new(),
            store_kind: StoreKind::default(),
            proxies: BTreeMap::new(),
        }
    }

    /// Commits the configuration `text` on top of revision `base` through `node`, and asserts that it succeeds.
    pub(crate) async fn commit(&self, node: NodeId, base: u64, text: &str) {
        let outcome = self
            .cluster(node)
            .control
            .propose(set_config_command(base, text));
        let revision = Revision(base + 1);
        let committed = ControlOutcome::ConfigSet { revision };
        assert_eq!(outcome.await, Ok(committed));
    }

    /// Publishes session changes from `node` to the state group.
    pub(crate) fn publish_sessions(&self, node: NodeId, sessions: Vec<SessionChange>) {
        let state = &self.cluster(node).state;
        state.queue_for_replication(sessions, vec![]).unwrap();
    }

    /// Routes all traffic between members through proxies that can be disconnected.
    pub(crate) async fn with_proxies(mut self) -> Self {
        for member in &self.members {
            let cable = proxy::TcpProxy::start(member.addresses[0]).await;
            self.proxies.insert(member.id, cable);
        }
        self
    }

    pub(crate) fn partition(&self) {
        self.proxies.values().for_each(proxy::TcpProxy::disconnect);
    }

    pub(crate) fn heal_partition(&self) {
        self.proxies.values().for_each(proxy::TcpProxy::reconnect);
    }

    /// The member list for the members' plans, with proxy addresses if there are proxies.
    fn members_with_proxy_addresses(&self) -> Vec<Member> {
        let mut members = self.members.clone();
        for member in &mut members {
            if let Some(cable) = self.proxies.get(&member.id) {
                member.addresses = vec![cable.address];
            }
        }
        members
    }

    /// Builds a cluster with a different cluster ID, whose members 1 and 3 have the addresses of those in `other`.
    pub(crate) fn other_cluster_at_same_addresses(other: &Self) -> Self {
        let mut foreign = Self::pair_with_witness();
        "another".clone_into(&mut foreign.cluster_id);
        for place in [0, 2] {
            foreign.members[place] = other.members[place].clone();
        }
        foreign
    }

    pub(crate) fn set_store_kind(&mut self, store: StoreKind) {
        self.store_kind = store;
    }

    pub(crate) fn limit_pending_session_changes(&mut self, pending: usize) {
        self.limits.max_pending_changes = pending;
    }

    pub(crate) fn limit_unreplicated_bytes(&mut self, bytes: usize) {
        self.limits.max_unreplicated_config_bytes = bytes;
    }

    pub(crate) fn use_frequent_snapshots(&mut self) {
        self.limits.log_entries_between_snapshots = 8;
    }

    /// Prepends `count` unreachable addresses to every member's address list.
    pub(crate) fn with_unreachable_addresses(mut self, count: usize) -> Self {
        for member in &mut self.members {
            for _ in 0..count {
                // The listener is dropped immediately, so connections to it are refused.
                let dead = bind_loopback_listener();
                member.addresses.insert(0, dead.local_addr().unwrap());
            }
        }
        self
    }

    pub(crate) fn set_tls_files(&mut self, node: NodeId, files: TlsFiles) {
        self.tls_files.insert(node, files);
    }

    /// Makes `node` use `name` for itself; the other members keep its real name.
    pub(crate) fn make_node_claim_other_name(&mut self, node: NodeId, name: &str) {
        self.aliases.insert(node, Name::from(name));
    }

    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    pub(crate) fn member_ids(&self) -> Vec<NodeId> {
        self.members.iter().map(|member| member.id).collect()
    }

    pub(crate) async fn start_all(&mut self) {
        for id in self.member_ids() {
            self.start(id).await;
        }
    }

    pub(crate) async fn start(&mut self, id: NodeId) {
        self.try_start(id).await.unwrap();
    }

    pub(crate) async fn try_start(&mut self, id: NodeId) -> Result<(), StartError> {
        let listener = match self.listeners.remove(&id) {
            Some(listener) => listener,
            None => TcpListener::bind(self.address(id)).unwrap(),
        };
        let running = self
            .start_in_directory(id, self.data_dir(id), listener)
            .await?;
        self.running_members.insert(id, running);
        Ok(())
    }

    async fn start_in_directory(
        &self,
        id: NodeId,
        data_dir: PathBuf,
        listener: TcpListener,
    ) -> Result<(Subsystem, Cluster), StartError> {
        let mut members = self.members_with_proxy_addresses();
        if let Some(alias) = self.aliases.get(&id) {
            let mine = members.iter_mut().filter(|member| member.id == id);
            mine.for_each(|member| member.name = alias.clone());
        }
        let plan = ClusterStartupConfig {
            cluster_id: self.cluster_id.clone(),
            local_id: id,
            members,
            membership_version: types::MembershipVersion::default(),
            listen: ListenSockets::Bound(vec![listener]),
            data_dir,
            store: self.store_kind,
            tls: self.tls_files.get(&id).cloned(),
            timing: RaftTiming {
                propose_timeout: Duration::from_secs(3),
                ..RaftTiming::default()
            },
            limits: self.limits,
        };
        // Enable logging by `RUST_LOG`. Later calls fail harmlessly.
        let _done_before = tracing_subscriber::fmt()
            .with_env_filter(tracing_subscriber::EnvFilter::from_default_env())
            .with_test_writer()
            .try_init();
        let mut subsystem = Subsystem::default();
        let cluster = raft::start_raft_groups(plan, Clock::start(), &mut subsystem).await?;
        Ok((subsystem, cluster))
    }

    pub(crate) async fn stop(&mut self, id: NodeId) {
        let (subsystem, cluster) = self.running_members.remove(&id).unwrap();
        drop(cluster);
        subsystem.stop(WAIT_TIMEOUT).await;
    }

    pub(crate) async fn stop_all(&mut self) {
        let ids: Vec<_> = self.running_members.keys().copied().collect();
        for id in ids {
            self.stop(id).await;
        }
    }

    pub(crate) fn cluster(&self, id: NodeId) -> &Cluster {
        &self.running_members[&id].1
    }

    pub(crate) fn address(&self, id: NodeId) -> SocketAddr {
        let member = self.members.iter().find(|member| member.id == id).unwrap();
        *member.addresses.last().unwrap()
    }

    pub(crate) fn data_dir(&self, id: NodeId) -> PathBuf {
        self.directory.path().join(id.to_string())
    }

    /// Deletes a member's data directory, and waits until its next incarnation will be higher than its last.
    pub(crate) async fn wipe_data_dir(&self, id: NodeId) {
        let last = self.stored_incarnation(id);
        std::fs::remove_dir_all(self.data_dir(id)).unwrap();
        wait_until_clock_passes(last).await;
    }

    /// Overwrites a member's database file with garbage.
    pub(crate) fn corrupt_store(&self, id: NodeId) {
        let name = match self.store_kind {
            StoreKind::Sled => "db",
            StoreKind::Redb => "redb",
        };
        let file = self.data_dir(id).join("control").join(name);
        let mut bytes = std::fs::read(&file).unwrap();
        bytes.fill(0x5a);
        std::fs::write(&file, bytes).unwrap();
    }

    /// The concatenated content of all files in a member's data directory.
    pub(crate) fn data_dir_content(&self, id: NodeId) -> Vec<u8> {
        fn append_file_contents(directory: &Path, into: &mut Vec<u8>) {
            for entry in std::fs::read_dir(directory).unwrap() {
                let path = entry.unwrap().path();
                if path.is_dir() {
                    append_file_contents(&path, into);
                } else {
                    into.extend(std::fs::read(path).unwrap());
                }
            }
        }
        let mut bytes = Vec::new();
        append_file_contents(&self.data_dir(id), &mut bytes);
        bytes
    }
}

/// Binds a listener on a unique loopback address, because the kernel may reuse the port of a stopped member.
pub(crate) fn bind_loopback_listener() -> TcpListener {
    use std::sync::atomic::{AtomicU16, Ordering};
    static NEXT_LOOPBACK_HOST_NUMBER: AtomicU16 = AtomicU16::new(1);
    let [high, low] = NEXT_LOOPBACK_HOST_NUMBER
        .fetch_add(1, Ordering::Relaxed)
        .to_be_bytes();
    TcpListener::bind((Ipv4Addr::new(127, 1, high, low), 0)).unwrap()
}

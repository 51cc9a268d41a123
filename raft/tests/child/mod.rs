//! Runs one of three members in a child process, to measure its memory.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "support of tests: what fails here fails the test"
)]
#![allow(
    dead_code,
    reason = "each file of tests is a crate of its own and uses a part"
)]

use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use raft::{
    Cluster, ClusterStartupConfig, GroupStatus, Health, ListenSockets, Member, MemberKind,
    MemberRole, RaftTiming, ReplicationLimits, StoreKind,
};
use runtime::{Clock, Subsystem};
use types::{Name, NodeId};

/// Builds the `ClusterStartupConfig` of a three-member cluster, in which member 3 is the witness.
pub(crate) fn three_member_startup_config(
    local_id: NodeId,
    addresses: [SocketAddr; 3],
    listener: TcpListener,
    directory: &Path,
) -> ClusterStartupConfig {
    let member = |(id, address): (u8, SocketAddr)| Member {
        id: NodeId(id),
        name: Name::from(format!("member-{id}")),
        kind: match id {
            3 => MemberKind::Witness,
            _ => MemberKind::Node,
        },
        addresses: vec![address],
    };
    ClusterStartupConfig {
        cluster_id: "three".to_owned(),
        local_id,
        members: (1..).zip(addresses).map(member).collect(),
        membership_version: types::MembershipVersion::default(),
        listen: ListenSockets::Bound(vec![listener]),
        data_dir: directory.join(local_id.to_string()),
        store: StoreKind::default(),
        tls: None,
        timing: RaftTiming::default(),
        limits: ReplicationLimits::default(),
    }
}

/// The child's entry point: runs the member that the command-line `args` describe, with the production code.
pub(crate) fn run_child_member(args: &[String]) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let local_id = NodeId(args[0].parse().unwrap());
    let addresses = [1, 2, 3].map(|place| args[place].parse::<SocketAddr>().unwrap());
    let listener = TcpListener::bind(addresses[usize::from(local_id.0) - 1]).unwrap();
    let plan = three_member_startup_config(local_id, addresses, listener, &PathBuf::from(&args[4]));
    runtime.block_on(async {
        let mut subsystem = Subsystem::default();
        let _cluster = raft::start_raft_groups(plan, Clock::start(), &mut subsystem)
            .await
            .unwrap();
        let _end = subsystem.next_task_exit().await;
    });
}

/// A child process that is killed when dropped.
pub(crate) struct MemberProcess(Child);

impl Drop for MemberProcess {
    fn drop(&mut self) {
        let _gone_already = self.0.kill();
        let _gone_already = self.0.wait();
    }
}

impl MemberProcess {
    /// Starts this test executable again as member `local_id`. `addresses` has the listening addresses of all three
    /// members.
    pub(crate) fn start(local_id: NodeId, addresses: [SocketAddr; 3], directory: &Path) -> Self {
        let child = Command::new(std::env::current_exe().unwrap())
            .args(["member".to_owned(), local_id.to_string()])
            .args(addresses.map(|address| address.to_string()))
            .arg(directory)
            .spawn();
        Self(child.unwrap())
    }

    /// The value of `key` in the child's `/proc/<pid>/status`, in KiB.
    pub(crate) fn proc_status_kib(&self, key: &str) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.0.id())).unwrap();
        let line = status.lines().find(|line| line.starts_with(key)).unwrap();
        line.split_whitespace().nth(1).unwrap().parse().unwrap()
    }
}

/// The test executable's `main`: runs the child member, lists the test, or runs it, depending on the arguments.
pub(crate) fn test_main<F: Future<Output = ()>>(test: &str, run_test: impl FnOnce() -> F) {
    let args: Vec<_> = std::env::args().skip(1).collect();
    if args.first().is_some_and(|word| word == "member") {
        return run_child_member(&args[1..]);
    }
    // Test runners call every test executable with `--list`.
    if args.iter().any(|word| word == "--list") {
        println!("{test}: test");
        return;
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(run_test());
}

/// Whether `cluster` reports both Raft groups as healthy, with every member a voter.
pub(crate) fn is_healthy_with_all_voters(cluster: &Cluster) -> bool {
    let complete = |status: &GroupStatus| {
        let votes = |member: &raft::MemberStatus| member.role == MemberRole::Voter;
        status.health == Health::Ok && status.members.iter().all(votes)
    };
    complete(&cluster.control.status()) && complete(&cluster.state.status())
}

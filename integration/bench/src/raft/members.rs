//! Two nodes and a witness in this process, each with its own threads, sockets and store.

use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use raft::{
    Cluster, ClusterStartupConfig, Health, ListenSockets, Member, MemberKind, MemberRole,
    RaftTiming, ReplicationLimits,
};
use runtime::{Clock, Subsystem};
use types::{Name, NodeId};

use crate::credentials;

const CLUSTER_NAME: &str = "bench";
/// Time limit for the members to form a cluster.
const CLUSTER_FORMATION_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Time limit for a member to shut down.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// A running in-process cluster: the Raft handles of both nodes, and the tasks of all three members.
pub(super) struct InProcessCluster {
    nodes: Vec<(NodeId, Cluster)>,
    subsystems: Vec<Subsystem>,
}

impl InProcessCluster {
    /// Starts both nodes and the witness, and waits until all three are voters.
    pub(super) async fn start(directory: &Path, clock: Clock) -> anyhow::Result<Self> {
        let kinds = [MemberKind::Node, MemberKind::Node, MemberKind::Witness];
        let mut listeners = Vec::new();
        let mut members = Vec::new();
        for (number, kind) in (1..).zip(kinds) {
            let listener = TcpListener::bind("127.0.0.1:0")?;
            members.push(Member {
                id: NodeId(number),
                name: Name::from(format!("member-{number}")),
                kind,
                addresses: vec![listener.local_addr()?],
            });
            listeners.push(listener);
        }
        let names = members
            .iter()
            .map(|member| (member.name.as_str(), member.kind));
        credentials::issue_certificates(CLUSTER_NAME, names, directory, clock)?;
        let mut started = Self {
            nodes: Vec::new(),
            subsystems: Vec::new(),
        };
        for (member, listener) in members.iter().zip(listeners) {
            let plan = ClusterStartupConfig {
                cluster_id: CLUSTER_NAME.to_owned(),
                local_id: member.id,
                members: members.clone(),
                membership_version: types::MembershipVersion::default(),
                listen: ListenSockets::Bound(vec![listener]),
                data_dir: directory.join(member.name.as_str()),
                store: raft::StoreKind::default(),
                tls: Some(credentials::tls_files(member.name.as_str(), directory)),
                timing: RaftTiming::default(),
                limits: ReplicationLimits::default(),
            };
            let mut subsystem = Subsystem::default();
            let cluster = raft::start_raft_groups(plan, clock, &mut subsystem)
                .await
                .with_context(|| format!("cannot start {}", member.name))?;
            started.subsystems.push(subsystem);
            if member.kind == MemberKind::Node {
                started.nodes.push((member.id, cluster));
            }
        }
        started.wait_until_formed(clock).await?;
        Ok(started)
    }

    async fn wait_until_formed(&self, clock: Clock) -> anyhow::Result<()> {
        let deadline = clock.now() + CLUSTER_FORMATION_TIMEOUT;
        while !self
            .nodes
            .iter()
            .all(|(_, cluster)| is_healthy_with_all_voters(cluster))
        {
            ensure!(
                clock.now() < deadline,
                "the members did not form a cluster within {CLUSTER_FORMATION_TIMEOUT:?}"
            );
            clock.wait_until(Some(clock.now() + POLL_INTERVAL)).await;
        }
        Ok(())
    }

    /// The node that leads the control group.
    pub(super) fn leader(&self) -> anyhow::Result<&Cluster> {
        self.find_leader_or_follower(true)
    }

    /// The node that is a follower in the control group.
    pub(super) fn follower(&self) -> anyhow::Result<&Cluster> {
        self.find_leader_or_follower(false)
    }

    fn find_leader_or_follower(&self, is_leader: bool) -> anyhow::Result<&Cluster> {
        let found = self
            .nodes
            .iter()
            .find(|(id, cluster)| (cluster.control.status().leader == Some(*id)) == is_leader);
        match found {
            Some((_, cluster)) => Ok(cluster),
            None => bail!("the nodes do not agree on the leader"),
        }
    }

    /// Shuts down all members.
    pub(super) async fn stop(self) {
        for subsystem in self.subsystems {
            subsystem.stop(SHUTDOWN_TIMEOUT).await;
        }
    }
}

fn is_healthy_with_all_voters(cluster: &Cluster) -> bool {
    let status = cluster.control.status();
    status.health == Health::Ok
        && status.leader.is_some()
        && status
            .members
            .iter()
            .all(|member| member.role == MemberRole::Voter)
}

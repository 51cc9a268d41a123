//! Test machines on loopback, each with its own directory, that bootstrap a cluster or join with a
//! token.

#![expect(
    clippy::unwrap_used,
    reason = "support of tests: what fails here fails the test"
)]
#![allow(
    dead_code,
    reason = "each file of tests is a crate of its own and uses a part"
)]

use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::time::Duration;

use identity::{Authority, Label, MemberKey, Subject, Token};
use raft::{
    Applicant, Cluster, ClusterPlan, Health, IssuerConfig, JoinError, Joined, Limits, Listen,
    Member, MemberKind, MemberRole, Membership, RemovalNotice, TimerSettings, Timing, TlsFiles,
};
use raft_state::ControlCommand;
use runtime::files;
use runtime::{Clock, Subsystem};
use types::{MembershipVersion, Name, NodeId};

use crate::support::eventually;
pub(crate) use crate::support::{A, B, W};

/// Time limit for a member to stop.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A test machine with its own directory, keys and loopback address, which can run a cluster member.
pub(crate) struct Machine {
    pub(crate) id: NodeId,
    cluster_id: String,
    directory: tempfile::TempDir,
    /// The member list in the machine's `node.toml`.
    members: Vec<Member>,
    membership_version: MembershipVersion,
    pub(crate) address: SocketAddr,
    listener: Option<TcpListener>,
    can_sign: bool,
    pub(crate) limits: Limits,
    running: Option<(Subsystem, Cluster)>,
}

/// The content of the first node's `heartbeat.key`. These tests send no heartbeats.
pub(crate) const HEARTBEAT_KEY: &str = "the key";

/// Bootstraps a cluster with one node, like `tandem cluster init`.
pub(crate) fn init_cluster(cluster: &str, name: &str) -> Machine {
    init_cluster_in_the_past(cluster, name, Duration::ZERO)
}

/// Bootstraps a cluster with one node, as if that had happened `ago` in the past.
pub(crate) fn init_cluster_in_the_past(cluster: &str, name: &str, ago: Duration) -> Machine {
    let now = Clock::start().unix_millis() / 1_000 - ago.as_secs();
    let subject = Subject {
        cluster: Label::new(cluster).unwrap(),
        member: Label::new(name).unwrap(),
    };
    let authority = Authority::generate(subject.cluster.clone(), now).unwrap();
    let key = MemberKey::generate().unwrap();
    let request = key.request(&subject).unwrap();
    let certificate = authority
        .sign(
            (&subject.member, MemberKind::Node),
            &request,
            now,
            Authority::MEMBER_LIFETIME,
        )
        .unwrap();
    let listener = crate::support::listen();
    let address = listener.local_addr().unwrap();
    let machine = Machine {
        id: NodeId(1),
        cluster_id: cluster.to_owned(),
        directory: tempfile::tempdir().unwrap(),
        members: vec![Member {
            id: NodeId(1),
            name: Name::from(name),
            kind: MemberKind::Node,
            addresses: vec![address],
        }],
        membership_version: types::MembershipVersion::default(),
        address,
        listener: Some(listener),
        can_sign: true,
        limits: Limits::default(),
        running: None,
    };
    machine.write("ca.pem", &authority.certificate().to_pem());
    machine.write("ca-key.pem", &authority.key_pem());
    machine.write("heartbeat.key", HEARTBEAT_KEY);
    machine.write("member.pem", &(certificate.to_pem() + &key.to_pem()));
    machine
}

/// Joins a new machine with `token`, like `tandem cluster join`.
pub(crate) async fn join(token: &str, name: &str) -> Result<Machine, JoinError> {
    let listener = crate::support::listen();
    let address = listener.local_addr().unwrap();
    let joined = join_with(&Token::parse(token).unwrap(), name, address).await?;
    assert_eq!(joined.timers, CLUSTER_TIMING);
    let machine = Machine {
        id: joined.id,
        cluster_id: joined.cluster,
        directory: tempfile::tempdir().unwrap(),
        members: joined.members,
        membership_version: joined.membership_version,
        address,
        listener: Some(listener),
        can_sign: joined.authority_key.is_some(),
        limits: Limits::default(),
        running: None,
    };
    machine.write("ca.pem", &joined.authority);
    machine.write("member.pem", &joined.identity);
    if let Some(key) = &joined.authority_key {
        machine.write("ca-key.pem", key);
    }
    if let Some(key) = &joined.heartbeat_key {
        machine.write("heartbeat.key", key);
    }
    Ok(machine)
}

/// The Raft timing in the first machine's `node.toml`, which joining members receive.
const CLUSTER_TIMING: TimerSettings = TimerSettings {
    rtt_ms: 7,
    election_timeout_ms: 0,
};

/// Accepts every joining member except one named `nobody`, as if only that name were not configured.
fn check_configured(applicant: &Applicant<'_>) -> Result<(), String> {
    match applicant.name {
        "nobody" => Err("there is no node nobody".to_owned()),
        _ => Ok(()),
    }
}

/// Sends only the join request, without creating a machine.
pub(crate) async fn join_with(
    token: &Token,
    name: &str,
    address: SocketAddr,
) -> Result<Joined, JoinError> {
    let key = MemberKey::generate().unwrap();
    raft::join(token, &Label::new(name).unwrap(), &[address], &key).await
}

impl Machine {
    fn write(&self, file: &str, text: &str) {
        files::replace(&self.path(file), text, files::Readers::Owner).unwrap();
    }

    pub(crate) fn path(&self, file: &str) -> PathBuf {
        self.directory.path().join(file)
    }

    pub(crate) async fn start(&mut self) {
        let listener = match self.listener.take() {
            Some(listener) => listener,
            None => TcpListener::bind(self.address).unwrap(),
        };
        let plan = ClusterPlan {
            cluster_id: self.cluster_id.clone(),
            local_id: self.id,
            members: self.members.clone(),
            membership_version: self.membership_version,
            listen: Listen::Bound(vec![listener]),
            data_dir: self.path("data"),
            store: raft::StoreKind::default(),
            tls: Some(TlsFiles {
                ca: self.path("ca.pem"),
                cert: self.path("member.pem"),
                key: self.path("member.pem"),
                issuing: self.can_sign.then(|| IssuerConfig {
                    authority_key: self.path("ca-key.pem"),
                    router: Name::from("router"),
                    heartbeat_key: Some(self.path("heartbeat.key")),
                    timers: CLUSTER_TIMING,
                    check_applicant: check_configured,
                }),
            }),
            timing: Timing {
                propose_timeout: Duration::from_secs(3),
                ..Timing::default()
            },
            limits: self.limits,
        };
        let _done_before = tracing_subscriber::fmt()
            .with_env_filter(tracing_subscriber::EnvFilter::from_default_env())
            .with_test_writer()
            .try_init();
        let mut subsystem = Subsystem::default();
        let cluster = raft::start(plan, Clock::start(), &mut subsystem).await;
        self.running = Some((subsystem, cluster.unwrap()));
    }

    pub(crate) async fn stop(&mut self) {
        let (subsystem, cluster) = self.running.take().unwrap();
        drop(cluster);
        subsystem.stop(TIMEOUT).await;
    }

    /// Saves the current member list for the next start, as a node does in its `node.toml`.
    pub(crate) fn save_member_list(&mut self) {
        (self.members, self.membership_version) = self.cluster().control.roster();
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        &self.running.as_ref().unwrap().1
    }

    pub(crate) fn membership(&self) -> &Membership {
        self.cluster().membership.as_ref().unwrap()
    }

    /// Waits until this machine is notified of its removal from the cluster.
    pub(crate) async fn wait_for_removal(&self) -> RemovalNotice {
        let removed = self.cluster().control.watch_removal();
        eventually("its removal", || removed.get().is_some()).await;
        removed.cloned().unwrap()
    }

    /// Creates a join token for one more machine.
    pub(crate) async fn invite(&self, kind: MemberKind) -> String {
        let invitation = self
            .membership()
            .invite(kind, Duration::from_mins(10))
            .await;
        invitation.unwrap().token
    }

    /// Waits until the member list is initialized.
    pub(crate) async fn wait_for_member_list(&self) {
        eventually("the list of members", || {
            !self.membership().records().is_empty()
        })
        .await;
    }

    /// Waits until this machine reports exactly `ids` as the voters of both Raft groups.
    pub(crate) async fn wait_for_voters(&self, ids: &[NodeId]) {
        eventually("the voters of both groups", || {
            let cluster = self.cluster();
            [cluster.control.status(), cluster.state.status()]
                .iter()
                .all(|status| {
                    let voters = status.members.iter();
                    let voters = voters.filter(|member| member.role == MemberRole::Voter);
                    let voters: Vec<_> = voters.map(|member| member.id).collect();
                    status.health == Health::Ok && status.leader.is_some() && voters == ids
                })
        })
        .await;
    }
}

/// Builds a cluster of two nodes and a witness by init and join, as an operator would.
pub(crate) async fn pair_with_witness() -> [Machine; 3] {
    let mut a = init_cluster("west", "a");
    a.start().await;
    a.wait_for_member_list().await;
    pad_log(&a).await;
    let mut b = join(&a.invite(MemberKind::Node).await, "b").await.unwrap();
    b.start().await;
    a.wait_for_voters(&[A, B]).await;
    // The second node can also issue join tokens and certificates.
    let mut w = join(&b.invite(MemberKind::Witness).await, "w")
        .await
        .unwrap();
    w.start().await;
    for machine in [&a, &b, &w] {
        machine.wait_for_voters(&[A, B, W]).await;
    }
    [a, b, w]
}

/// Makes `wanted` the control group's leader, by stopping the other node until it is elected.
pub(crate) async fn make_leader([a, b, w]: &mut [Machine; 3], wanted: NodeId) {
    let leader = |machine: &Machine| machine.cluster().control.status().leader;
    let rival = if wanted == A { &mut *b } else { &mut *a };
    rival.stop().await;
    eventually("its election", || leader(w) == Some(wanted)).await;
    rival.start().await;
    for machine in [a, b, w] {
        machine.wait_for_voters(&[A, B, W]).await;
        assert_eq!(leader(machine), Some(wanted));
    }
}

/// Appends more log entries than one message carries, so that a joining member receives the member lists in several
/// steps.
async fn pad_log(machine: &Machine) {
    for _ in 0..30 {
        let name = "nobody's".into();
        let command = ControlCommand::DropCandidate { name };
        machine.cluster().control.propose(command).await.unwrap();
    }
}

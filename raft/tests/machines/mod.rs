//! Test machines on loopback, each with its own directory, that bootstrap a cluster or join with a token.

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

use identity::{CertificateAuthority, DnsLabel, MemberKey, Subject, Token};
use raft::{
    Cluster, ClusterStartupConfig, Health, IssuerConfig, JoinApplicant, JoinError, JoinResult,
    ListenSockets, Member, MemberKind, MemberRole, MembershipAdminHandle, RaftTiming,
    RemovalNotice, ReplicationLimits, TimerSettings, TlsFiles,
};
use raft_state::ControlCommand;
use runtime::files;
use runtime::{Clock, Subsystem};
use types::{MembershipVersion, Name, NodeId};

use crate::support::eventually;
pub(crate) use crate::support::{A, B, W};

/// Time limit for a member to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);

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
    has_ca_key: bool,
    pub(crate) limits: ReplicationLimits,
    running_member: Option<(Subsystem, Cluster)>,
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
        cluster: DnsLabel::new(cluster).unwrap(),
        member: DnsLabel::new(name).unwrap(),
    };
    let authority = CertificateAuthority::generate(subject.cluster.clone(), now).unwrap();
    let key = MemberKey::generate().unwrap();
    let request = key.certificate_request(&subject).unwrap();
    let certificate = authority
        .issue_with_lifetime(
            (&subject.member, MemberKind::Node),
            &request,
            now,
            CertificateAuthority::MEMBER_CERT_LIFETIME_SECS,
        )
        .unwrap();
    let listener = crate::support::bind_loopback_listener();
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
        has_ca_key: true,
        limits: ReplicationLimits::default(),
        running_member: None,
    };
    machine.write_file("ca.pem", &authority.certificate().to_pem());
    machine.write_file("ca-key.pem", &authority.key_pem());
    machine.write_file("heartbeat.key", HEARTBEAT_KEY);
    machine.write_file("member.pem", &(certificate.to_pem() + &key.to_pem()));
    machine
}

/// Joins a new machine with `token`, like `tandem cluster join`.
pub(crate) async fn join_new_machine(token: &str, name: &str) -> Result<Machine, JoinError> {
    let listener = crate::support::bind_loopback_listener();
    let address = listener.local_addr().unwrap();
    let joined = send_join_request(&Token::parse(token).unwrap(), name, address).await?;
    assert_eq!(joined.timers, CLUSTER_TIMING);
    let machine = Machine {
        id: joined.id,
        cluster_id: joined.cluster_id,
        directory: tempfile::tempdir().unwrap(),
        members: joined.members,
        membership_version: joined.membership_version,
        address,
        listener: Some(listener),
        has_ca_key: joined.ca_key_pem.is_some(),
        limits: ReplicationLimits::default(),
        running_member: None,
    };
    machine.write_file("ca.pem", &joined.ca_certificate_pem);
    machine.write_file("member.pem", &joined.certificate_and_key_pem);
    if let Some(key) = &joined.ca_key_pem {
        machine.write_file("ca-key.pem", key);
    }
    if let Some(key) = &joined.heartbeat_key {
        machine.write_file("heartbeat.key", key);
    }
    Ok(machine)
}

/// The Raft timing in the first machine's `node.toml`, which joining members receive.
const CLUSTER_TIMING: TimerSettings = TimerSettings {
    max_member_rtt_ms: 7,
    election_timeout_ms: 0,
};

/// Accepts every joining member except one named `nobody`, as if only that name were not configured.
fn refuse_applicant_named_nobody(applicant: &JoinApplicant<'_>) -> Result<(), String> {
    match applicant.name {
        "nobody" => Err("there is no node nobody".to_owned()),
        _ => Ok(()),
    }
}

/// Sends a join request with `token` for a member called `name`, without creating a `Machine`.
pub(crate) async fn send_join_request(
    token: &Token,
    name: &str,
    address: SocketAddr,
) -> Result<JoinResult, JoinError> {
    let key = MemberKey::generate().unwrap();
    raft::join(token, &DnsLabel::new(name).unwrap(), &[address], &key).await
}

impl Machine {
    fn write_file(&self, file: &str, text: &str) {
        files::replace(&self.file_path(file), text, files::ReadAccess::Owner).unwrap();
    }

    pub(crate) fn file_path(&self, file: &str) -> PathBuf {
        self.directory.path().join(file)
    }

    pub(crate) async fn start(&mut self) {
        let listener = match self.listener.take() {
            Some(listener) => listener,
            None => TcpListener::bind(self.address).unwrap(),
        };
        let plan = ClusterStartupConfig {
            cluster_id: self.cluster_id.clone(),
            local_id: self.id,
            members: self.members.clone(),
            membership_version: self.membership_version,
            listen: ListenSockets::Bound(vec![listener]),
            data_dir: self.file_path("data"),
            store: raft::StoreKind::default(),
            tls: Some(TlsFiles {
                ca: self.file_path("ca.pem"),
                cert: self.file_path("member.pem"),
                key: self.file_path("member.pem"),
                issuer_config: self.has_ca_key.then(|| IssuerConfig {
                    ca_key_file: self.file_path("ca-key.pem"),
                    router: Name::from("router"),
                    heartbeat_key_file: Some(self.file_path("heartbeat.key")),
                    raft_timers: CLUSTER_TIMING,
                    check_joining_member: refuse_applicant_named_nobody,
                }),
            }),
            timing: RaftTiming {
                propose_timeout: Duration::from_secs(3),
                ..RaftTiming::default()
            },
            limits: self.limits,
        };
        let _done_before = tracing_subscriber::fmt()
            .with_env_filter(tracing_subscriber::EnvFilter::from_default_env())
            .with_test_writer()
            .try_init();
        let mut subsystem = Subsystem::default();
        let cluster = raft::start_raft_groups(plan, Clock::start(), &mut subsystem).await;
        self.running_member = Some((subsystem, cluster.unwrap()));
    }

    pub(crate) async fn stop(&mut self) {
        let (subsystem, cluster) = self.running_member.take().unwrap();
        drop(cluster);
        subsystem.stop(STOP_TIMEOUT).await;
    }

    /// Saves the current member list for the next start, as a node does in its `node.toml`.
    pub(crate) fn save_member_list(&mut self) {
        (self.members, self.membership_version) = self.cluster().control.member_list();
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        &self.running_member.as_ref().unwrap().1
    }

    pub(crate) fn membership(&self) -> &MembershipAdminHandle {
        self.cluster().membership.as_ref().unwrap()
    }

    /// Waits until this machine is notified of its removal from the cluster.
    pub(crate) async fn wait_for_removal(&self) -> RemovalNotice {
        let removed = self.cluster().control.watch_own_removal();
        eventually("its removal", || removed.get().is_some()).await;
        removed.cloned().unwrap()
    }

    /// Creates a join token for one more machine.
    pub(crate) async fn create_join_token(&self, kind: MemberKind) -> String {
        let invitation = self
            .membership()
            .create_join_token(kind, Duration::from_mins(10))
            .await;
        invitation.unwrap().token
    }

    /// Waits until the member list is initialized.
    pub(crate) async fn wait_for_member_list(&self) {
        eventually("the list of members", || {
            !self.membership().member_records().is_empty()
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
    append_filler_log_entries(&a).await;
    let mut b = join_new_machine(&a.create_join_token(MemberKind::Node).await, "b")
        .await
        .unwrap();
    b.start().await;
    a.wait_for_voters(&[A, B]).await;
    // The second node can also issue join tokens and certificates.
    let mut w = join_new_machine(&b.create_join_token(MemberKind::Witness).await, "w")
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
async fn append_filler_log_entries(machine: &Machine) {
    for _ in 0..30 {
        let name = "nobody's".into();
        let command = ControlCommand::DropCandidate { name };
        machine.cluster().control.propose(command).await.unwrap();
    }
}

//! A benchmark member process: the production data plane and Raft groups, the bridges between them, and a
//! generator instead of NICs.

use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use forwarding::Event;
use parking_lot::Mutex;
use raft::{
    Cluster, ClusterStartupConfig, Health, ListenSockets, Member, MemberKind, MemberRole,
    RaftTiming, ReplicationLimits,
};
use runtime::mailbox::{Mailbox, mailbox};
use runtime::{Clock, Subsystem};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use types::{Epoch, EpochGate, Name, NodeId};

use super::bridge::{self, SharedLagHistogram};
use super::generator::{LoadGenerator, SyntheticDevices};
use super::protocol::{MemberReport, MemberRequest};
use super::site;
use crate::credentials;

const CLUSTER_NAME: &str = "bench";
/// The TCP port on which the benchmark members listen for Raft connections.
const RAFT_PORT: u16 = 7400;
/// Capacity, in batches, of the event queue from the data plane, as in a production node.
const EVENT_QUEUE_CAPACITY: usize = 256;
/// Interval at which the servers' neighbour entries are refreshed. Short enough that packets sent in between fit in the
/// queue for unresolved neighbours.
const NEIGHBOR_REFRESH_INTERVAL: Duration = Duration::from_millis(10);
/// Time limit for the member's tasks to shut down.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// Options of a benchmark member process.
#[derive(Clone, Debug, Args)]
pub struct MemberArgs {
    /// 1: active node, 2: standby, 3: witness.
    #[arg(long)]
    pub number: u8,
    /// Directory of the durable store.
    #[arg(long)]
    pub directory: PathBuf,
    /// Directory with the certificates of all members.
    #[arg(long)]
    pub identity: PathBuf,
    /// Session processors.
    #[arg(long, default_value_t = 1)]
    pub workers: usize,
}

/// The IP address of member `number`.
pub(super) const fn member_address(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(198, 19, 0, number)
}

/// Runs a member until its standard input ends.
pub fn run(args: &MemberArgs) -> ExitCode {
    match serve(args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn serve(args: &MemberArgs) -> anyhow::Result<()> {
    // Use the same runtime types as production nodes and witnesses.
    let mut builder = match member_kind(args.number) {
        MemberKind::Node => tokio::runtime::Builder::new_multi_thread(),
        MemberKind::Witness => tokio::runtime::Builder::new_current_thread(),
    };
    let runtime = builder
        .worker_threads(2)
        .thread_name("tandem")
        .enable_all()
        .build()?;
    let served = runtime.block_on(async {
        let mut subsystem = Subsystem::default();
        let member = RunningMember::start(args, &mut subsystem).await?;
        member.serve_requests().await?;
        subsystem.stop(SHUTDOWN_TIMEOUT).await;
        anyhow::Ok(())
    });
    runtime.shutdown_background();
    served
}

/// A running benchmark member: its Raft groups and, on a node, its data plane.
struct RunningMember {
    cluster: Cluster,
    node: Option<DataPlaneWithLoad>,
}

/// The parts of a member that only nodes have: data plane, load generator and lag histogram.
struct DataPlaneWithLoad {
    data_plane: forwarding::Handle,
    load_generator: Arc<LoadGenerator>,
    lag_histogram: SharedLagHistogram,
}

impl RunningMember {
    async fn start(args: &MemberArgs, subsystem: &mut Subsystem) -> anyhow::Result<Self> {
        let clock = Clock::start();
        let cluster = raft::start_raft_groups(cluster_plan(args), clock, subsystem)
            .await
            .context("cannot start the Raft groups")?;
        let node = match member_kind(args.number) {
            MemberKind::Node => Some(DataPlaneWithLoad::start(args, &cluster, clock, subsystem)?),
            MemberKind::Witness => None,
        };
        Ok(Self { cluster, node })
    }

    async fn serve_requests(&self) -> anyhow::Result<()> {
        let mut lines = BufReader::new(tokio::io::stdin()).lines();
        while let Some(line) = lines.next_line().await? {
            match serde_json::from_str(&line)? {
                MemberRequest::Status => {}
                MemberRequest::Load(offer) => {
                    let node = self.node.as_ref().context("a witness has no load")?;
                    node.load_generator
                        .start(offer.new_rate, offer.count, offer.known_rate)?;
                }
            }
            let mut output = std::io::stdout().lock();
            writeln!(output, "{}", serde_json::to_string(&self.status())?)?;
            output.flush()?;
        }
        Ok(())
    }

    fn status(&self) -> MemberReport {
        let group = self.cluster.state.status();
        let raft_status = MemberReport {
            healthy: group.health == Health::Ok,
            leader: group.leader.map(|leader| leader.0),
            voters: group
                .members
                .iter()
                .filter(|member| member.role == MemberRole::Voter)
                .count(),
            agreed: self.cluster.state.state().session_count() as u64,
            pending: self.cluster.state.queued_change_count() as u64,
            refused: self.cluster.state.refused_change_count(),
            ..MemberReport::default()
        };
        let Some(node) = &self.node else {
            return raft_status;
        };
        let counts = node.data_plane.status().counters();
        MemberReport {
            sessions: counts.sessions,
            digest: counts.session_table_digest,
            opened: counts.sessions_opened,
            dropped: counts.dropped,
            reasons: node
                .data_plane
                .status()
                .drops()
                .into_iter()
                .filter(|drop| drop.count > 0)
                .map(|drop| (format!("{:?}", drop.reason), drop.count))
                .collect(),
            offered: node.load_generator.session_opening_packet_count(),
            took_ms: node.load_generator.latest_run_duration().as_secs_f64() * 1e3,
            lateness_ms: node.load_generator.max_frame_lateness().as_secs_f64() * 1e3,
            sent: node.load_generator.frames_sent(),
            lag: node.lag_histogram.lock().summary(),
            ..raft_status
        }
    }
}

impl DataPlaneWithLoad {
    fn start(
        args: &MemberArgs,
        cluster: &Cluster,
        clock: Clock,
        subsystem: &mut Subsystem,
    ) -> anyhow::Result<Self> {
        let id = NodeId(args.number);
        let load_generator = Arc::new(LoadGenerator::new(clock)?);
        let gate = EpochGate::new_closed();
        let (events, event_receiver): (_, Mailbox<Event>) = mailbox(EVENT_QUEUE_CAPACITY);
        let seed = u64::from(id.0) << 32 | u64::from(cluster.state.incarnation().0);
        let data_plane = forwarding::start_on_devices(
            Box::new(SyntheticDevices(Arc::clone(&load_generator))),
            site::data_plane_plan(id, seed, args.workers),
            gate.clone().into(),
            clock,
            events,
            subsystem,
        )?;
        subsystem.spawn(
            "servers",
            refresh_server_neighbors(data_plane.clone(), clock),
        );
        if id == NodeId(1) {
            site::grant_all_port_blocks(&data_plane);
            gate.open(Epoch::NONE.next_claimable_by(id));
        }
        let lag_histogram = Arc::new(Mutex::default());
        let replicate =
            bridge::publish_data_plane_changes(event_receiver, cluster.state.clone(), clock);
        subsystem.spawn("replicate", replicate);
        bridge::spawn_session_install_tasks(
            cluster.state.subscribe_changes(),
            &data_plane,
            &lag_histogram,
            clock,
            subsystem,
        );
        Ok(Self {
            data_plane,
            load_generator,
            lag_histogram,
        })
    }
}

/// Periodically installs neighbour entries for the simulated servers, which cannot reply to ARP requests. Returns when
/// the data plane stops.
async fn refresh_server_neighbors(data_plane: forwarding::Handle, clock: Clock) {
    while data_plane
        .replication()
        .install_neighbors(site::server_neighbors())
        .await
        .is_ok()
    {
        clock
            .wait_until(Some(clock.now() + NEIGHBOR_REFRESH_INTERVAL))
            .await;
    }
}

fn cluster_plan(args: &MemberArgs) -> ClusterStartupConfig {
    let reached_at = |number| SocketAddr::new(member_address(number).into(), RAFT_PORT);
    ClusterStartupConfig {
        cluster_id: CLUSTER_NAME.to_owned(),
        local_id: NodeId(args.number),
        members: (1..=3)
            .map(|number| Member {
                id: NodeId(number),
                name: Name::from(member_name(number)),
                kind: member_kind(number),
                addresses: vec![reached_at(number)],
            })
            .collect(),
        membership_version: types::MembershipVersion::default(),
        listen: ListenSockets::Addresses(vec![reached_at(args.number)]),
        data_dir: args.directory.clone(),
        store: raft::StoreKind::default(),
        tls: Some(credentials::tls_files(
            &member_name(args.number),
            &args.identity,
        )),
        timing: RaftTiming::default(),
        limits: ReplicationLimits::default(),
    }
}

/// Writes the certificates of all members into `directory`.
pub(super) fn issue_certificates(directory: &Path, clock: Clock) -> anyhow::Result<()> {
    let names = [1, 2, 3].map(|number| (member_name(number), member_kind(number)));
    let names = names.iter().map(|(name, kind)| (name.as_str(), *kind));
    credentials::issue_certificates(CLUSTER_NAME, names, directory, clock)
}

fn member_name(number: u8) -> String {
    format!("member-{number}")
}

const fn member_kind(number: u8) -> MemberKind {
    match number {
        1 | 2 => MemberKind::Node,
        _ => MemberKind::Witness,
    }
}

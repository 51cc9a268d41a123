//! Starts a node's actors and connects their channels. `ARCHITECTURE.md` has the diagram.

mod control_tasks;
mod dhcp;
mod local;
mod peer;
mod publishers;
mod routing;

use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use config::bootstrap::Bootstrap;
use ops::NodeSlot;
use raft::Cluster;
use runtime::mailbox::mailbox;
use runtime::{Clock, Subsystem};
use types::GroupGates;
use wire::PairKey;

use crate::address_sets::AddressSets;
use crate::api::{Api, peer_rpc, startup};
use crate::bootstrap::heartbeat_key::KeyReloader;
use crate::bootstrap::removed::RemovalWatch;
use crate::bootstrap::{MemberListWriter, heartbeat_key};
use crate::configuration::cache::ConfigCache;
use crate::configuration::running::RunningConfig;
use crate::configuration::{boot_sysctls, reconcile, running};
use crate::monitoring::{self, Monitor};
use crate::plan;
use crate::plan::forwarding::ProcessParams;
use crate::plan::redundancy::GroupAssignment;
use crate::process::site::NodeIdentity;
use crate::quorum;
use crate::records::{RecordChannels, Records};
use crate::replication::divergence::DivergenceMonitor;
use crate::replication::{latency, publish};
use crate::roles::{Roles, seen_epoch};
use crate::shutdown::{self, ShutdownSteps};
use crate::telemetry;

/// Runs a node until it receives a stop signal or one of its tasks exits.
pub(crate) async fn run(bootstrap: &Bootstrap, file: &Path) -> anyhow::Result<()> {
    if bootstrap.is_witness() {
        bail!("this member is the witness, not a node: start it with 'tandem witness'");
    }
    // Load the key first, so that a failure occurs before other members rely on this node's vote.
    let heartbeat_key = PairKey::from(heartbeat_key::load(bootstrap)?);
    let clock = Clock::start();
    let mut subsystem = Subsystem::default();
    let cluster = raft::start(plan::cluster::compile(bootstrap), clock, &mut subsystem)
        .await
        .context("cannot start Raft on this node")?;
    forwarding::save_device_settings_in(&bootstrap.data_directory);
    let site = NodeIdentity::of(bootstrap, cluster.control.members());
    let seeds = MemberListWriter::new(file, bootstrap.local, &cluster.control);
    subsystem.spawn_actor("node.toml", clock, seeds);
    tracing::info!(cluster = %bootstrap.cluster, node = site.node, "waiting for a configuration");
    let startup_message = startup::startup_message_fn(site.clone(), cluster.control.clone());
    let operators = NodeSlot::empty(startup_message);
    ops::serve(&bootstrap.api_socket, operators.clone(), &mut subsystem)
        .await
        .context("cannot serve the API socket")?;
    let first = bootstrap.configuration.as_deref();
    let mut removal = RemovalWatch::new(bootstrap, &cluster.control);
    // Cancel safe: the initial configuration can be proposed again.
    let running = tokio::select! {
        running = running::obtain(&cluster.control, first, &site, clock) => running?,
        removed = removal.wait_for_removal() => return Err(removed.into()),
        end = subsystem.first_end() => return shutdown::task_exit_error(end),
    };
    for problem in bootstrap.check_against(&running.valid) {
        tracing::warn!(%problem, "node.toml and configuration");
    }
    tracing::info!(revision = %running.revision, "configuration");
    crate::local_services::prepare(&running.valid, &site).await;
    let committed = (cluster, running);
    let (records, ends) = Records::new();
    let parts = start(
        bootstrap,
        site,
        clock,
        committed,
        &heartbeat_key,
        records,
        &mut subsystem,
    )?;
    if let Some(reloader) = KeyReloader::new(bootstrap, &parts.view.cluster, heartbeat_key) {
        subsystem.spawn_actor("heartbeat key", clock, reloader);
    }
    let (site, running) = (parts.view.site.clone(), parts.view.running.clone());
    let sysctls = boot_sysctls::writer(boot_sysctls::path(file), site, running);
    subsystem.spawn_actor("node.sysctl", parts.view.clock, sysctls);
    let directory = bootstrap.data_directory.clone();
    start_management(&parts, ends, &operators, directory, &mut subsystem)?;
    let (divergence, departure) = (divergence_monitor(&parts), shutdown_steps(&parts));
    operators.fill(parts);
    // Tasks stop when their command channels close, so no clone of the API backend may remain here.
    drop(operators);
    tracing::info!(socket = %bootstrap.api_socket.display(), "node runs");
    shutdown::run_until_stopped(subsystem, removal, Some(divergence), Some(departure)).await
}

/// Starts monitoring, telemetry, the firewall log, session record export and the HTTPS API.
fn start_management(
    api: &Api,
    ends: RecordChannels,
    operators: &NodeSlot,
    directory: PathBuf,
    subsystem: &mut Subsystem,
) -> anyhow::Result<()> {
    let monitor = Monitor {
        view: api.view.clone(),
        records: api.records.clone(),
        peer: api.peer.clone(),
    };
    peer_rpc::start(api, operators, subsystem);
    monitoring::start(&monitor, ends, directory.clone(), subsystem)?;
    telemetry::start(&api.telemetry, subsystem);
    let rule_log = crate::rule_log::RuleLogWriter {
        clock: api.view.clock,
        data_plane: api.view.data_plane.clone(),
        running: api.view.running.clone(),
        write_at: None,
    };
    subsystem.spawn_actor("firewall log", api.view.clock, rule_log);
    crate::session_records::start(&api.view, subsystem)
        .context("cannot start the export of session records")?;
    let started = api.view.web.start(
        api.clone(),
        operators.clone(),
        (api.view.clock, directory),
        subsystem,
    );
    started.context("cannot start the HTTPS API")
}

/// The started subsystems and the handles that all tasks share.
struct SharedHandles {
    data_directory: PathBuf,
    frr_directory: PathBuf,
    dnsmasq_program: PathBuf,
    unchecked_devices: Vec<String>,
    process: ProcessParams,
    site: NodeIdentity,
    clock: Clock,
    cluster: Cluster,
    data_plane: forwarding::Handle,
    roles: Roles,
    grouping: GroupAssignment,
    config_cache: ConfigCache,
    hooks: Vec<config::bootstrap::Hook>,
    pair_key: PairKey,
    records: Records,
    address_sets: AddressSets,
}

fn start(
    bootstrap: &Bootstrap,
    site: NodeIdentity,
    clock: Clock,
    (cluster, mut running): (Cluster, RunningConfig),
    heartbeat_key: &PairKey,
    records: Records,
    subsystem: &mut Subsystem,
) -> anyhow::Result<Api> {
    let (packets, packet_events) = mailbox(publish::EVENT_QUEUE_CAPACITY);
    let process = process(bootstrap, &cluster);
    let address_sets = AddressSets::load(&bootstrap.data_directory, &running.valid);
    running.fetched = address_sets.fetched();
    let (router, node) = site.locate(&running.valid)?;
    let gates = GroupGates::closed(router.redundancy_groups.len());
    let grouping = GroupAssignment::of(router, node);
    let policy = (running.valid.authority(), &*running.fetched);
    let planned = plan::forwarding::compile((process, &grouping), policy, router, node);
    let data_plane = local::start_data_plane(planned, &gates, clock, packets, subsystem)?;
    reconcile::assign_preassigned_blocks(&data_plane, &site.nodes(), &site, &running);
    local::warn_about_cores(node, process.cores);
    let state = cluster.control.state();
    let peer_and_key = (site.peer().map(|peer| peer.id), heartbeat_key);
    let found = data_plane.interfaces().devices();
    let names = router.redundancy_groups.iter().map(|group| &group.name);
    let planned = plan::redundancy::groups(router).filter_map(|group @ (_, configured)| {
        let seen = seen_epoch(&state, &configured.name, &names);
        plan::redundancy::compile(bootstrap, (router, node), group, &found, seen, peer_and_key)
    });
    let alone = state.highest_epoch().next_for(process.node);
    let (roles, role_events) =
        local::start_redundancy(planned, alone, gates, &data_plane, clock, subsystem)?;
    if let Some(first) = roles.first() {
        let incarnation = cluster.state.incarnation().0;
        let fabric = plan::redundancy::fabric(bootstrap, &first.name, heartbeat_key, incarnation);
        if let Err(error) = data_plane.fabric().join(&fabric, subsystem) {
            tracing::warn!(%error, "cannot start the fabric; neither node can use the other's links");
        }
    }
    let parts = SharedHandles {
        data_directory: bootstrap.data_directory.clone(),
        frr_directory: bootstrap.frr_directory.clone(),
        dnsmasq_program: bootstrap.dnsmasq_program.clone(),
        unchecked_devices: bootstrap.unchecked_devices.clone(),
        process,
        site,
        clock,
        cluster,
        data_plane,
        roles,
        grouping,
        hooks: bootstrap.hooks.clone(),
        config_cache: ConfigCache::default(),
        pair_key: heartbeat_key.clone(),
        records,
        address_sets,
    };
    let (traces, followed) = mailbox(latency::MAX_TRACES);
    let timelines = publishers::start(&parts, (packet_events, traces), role_events, subsystem);
    let without_quorum = quorum::policy(&bootstrap.without_quorum);
    let receivers = (timelines, followed);
    control_tasks::start(&parts, running, receivers, without_quorum, subsystem)
}

fn process(bootstrap: &Bootstrap, cluster: &Cluster) -> ProcessParams {
    ProcessParams {
        node: bootstrap.local,
        // The seed only has to differ between nodes and between restarts. Hash seeds also mix in system randomness.
        seed: u64::from(bootstrap.local.0) << 32 | u64::from(cluster.state.incarnation().0),
        cores: plan::forwarding::cores(),
        port: bootstrap.port,
        fast_path: bootstrap.fast_path,
    }
}

fn divergence_monitor(api: &Api) -> DivergenceMonitor {
    DivergenceMonitor {
        clock: api.view.clock,
        role: api.view.roles.first().cloned(),
        state: api.view.cluster.state.clone(),
        drift: api.view.drift.clone(),
    }
}

fn shutdown_steps(api: &Api) -> ShutdownSteps {
    ShutdownSteps {
        roles: api.view.roles.clone(),
        is_alone: api.view.site.peer().is_none(),
        routing: (api.view.routing.clone(), api.routing_requests.clone()),
    }
}

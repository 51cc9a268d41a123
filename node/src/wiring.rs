//! Starts a node's actors and connects their channels. `ARCHITECTURE.md` has the diagram.

mod control_tasks;
mod local;
mod publishers;

use std::path::Path;
use std::sync::Arc;

use admin::boot_sysctls;
use admin::bootstrap::heartbeat_key::KeyReloader;
use admin::bootstrap::removed::RemovalWatch;
use admin::bootstrap::{MemberListWriter, heartbeat_key};
use anyhow::{Context, bail};
use config::bootstrap::Bootstrap;
use config::valid::{Node, Router};
use context::identity::NodeIdentity;
use context::peer::PeerClient;
use context::peer::server::PeerHandlers;
use context::roles::{GroupRoles, recorded_epoch_for};
use context::running::RunningConfig;
use context::{NodeContext, Setup};
use features::address_sets::AddressSets;
use features::routing::StoredTunnelNetworks;
use features::sessions::divergence::DivergenceMonitor;
use ops::BackendSlot;
use plan::forwarding::DataPlaneProcessSettings;
use plan::incremental::IncrementalCompiler;
use plan::redundancy::GroupAssignment;
use raft::Cluster;
use runtime::mailbox::mailbox;
use runtime::{Clock, Mailbox, Subsystem, watch};
use types::GroupEpochGates;
use wire::SharedHmacKey;

use crate::api::{Api, peer_calls, startup};
use crate::configuration::cache::ConfigCache;
use crate::configuration::{reconcile, running};
use crate::monitoring::{self, MonitoringContext};
use crate::process::link_events::LinkWatcher;
use crate::records::{MonitoringStoreChannels, MonitoringStores};
use crate::shutdown::{self, ShutdownSteps};
use crate::telemetry;

/// Runs a node until it receives a stop signal or one of its tasks exits.
pub(crate) async fn run(bootstrap: &Bootstrap, file: &Path) -> anyhow::Result<()> {
    if bootstrap.is_witness() {
        bail!("this member is the witness, not a node: start it with 'tandem witness'");
    }
    let sysctl_file = boot_sysctls::sysctl_file_path(file);
    boot_sysctls::close_at_startup(&sysctl_file, None);
    // Load the key first, so that a failure occurs before other members rely on this node's vote.
    let heartbeat_key = SharedHmacKey::from(heartbeat_key::load(bootstrap)?);
    let clock = Clock::start();
    let mut subsystem = Subsystem::default();
    let cluster = raft::start_raft_groups(plan::cluster::compile(bootstrap), clock, &mut subsystem)
        .await
        .context("cannot start Raft on this node")?;
    forwarding::save_device_settings_in(&bootstrap.data_directory);
    let site = NodeIdentity::of(bootstrap, cluster.control.watch_members());
    let seeds = MemberListWriter::new(file, bootstrap.local_id, &cluster.control);
    subsystem.spawn_actor("node.toml", clock, seeds);
    tracing::info!(cluster = %bootstrap.cluster_name, node = site.node, "waiting for a configuration");
    let startup_message = startup::startup_status_provider(site.clone(), cluster.control.clone());
    let operators = BackendSlot::empty(startup_message);
    ops::serve(&bootstrap.api_socket, operators.clone(), &mut subsystem)
        .await
        .context("cannot serve the API socket")?;
    let first = bootstrap.initial_config_file.as_deref();
    let mut removal = RemovalWatch::new(bootstrap, &cluster.control);
    // Cancel safe: the initial configuration can be proposed again.
    let running = tokio::select! {
        running = running::obtain_startup_config(&cluster.control, first, &site, &sysctl_file, clock) => running?,
        removed = removal.wait_for_removal() => return Err(removed.into()),
        end = subsystem.next_task_exit() => return shutdown::task_exit_error(end),
    };
    for problem in bootstrap.mismatches_with_config(running.valid.committed()) {
        tracing::warn!(%problem, "node.toml and configuration");
    }
    tracing::info!(revision = %running.revision, "configuration");
    features::local_services::recreate_links_to_linux(running.valid.committed(), &site).await;
    let (records, ends) = MonitoringStores::new();
    let (parts, peer_handlers) = start_subsystems(
        (bootstrap, file),
        site,
        clock,
        (cluster, running),
        &heartbeat_key,
        records,
        &mut subsystem,
    )?;
    if let Some(reloader) = KeyReloader::new(bootstrap, &parts.view.cluster, heartbeat_key) {
        subsystem.spawn_actor("heartbeat key", clock, reloader);
    }
    let site = parts.view.identity.clone();
    let running = parts.view.running_config.clone();
    let sysctls = boot_sysctls::PortCloser::new(sysctl_file, site, running);
    subsystem.spawn_actor("node.sysctl", parts.view.clock, sysctls);
    start_peer_server(&parts, peer_handlers, &operators, &mut subsystem)?;
    start_monitoring_and_web_api(&parts, ends, &operators, bootstrap, &mut subsystem)?;
    let (divergence, departure) = (divergence_monitor(&parts), shutdown_steps(&parts));
    operators.install(parts);
    // Tasks stop when their command channels close, so no clone of the API backend may remain here.
    drop(operators);
    tracing::info!(socket = %bootstrap.api_socket.display(), "node runs");
    shutdown::run_until_stopped(subsystem, removal, Some(divergence), Some(departure)).await
}

fn start_peer_server(
    api: &Api,
    mut peer_handlers: PeerHandlers,
    operators: &BackendSlot,
    subsystem: &mut Subsystem,
) -> anyhow::Result<()> {
    let mut setup = Setup {
        node: &api.view,
        subsystem,
        replicator: &api.view.peer_replicator,
        peer_handlers: &mut peer_handlers,
    };
    peer_calls::register(&mut setup, api, operators);
    let driver = features::rollout::Driver::new(api.view.features.rollout.clone(), api.clone());
    setup.spawn("rollout", driver);
    peer_handlers.start(&api.view.cluster, api.view.clock, subsystem)
}

fn start_monitoring_and_web_api(
    api: &Api,
    ends: MonitoringStoreChannels,
    operators: &BackendSlot,
    bootstrap: &Bootstrap,
    subsystem: &mut Subsystem,
) -> anyhow::Result<()> {
    let directory = bootstrap.data_directory.clone();
    let monitor = MonitoringContext {
        view: api.view.clone(),
        stores: api.monitoring_stores.clone(),
    };

    monitoring::start(&monitor, ends, directory.clone(), subsystem)?;
    telemetry::start_exporter(&api.telemetry, subsystem);
    let rule_log = crate::rule_log::RuleLogWriter {
        clock: api.view.clock,
        data_plane: api.view.data_plane.clone(),
        running: api.view.running_config.clone(),
        write_at: None,
    };
    subsystem.spawn_actor("firewall log", api.view.clock, rule_log);
    let snmp = crate::snmp::SnmpAgent::new(api.view.clone(), bootstrap);
    subsystem.spawn_actor("snmp", api.view.clock, snmp);
    let (web, clock) = (&api.view.web, api.view.clock);
    let started = web.start(
        api.clone(),
        operators.clone(),
        // This path names the running program, also after an upgrade has replaced its file.
        (clock, directory, "/proc/self/exe".into()),
        subsystem,
    );
    started.context("cannot start the HTTPS API")
}

/// The handles that the node's own tasks share.
struct SharedHandles {
    node: NodeContext,
    data_plane_process_params: DataPlaneProcessSettings,
    group_assignment: GroupAssignment,
    config_cache: ConfigCache,
    pair_key: SharedHmacKey,
    records: MonitoringStores,
}

fn start_subsystems(
    (bootstrap, file): (&Bootstrap, &Path),
    identity: NodeIdentity,
    clock: Clock,
    (cluster, mut running): (Cluster, RunningConfig),
    heartbeat_key: &SharedHmacKey,
    records: MonitoringStores,
    subsystem: &mut Subsystem,
) -> anyhow::Result<(Api, PeerHandlers)> {
    let (packets, packet_events) = mailbox(features::sessions::EVENT_QUEUE_CAPACITY);
    let process = data_plane_process_params(bootstrap, &cluster);
    let address_sets = load_address_sets(bootstrap, &identity, &mut running, clock);
    let (router, node) = identity.find_router_and_node(&running.valid)?;
    let gates = GroupEpochGates::new_closed(router.redundancy_groups.len());
    let group_assignment = GroupAssignment::of(router, node);
    let planned =
        IncrementalCompiler::new(process, &group_assignment, &identity.router, &identity.node)
            .compile(&running.valid, &running.fetched_addresses)?;
    let data_plane = local::start_data_plane(planned, &gates, clock, packets, subsystem)?;
    let tunnel_networks = restore_tunnel_networks(bootstrap, &data_plane, clock);
    let members = identity.node_ids();
    reconcile::apply_preassigned_nat_port_blocks(&data_plane, &members, &identity, &running);
    local::warn_if_no_spare_core(node, process.cores);
    let site = identity.clone();
    let peer = PeerClient { site, cluster };
    let (roles, role_events) = start_roles(
        bootstrap,
        &peer,
        (router, node),
        (&data_plane, gates),
        heartbeat_key,
        clock,
        subsystem,
    )?;
    let running = watch::Sender::new(running);
    let node = NodeContext {
        bootstrap: Arc::new(bootstrap.clone()),
        cluster: peer.cluster.clone(),
        peer,
        identity,
        clock,
        data_plane,
        roles,
        running_config: running.subscribe(),
    };
    start_ha_links(&node, heartbeat_key, subsystem);
    let parts = SharedHandles {
        node,
        data_plane_process_params: process,
        group_assignment,
        config_cache: ConfigCache::default(),
        pair_key: heartbeat_key.clone(),
        records,
    };
    let (first_forward_times, timelines) = publishers::start(&parts, role_events, subsystem);
    let links = LinkWatcher::start(clock, subsystem).context("cannot follow link events")?;
    let inputs = features::Inputs {
        data_plane_events: packet_events,
        down_tunnels: runtime::watch::Sender::default(),
        first_forward_times,
        address_sets,
        tunnel_networks,
        links,
        exporter: telemetry::subscriber::EXPORTER.clone(),
        alarms: parts.records.observed_alarms.subscribe(),
        bootstrap_file: file.to_owned(),
    };
    control_tasks::start(&parts, running, inputs, timelines, subsystem)
}

/// Gives the stored networks of tunnels to `data_plane`, which must not forward yet.
fn restore_tunnel_networks(
    bootstrap: &Bootstrap,
    data_plane: &forwarding::Handle,
    clock: Clock,
) -> StoredTunnelNetworks {
    let stored = StoredTunnelNetworks::load(&bootstrap.data_directory, clock);
    data_plane.routes().publish(stored.initial_routing());
    stored
}

fn start_roles(
    bootstrap: &Bootstrap,
    PeerClient { site, cluster }: &PeerClient,
    (router, node): (&Router, &Node),
    (data_plane, gates): (&forwarding::Handle, GroupEpochGates),
    heartbeat_key: &SharedHmacKey,
    clock: Clock,
    subsystem: &mut Subsystem,
) -> anyhow::Result<(GroupRoles, Vec<Mailbox<vrrp::Event>>)> {
    let state = cluster.control.state();
    let peer_and_key = (site.peer().map(|peer| peer.id), heartbeat_key);
    let found = data_plane.interfaces().devices();
    let names = router.redundancy_groups.iter().map(|group| &group.name);
    let planned =
        plan::redundancy::groups_with_ids(router).filter_map(|group @ (_, configured)| {
            let seen = (
                recorded_epoch_for(&state, &configured.name, &names),
                state.cluster_version(),
            );
            plan::redundancy::compile(bootstrap, (router, node), group, &found, seen, peer_and_key)
        });
    let alone = state.highest_epoch().next_claimable_by(site.id);
    local::start_redundancy(planned, alone, gates, data_plane, clock, subsystem)
}

fn start_ha_links(node: &NodeContext, heartbeat_key: &SharedHmacKey, subsystem: &mut Subsystem) {
    let NodeContext {
        bootstrap,
        cluster,
        roles,
        data_plane,
        ..
    } = node;
    if let Some(first) = roles.first() {
        let incarnation = cluster.state.incarnation().0;
        let group = &first.name;
        let fabric =
            plan::redundancy::ha_link_forwarding_plan(bootstrap, group, heartbeat_key, incarnation);
        if let Err(error) = data_plane.fabric().start(&fabric, subsystem) {
            tracing::warn!(%error, "cannot start the fabric; neither node can use the other's links");
        }
        if bootstrap.ha_links.is_empty() {
            let links = crate::redundancy::first_peer::DefaultHaLinks {
                node: node.clone(),
                are_open: false,
            };
            subsystem.spawn_actor("default HA links", node.clock, links);
        }
    }
}

fn data_plane_process_params(bootstrap: &Bootstrap, cluster: &Cluster) -> DataPlaneProcessSettings {
    DataPlaneProcessSettings {
        node: bootstrap.local_id,
        // The seed only has to differ between nodes and between restarts. Hash seeds also mix in system randomness.
        random_seed: u64::from(bootstrap.local_id.0) << 32
            | u64::from(cluster.state.incarnation().0),
        cores: plan::forwarding::available_cores(),
        socket_kind: bootstrap.packet_socket_kind,
        fast_path: bootstrap.bpf_fast_path,
    }
}

fn divergence_monitor(api: &Api) -> DivergenceMonitor {
    DivergenceMonitor {
        clock: api.view.clock,
        role: api.view.roles.first().cloned(),
        state: api.view.cluster.state.clone(),
        session_drift: api.view.features.sessions.watch_drift(),
    }
}

fn shutdown_steps(api: &Api) -> ShutdownSteps {
    ShutdownSteps {
        roles: api.view.roles.clone(),
        is_single_node: api.view.identity.peer().is_none(),
        routing: api.view.features.routing.clone(),
    }
}

/// Loads the stored lists, and gives `running` the inputs that its rules have now.
fn load_address_sets(
    bootstrap: &Bootstrap,
    identity: &NodeIdentity,
    running: &mut RunningConfig,
    clock: Clock,
) -> AddressSets {
    let address_sets = AddressSets::load(
        &bootstrap.data_directory,
        running.valid.committed(),
        identity.router.as_str(),
    );
    running.fetched_addresses = plan::schedules::at_time(
        &address_sets.fetched_addresses(),
        &running.valid.authority().firewall,
        clock.unix_millis(),
    )
    .into();
    address_sets
}

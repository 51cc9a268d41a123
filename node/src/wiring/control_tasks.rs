//! Starts the tasks that apply committed state and assess the node, and assembles the API backend.

use std::sync::Arc;

use context::Setup;
use context::faults::ServiceHealthReport;
use context::inputs::WatchedInputs;
use context::peer::replicator::Replicator;
use context::peer::server::PeerHandlers;
use context::roles::switchover::GroupRole;
use context::running::RunningConfig;
use features::Features;
use ha::FailoverHistory;
use plan::incremental::IncrementalCompiler;
use runtime::mailbox::mailbox;
use runtime::{MailboxSender, Subsystem, watch};

use super::SharedHandles;
use crate::api::Api;
use crate::configuration::confirm::ConfirmationTimer;
use crate::configuration::devices;
use crate::configuration::reconcile::{Reconciler, ReconcilerState};
use crate::health::conditions::TrackedConditionStatus;
use crate::health::{HealthMonitor, HealthMonitorState, HealthSnapshot};
use crate::process::threads::{ThreadMonitor, ThreadStats};
use crate::quorum::{self, QuorumMonitor};
use crate::redundancy::drill::DrillRunner;
use crate::redundancy::link_checks::{LinkCheckCache, LinkCheckPlanner};
use crate::redundancy::path_carriers::PathCarrierWatcher;
use crate::redundancy::placement::PlacementTask;
use crate::redundancy::tracking::ConditionTracker;
use crate::redundancy::{drill, placement};
use crate::status::NodeView;
use crate::telemetry::TelemetryContext;

/// Starts the features and the tasks that consume the state of both Raft groups. Returns the API backend, and the
/// features' handlers of peer calls.
pub(super) fn start(
    parts: &SharedHandles,
    running_sender: watch::Sender<RunningConfig>,
    inputs: features::Inputs,
    timelines: Vec<watch::Receiver<FailoverHistory>>,
    subsystem: &mut Subsystem,
) -> anyhow::Result<(Api, PeerHandlers)> {
    let (node, links, exporter) = (&parts.node, inputs.links.clone(), inputs.exporter.clone());
    let running = &node.running_config;
    let startup_config = Arc::clone(node.valid_config().committed());
    let (verdict_sender, health) = watch::channel(HealthSnapshot::default());

    let replicator = Replicator::start(node.peer.clone(), node.clock, subsystem);
    let mut peer_handlers = PeerHandlers::default();
    let mut setup = Setup {
        node,
        subsystem,
        replicator: &replicator,
        peer_handlers: &mut peer_handlers,
    };
    let features = Arc::new(Features::start(&mut setup, inputs)?);
    let service_fault_report = watch::Sender::default();
    let tracked_conditions = start_link_and_condition_checks(
        parts,
        &links,
        &health,
        &features.routing.watch(),
        &service_fault_report,
        subsystem,
    );
    let place = |role| start_role_placement(parts, role, running, &health, subsystem);
    let role_placements = node.roles.iter().map(place).collect();
    let kernel_addresses = start_device_watcher(parts, running, links, subsystem);
    start_config_reconciler(parts, running_sender, &features, subsystem);
    let view = NodeView {
        node: node.clone(),
        features,
        quorum: start_quorum_monitor(parts, subsystem),
        actors: subsystem.actors(),
        config_cache: parts.config_cache.clone(),
        thread_stats: start_thread_monitor(parts, running.clone(), subsystem),
        startup_config,
        health,
        timelines,
        role_placements,
        tracked_conditions,
        monitoring: parts.records.reader(),
        peer_replicator: replicator,
        service_fault_report,
        web: ops::web::WebServerHandle::new(
            node.bootstrap.member_authentication.authority_key_file(),
        ),
        snmp_fault: watch::Sender::default(),
        exporter,
    };
    start_health_monitor(parts, &view, kernel_addresses, verdict_sender, subsystem);
    Ok((assemble_api(parts, view, subsystem), peer_handlers))
}

fn assemble_api(parts: &SharedHandles, view: NodeView, subsystem: &mut Subsystem) -> Api {
    Api {
        telemetry: TelemetryContext::new(view.clone()),
        view,
        monitoring_stores: parts.records.clone(),
        drill_requests: start_drill_runner(parts, subsystem),
        reachability: Arc::default(),
        role_change_lock: Arc::default(),
        local_and_remote_authenticators: Default::default(),
        packet_capture: crate::api::CurrentCapture::default(),
        shared_hmac_key: parts.pair_key.clone(),
    }
}

fn start_health_monitor(
    parts: &SharedHandles,
    view: &NodeView,
    virtual_ips_in_kernel: watch::Receiver<Vec<String>>,
    snapshot_sender: watch::Sender<HealthSnapshot>,
    subsystem: &mut Subsystem,
) {
    let evaluation_triggers = parts
        .node
        .role_and_raft_changes()
        .with(parts.node.cluster.control.watch_committed_state())
        .with(parts.node.data_plane.status().address_conflict_changes())
        .with(view.running_config.clone())
        .with(view.features.sessions.watch_drift())
        .with(view.features.routing.watch())
        .with(view.tracked_conditions.clone())
        .with(view.service_fault_report.subscribe())
        .with(virtual_ips_in_kernel.clone());
    let monitor = HealthMonitor {
        site: parts.node.identity.clone(),
        clock: parts.node.clock,
        cluster: parts.node.cluster.clone(),
        data_plane: parts.node.data_plane.clone(),
        roles: parts.node.roles.clone(),
        running: view.running_config.clone(),
        session_table_drift: view.features.sessions.watch_drift(),
        routing: view.features.routing.watch(),
        tracked_conditions: view.tracked_conditions.clone(),
        snapshot_sender,
        data_directory: parts.node.bootstrap.data_directory.clone(),
        startup_config: Arc::clone(&view.startup_config),
        virtual_ips_in_kernel,
        service_report: view.service_fault_report.subscribe(),
        evaluation_triggers,
        state: HealthMonitorState::default(),
    };
    subsystem.spawn_actor("health", parts.node.clock, monitor);
}

fn start_thread_monitor(
    parts: &SharedHandles,
    running: watch::Receiver<RunningConfig>,
    subsystem: &mut Subsystem,
) -> watch::Receiver<ThreadStats> {
    let (sender, stats) = watch::channel(ThreadStats::default());
    let router = parts.node.identity.router.clone();
    let limits = move || Some(running.get().valid.router(&router)?.monitoring.clone());
    let monitor = ThreadMonitor::new(
        parts.node.clock,
        parts.node.data_plane.clone(),
        limits,
        sender,
    );
    subsystem.spawn_actor("thread-stats", parts.node.clock, monitor);
    stats
}

/// Starts the actors for link checks and for the conditions that redundancy groups track. Returns a receiver of the
/// conditions' status.
fn start_link_and_condition_checks(
    parts: &SharedHandles,
    links: &watch::Receiver<()>,
    verdict: &watch::Receiver<HealthSnapshot>,
    routing: &watch::Receiver<features::routing::RoutingSnapshot>,
    services: &watch::Sender<ServiceHealthReport>,
    subsystem: &mut Subsystem,
) -> watch::Receiver<Vec<TrackedConditionStatus>> {
    let running = &parts.node.running_config;
    start_link_checks(parts, running.clone(), subsystem);
    let link_events = WatchedInputs::default().with(links.clone());
    let carriers = PathCarrierWatcher::new(
        parts.node.data_plane.clone(),
        parts.node.roles.clone(),
        link_events,
    );
    subsystem.spawn_actor("path-carriers", parts.node.clock, carriers);
    let (condition_statuses, shown) = watch::channel(Vec::new());
    let tracker = ConditionTracker {
        site: parts.node.identity.clone(),
        clock: parts.node.clock,
        roles: parts.node.roles.clone(),
        data_plane: parts.node.data_plane.clone(),
        running: running.clone(),
        health: verdict.clone(),
        routing: routing.clone(),
        service_fault_report: services.subscribe(),
        condition_statuses,
        inputs: WatchedInputs::default()
            .with(parts.node.roles.subscribe_to_changes())
            .with(running.clone())
            .with(verdict.clone())
            .with(routing.clone())
            .with(services.subscribe())
            .with(links.clone()),
        trackers_by_group: Vec::new(),
        service_failing_since: None,
        restart_grace_ends_at: None,
    };
    subsystem.spawn_actor("conditions", parts.node.clock, tracker);
    shown
}

fn start_drill_runner(
    parts: &SharedHandles,
    subsystem: &mut Subsystem,
) -> MailboxSender<drill::DrillJob> {
    let (orders, jobs) = mailbox(drill::DRILL_QUEUE_CAPACITY);
    let runner = DrillRunner {
        site: parts.node.identity.clone(),
        clock: parts.node.clock,
        cluster: parts.node.cluster.clone(),
        data_plane: parts.node.data_plane.clone(),
        jobs,
        shutdown: subsystem.shutdown(),
    };
    subsystem.spawn_actor("drill", parts.node.clock, runner);
    orders
}

/// Starts the device watcher. Returns the virtual addresses that are also configured in the kernel.
fn start_device_watcher(
    parts: &SharedHandles,
    running: &watch::Receiver<RunningConfig>,
    links: watch::Receiver<()>,
    subsystem: &mut Subsystem,
) -> watch::Receiver<Vec<String>> {
    let (sender, kernel_addresses) = watch::channel(Vec::new());
    let devices = devices::DeviceWatcher {
        site: parts.node.identity.clone(),
        clock: parts.node.clock,
        data_plane: parts.node.data_plane.clone(),
        roles: parts.node.roles.clone(),
        running: running.clone(),
        redundancy_group_assignment: parts.group_assignment.clone(),
        virtual_ips_in_kernel: sender,
        check_triggers: WatchedInputs::default().with(links).with(running.clone()),
        schedule: devices::DeviceCheckSchedule::default(),
    };
    subsystem.spawn_actor("devices", parts.node.clock, devices);
    kernel_addresses
}

/// Starts the actor that applies committed configurations, the writer of `running.conf`, and the commit confirmation
/// timer.
fn start_config_reconciler(
    parts: &SharedHandles,
    sender: watch::Sender<RunningConfig>,
    features: &Features,
    subsystem: &mut Subsystem,
) {
    let running = &parts.node.running_config;
    let copy = admin::running_copy::running_config_writer(
        &parts.node.bootstrap.data_directory,
        running.clone(),
    );
    subsystem.spawn_actor("running.conf", parts.node.clock, copy);
    let follow = Reconciler {
        cache: parts.config_cache.clone(),
        compiler: IncrementalCompiler::new(
            parts.data_plane_process_params,
            &parts.group_assignment,
            &parts.node.identity.router,
            &parts.node.identity.node,
        ),
        site: parts.node.identity.clone(),
        committed_control_state: parts.node.cluster.control.watch_committed_state(),
        progress: ReconcilerState::default(),
        clock: parts.node.clock,
        control_raft_group: parts.node.cluster.control.clone(),
        data_plane: parts.node.data_plane.clone(),
        roles: parts.node.roles.clone(),
        running: sender,
        dhcp_leases: features.dhcp.service().client_leases(),
        uplink_leases: features.uplinks.watch_leases(),
        tunnel_addresses: features.tunnels.watch_assigned_addresses(),
        uplinks: features.uplinks.clone(),
        fetched_addresses: features.address_sets.subscribe(),
        shutdown: subsystem.shutdown(),
    };
    subsystem.spawn_actor("reconcile", parts.node.clock, follow);
    let invitations = crate::configuration::invitations::InvitationRecorder {
        router: parts.node.identity.router.clone(),
        control: parts.node.cluster.control.clone(),
        data_plane: parts.node.data_plane.clone(),
        clock: parts.node.clock,
        running: running.clone(),
        used: std::collections::BTreeMap::new(),
        check_at: None,
    };
    subsystem.spawn_actor("invitations", parts.node.clock, invitations);
    let timer = ConfirmationTimer::new(parts.node.cluster.control.clone(), parts.node.clock);
    subsystem.spawn_actor("confirmation", parts.node.clock, timer);
}

fn start_link_checks(
    parts: &SharedHandles,
    running: watch::Receiver<RunningConfig>,
    subsystem: &mut Subsystem,
) {
    let checks = LinkCheckPlanner {
        inputs: parts.node.role_and_raft_changes().with(running.clone()),
        cache: LinkCheckCache::default(),
        site: parts.node.identity.clone(),
        clock: parts.node.clock,
        roles: parts.node.roles.clone(),
        state_group: parts.node.cluster.state.clone(),
        data_plane: parts.node.data_plane.clone(),
        running,
        devices_exempt_from_checks: parts.node.bootstrap.devices_without_link_probes.clone(),
    };
    subsystem.spawn_actor("link-checks", parts.node.clock, checks);
}

fn start_role_placement(
    parts: &SharedHandles,
    role: &GroupRole,
    running: &watch::Receiver<RunningConfig>,
    verdict: &watch::Receiver<HealthSnapshot>,
    subsystem: &mut Subsystem,
) -> watch::Receiver<placement::PlacementStatus> {
    let (status_sender, shown) = watch::channel(placement::PlacementStatus::default());
    let placer = PlacementTask {
        site: parts.node.identity.clone(),
        control: parts.node.cluster.control.clone(),
        clock: parts.node.clock,
        role: role.clone(),
        roles: parts.node.roles.clone(),
        data_plane: parts.node.data_plane.clone(),
        running: running.clone(),
        health: verdict.clone(),
        status_sender,
        inputs: WatchedInputs::default()
            .with(parts.node.roles.subscribe_to_changes())
            .with(parts.node.cluster.control.watch_committed_state())
            .with(running.clone())
            .with(verdict.clone()),
        state: placement::PlacementState::default(),
    };
    subsystem.spawn_actor("placement", parts.node.clock, placer);
    shown
}

fn start_quorum_monitor(
    parts: &SharedHandles,
    subsystem: &mut Subsystem,
) -> watch::Receiver<Option<quorum::QuorumStatus>> {
    let running = parts.node.running_config.clone();
    let (policy, tie_breaker_addresses) =
        quorum::quorum_loss_policy(&parts.node.bootstrap.without_quorum_policy);
    let (status_sender, shown) = watch::channel(None);
    let monitor = QuorumMonitor {
        clock: parts.node.clock,
        control: parts.node.cluster.control.clone(),
        roles: parts.node.roles.clone(),
        running,
        site: parts.node.identity.clone(),
        policy,
        tie_breaker_addresses,
        status_sender,
        inputs: parts.node.role_and_raft_changes(),
        peer_liveness: None,
    };
    subsystem.spawn_actor("quorum", parts.node.clock, monitor);
    shown
}

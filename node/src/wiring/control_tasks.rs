//! Starts the tasks that apply committed state and assess the node, and assembles the API backend.

use std::net::IpAddr;
use std::sync::Arc;

use anyhow::Context as _;
use ha::FailoverHistory;
use ha::quorum_policy::QuorumLossPolicy;
use runtime::mailbox::mailbox;
use runtime::{Mailbox, MailboxSender, Subsystem, watch};

use super::SharedHandles;
use crate::api::Api;
use crate::configuration::confirm::ConfirmationTimer;
use crate::configuration::reconcile::{Reconciler, ReconcilerState, UplinkChannels};
use crate::configuration::running::RunningConfig;
use crate::configuration::{devices, running};
use crate::health::conditions::TrackedConditionStatus;
use crate::health::measured::ServiceHealthReport;
use crate::health::{HealthMonitor, HealthMonitorState, HealthSnapshot};
use crate::local_services;
use crate::peer::logouts::SharedLogouts;
use crate::peer::replicator::Replicator;
use crate::process::inputs::WatchedInputs;
use crate::process::link_events::LinkWatcher;
use crate::process::threads::{ThreadMonitor, ThreadStats};
use crate::quorum::{self, QuorumMonitor};
use crate::redundancy::drill::DrillRunner;
use crate::redundancy::link_checks::{LinkCheckCache, LinkCheckPlanner};
use crate::redundancy::path_carriers::PathCarrierWatcher;
use crate::redundancy::placement::PlacementTask;
use crate::redundancy::tracking::ConditionTracker;
use crate::redundancy::{drill, placement};
use crate::replication::drift::{AuditState, DriftStatus, SessionAuditor};
use crate::replication::install::{self, SessionInstaller};
use crate::replication::latency::{LatencyTracer, TraceEvent};
use crate::replication::sync_state::{SessionSyncMonitor, SessionSyncProgress};
use crate::roles::switchover::GroupRole;
use crate::status::NodeView;
use crate::telemetry::TelemetryContext;

/// Starts the tasks that consume the state of both Raft groups, and returns the API backend.
pub(super) fn start(
    parts: &SharedHandles,
    running_config: RunningConfig,
    (timelines, traces): (Vec<watch::Receiver<FailoverHistory>>, Mailbox<TraceEvent>),
    without_quorum: (QuorumLossPolicy, Vec<IpAddr>),
    subsystem: &mut Subsystem,
) -> anyhow::Result<Api> {
    let startup_config = Arc::clone(&running_config.valid);
    let (running_sender, running_config) = watch::channel(running_config);
    let (verdict_sender, health) = watch::channel(HealthSnapshot::default());
    let links = LinkWatcher::start(parts.clock, subsystem).context("cannot follow link events")?;
    let session_drift = start_session_installer(parts, traces, subsystem);
    let (routing, routing_requests, routing_bfd) =
        super::routing::start(parts, running_config.clone(), links.clone(), subsystem)?;
    let service_fault_report = watch::Sender::default();
    let tracked_conditions = start_link_and_condition_checks(
        parts,
        (&running_config, &links),
        &health,
        &routing,
        &service_fault_report,
        subsystem,
    );
    let place = |role| start_role_placement(parts, role, &running_config, &health, subsystem);
    let role_placements = parts.roles.iter().map(place).collect();
    let kernel_addresses = start_device_watcher(parts, &running_config, links, subsystem);
    let dhcp = super::dhcp::start(parts, &running_config, routing.clone(), subsystem);
    let (uplinks, channels) = super::uplinks::start(parts, &running_config, &routing, subsystem);
    let leases = (dhcp.client_leases(), channels);
    start_config_reconciler(parts, running_sender, &running_config, leases, subsystem);
    let services = start_local_services(parts, &uplinks, &routing, &running_config, subsystem)?;
    let view = NodeView {
        quorum: start_quorum_monitor(parts, running_config.clone(), without_quorum, subsystem),
        local_services: services,
        identity: parts.identity.clone(),
        clock: parts.clock,
        actors: subsystem.actors(),
        config_cache: parts.config_cache.clone(),
        cluster: parts.cluster.clone(),
        data_plane: parts.data_plane.clone(),
        roles: parts.roles.clone(),
        thread_stats: start_thread_monitor(parts, running_config.clone(), subsystem),
        running_config,
        startup_config,
        health,
        session_drift,
        timelines,
        role_placements,
        routing,
        routing_bfd,
        tunnel_networks: parts.tunnel_networks.clone(),
        tracked_conditions,
        monitoring: parts.records.reader(),
        multicast: crate::multicast::MulticastHandle::default(),
        peer_replicator: Replicator::start(super::peer::peer_client(parts), parts.clock, subsystem),
        session_record_collectors: watch::Sender::default(),
        address_sets: parts.address_sets.clone(),
        dhcp,
        uplinks,
        tunnels: parts.tunnels.clone(),
        service_fault_report,
        web: ops::web::WebServerHandle::new(parts.authority_key_file.clone()),
        snmp_fault: watch::Sender::default(),
        exporter: crate::telemetry::subscriber::EXPORTER.clone(),
    };
    start_health_monitor(parts, &view, kernel_addresses, verdict_sender, subsystem);
    Ok(start_api(parts, view, routing_requests, subsystem))
}

/// Starts the multicast, address-set and drill tasks, and assembles the API backend.
fn start_api(
    parts: &SharedHandles,
    view: NodeView,
    routing_requests: MailboxSender<crate::routing::RoutingCommand>,
    subsystem: &mut Subsystem,
) -> Api {
    super::peer::start_replicated_services(parts, &view, subsystem);
    let replication = (super::peer::peer_client(parts), &view.peer_replicator);
    Api {
        logouts: SharedLogouts::start(&parts.data_directory, replication, parts.clock, subsystem),
        telemetry: TelemetryContext::new(view.clone()),
        view,
        monitoring_stores: parts.records.clone(),
        peer: super::peer::peer_client(parts),
        drill_requests: start_drill_runner(parts, subsystem),
        routing_requests,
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
    let evaluation_triggers = watch_role_and_raft_changes(parts)
        .with(parts.cluster.control.watch_committed_state())
        .with(parts.data_plane.status().address_conflict_changes())
        .with(view.running_config.clone())
        .with(view.session_drift.clone())
        .with(view.routing.clone())
        .with(view.tracked_conditions.clone())
        .with(view.service_fault_report.subscribe())
        .with(virtual_ips_in_kernel.clone());
    let monitor = HealthMonitor {
        site: parts.identity.clone(),
        clock: parts.clock,
        cluster: parts.cluster.clone(),
        data_plane: parts.data_plane.clone(),
        roles: parts.roles.clone(),
        running: view.running_config.clone(),
        session_table_drift: view.session_drift.clone(),
        routing: view.routing.clone(),
        tracked_conditions: view.tracked_conditions.clone(),
        snapshot_sender,
        data_directory: parts.data_directory.clone(),
        startup_config: Arc::clone(&view.startup_config),
        virtual_ips_in_kernel,
        service_report: view.service_fault_report.subscribe(),
        evaluation_triggers,
        state: HealthMonitorState::default(),
    };
    subsystem.spawn_actor("health", parts.clock, monitor);
}

/// The change notifications of the VRRP roles, the control group's status and the member list, which wake an actor.
fn watch_role_and_raft_changes(parts: &SharedHandles) -> WatchedInputs {
    let control = &parts.cluster.control;
    let inputs = WatchedInputs::default().with(parts.roles.subscribe_to_changes());
    inputs
        .with(control.status_changes())
        .with(control.watch_members())
}

fn start_thread_monitor(
    parts: &SharedHandles,
    running: watch::Receiver<RunningConfig>,
    subsystem: &mut Subsystem,
) -> watch::Receiver<ThreadStats> {
    let (sender, stats) = watch::channel(ThreadStats::default());
    let router = parts.identity.router.clone();
    let limits = move || Some(running.get().valid.router(&router)?.monitoring.clone());
    let monitor = ThreadMonitor::new(parts.clock, parts.data_plane.clone(), limits, sender);
    subsystem.spawn_actor("thread-stats", parts.clock, monitor);
    stats
}

/// Starts the actors for link checks and for the conditions that redundancy groups track. Returns a receiver of the
/// conditions' status.
fn start_link_and_condition_checks(
    parts: &SharedHandles,
    (running, links): (&watch::Receiver<RunningConfig>, &watch::Receiver<()>),
    verdict: &watch::Receiver<HealthSnapshot>,
    routing: &watch::Receiver<crate::routing::RoutingSnapshot>,
    services: &watch::Sender<ServiceHealthReport>,
    subsystem: &mut Subsystem,
) -> watch::Receiver<Vec<TrackedConditionStatus>> {
    start_link_checks(parts, running.clone(), subsystem);
    let link_events = WatchedInputs::default().with(links.clone());
    let carriers =
        PathCarrierWatcher::new(parts.data_plane.clone(), parts.roles.clone(), link_events);
    subsystem.spawn_actor("path-carriers", parts.clock, carriers);
    let (condition_statuses, shown) = watch::channel(Vec::new());
    let tracker = ConditionTracker {
        site: parts.identity.clone(),
        clock: parts.clock,
        roles: parts.roles.clone(),
        data_plane: parts.data_plane.clone(),
        running: running.clone(),
        health: verdict.clone(),
        routing: routing.clone(),
        service_fault_report: services.subscribe(),
        condition_statuses,
        inputs: WatchedInputs::default()
            .with(parts.roles.subscribe_to_changes())
            .with(running.clone())
            .with(verdict.clone())
            .with(routing.clone())
            .with(services.subscribe())
            .with(links.clone()),
        trackers_by_group: Vec::new(),
        service_failing_since: None,
        restart_grace_ends_at: None,
    };
    subsystem.spawn_actor("conditions", parts.clock, tracker);
    shown
}

fn start_local_services(
    parts: &SharedHandles,
    uplinks: &crate::uplinks::UplinksHandle,
    routing: &watch::Receiver<crate::routing::RoutingSnapshot>,
    running: &watch::Receiver<RunningConfig>,
    subsystem: &mut Subsystem,
) -> anyhow::Result<watch::Receiver<local_services::LocalServicesStatus>> {
    let context = local_services::LocalServicesContext {
        prefix_lifetimes: uplinks.watch_prefix_lifetimes(),
        site: parts.identity.clone(),
        clock: parts.clock,
        punt: parts.data_plane.punt(),
        roles: parts.roles.clone(),
        running: running.clone(),
    };
    local_services::start(context, routing.clone(), parts.hooks.clone(), subsystem)
}

fn start_session_sync_monitor(parts: &SharedHandles, subsystem: &mut Subsystem) {
    let monitor = SessionSyncMonitor {
        site: parts.identity.clone(),
        clock: parts.clock,
        cluster: parts.cluster.clone(),
        roles: parts.roles.clone(),
        data_plane: parts.data_plane.clone(),
        inputs: watch_role_and_raft_changes(parts),
        progress: SessionSyncProgress::default(),
    };
    subsystem.spawn_actor("sync-state", parts.clock, monitor);
}

fn start_drill_runner(
    parts: &SharedHandles,
    subsystem: &mut Subsystem,
) -> MailboxSender<drill::DrillJob> {
    let (orders, jobs) = mailbox(drill::DRILL_QUEUE_CAPACITY);
    let runner = DrillRunner {
        site: parts.identity.clone(),
        clock: parts.clock,
        cluster: parts.cluster.clone(),
        data_plane: parts.data_plane.clone(),
        jobs,
        shutdown: subsystem.shutdown(),
    };
    subsystem.spawn_actor("drill", parts.clock, runner);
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
        site: parts.identity.clone(),
        clock: parts.clock,
        data_plane: parts.data_plane.clone(),
        roles: parts.roles.clone(),
        running: running.clone(),
        redundancy_group_assignment: parts.group_assignment.clone(),
        virtual_ips_in_kernel: sender,
        check_triggers: WatchedInputs::default().with(links).with(running.clone()),
        schedule: devices::DeviceCheckSchedule::default(),
    };
    subsystem.spawn_actor("devices", parts.clock, devices);
    kernel_addresses
}

/// Starts the actor that applies committed configurations, the writer of `running.conf`, and the commit confirmation
/// timer.
fn start_config_reconciler(
    parts: &SharedHandles,
    sender: watch::Sender<RunningConfig>,
    running: &watch::Receiver<RunningConfig>,
    (dhcp_leases, uplinks): (watch::Receiver<dhcp::ClientLeases>, UplinkChannels),
    subsystem: &mut Subsystem,
) {
    let copy = running::copy::running_config_writer(&parts.data_directory, running.clone());
    subsystem.spawn_actor("running.conf", parts.clock, copy);
    let follow = Reconciler {
        cache: parts.config_cache.clone(),
        process_params: parts.data_plane_process_params,
        redundancy_group_assignment: parts.group_assignment.clone(),
        site: parts.identity.clone(),
        committed_control_state: parts.cluster.control.watch_committed_state(),
        progress: ReconcilerState::default(),
        clock: parts.clock,
        control_raft_group: parts.cluster.control.clone(),
        data_plane: parts.data_plane.clone(),
        roles: parts.roles.clone(),
        running: sender,
        dhcp_leases,
        uplinks,
        fetched_addresses: parts.address_sets.subscribe(),
        shutdown: subsystem.shutdown(),
    };
    subsystem.spawn_actor("reconcile", parts.clock, follow);
    let invitations = crate::configuration::invitations::InvitationRecorder {
        router: parts.identity.router.clone(),
        control: parts.cluster.control.clone(),
        data_plane: parts.data_plane.clone(),
        clock: parts.clock,
        running: running.clone(),
        used: std::collections::BTreeMap::new(),
        check_at: None,
    };
    subsystem.spawn_actor("invitations", parts.clock, invitations);
    let timer = ConfirmationTimer::new(parts.cluster.control.clone(), parts.clock);
    subsystem.spawn_actor("confirmation", parts.clock, timer);
}

fn start_link_checks(
    parts: &SharedHandles,
    running: watch::Receiver<RunningConfig>,
    subsystem: &mut Subsystem,
) {
    let checks = LinkCheckPlanner {
        inputs: watch_role_and_raft_changes(parts).with(running.clone()),
        cache: LinkCheckCache::default(),
        site: parts.identity.clone(),
        clock: parts.clock,
        roles: parts.roles.clone(),
        state_group: parts.cluster.state.clone(),
        data_plane: parts.data_plane.clone(),
        running,
        devices_exempt_from_checks: parts.unchecked_devices.clone(),
    };
    subsystem.spawn_actor("link-checks", parts.clock, checks);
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
        site: parts.identity.clone(),
        control: parts.cluster.control.clone(),
        clock: parts.clock,
        role: role.clone(),
        roles: parts.roles.clone(),
        data_plane: parts.data_plane.clone(),
        running: running.clone(),
        health: verdict.clone(),
        status_sender,
        inputs: WatchedInputs::default()
            .with(parts.roles.subscribe_to_changes())
            .with(parts.cluster.control.watch_committed_state())
            .with(running.clone())
            .with(verdict.clone()),
        state: placement::PlacementState::default(),
    };
    subsystem.spawn_actor("placement", parts.clock, placer);
    shown
}

/// Starts the installer of committed sessions, the drift auditor and the sync monitor. Returns the audit status.
fn start_session_installer(
    parts: &SharedHandles,
    latency_trace_events: Mailbox<TraceEvent>,
    subsystem: &mut Subsystem,
) -> watch::Receiver<DriftStatus> {
    let (audit_requests, asked) = mailbox(install::AUDIT_QUEUE_CAPACITY);
    let (status, drift) = watch::channel(DriftStatus::default());
    let installer = SessionInstaller {
        committed_changes: parts.cluster.state.subscribe_changes(),
        data_plane: parts.data_plane.clone(),
        audit_requests: Some(asked),
        latency_trace_events,
        clock: parts.clock,
        shutdown: subsystem.shutdown(),
        latency_tracer: LatencyTracer::default(),
        full_resync_count: 0,
    };
    subsystem.spawn_actor("session-install", parts.clock, installer);
    let auditor = SessionAuditor {
        site: parts.identity.clone(),
        clock: parts.clock,
        roles: parts.roles.clone(),
        cluster: parts.cluster.clone(),
        data_plane: parts.data_plane.clone(),
        audit_requests,
        status,
        shutdown: subsystem.shutdown(),
        state: AuditState::default(),
    };
    subsystem.spawn_actor("session-audit", parts.clock, auditor);
    start_session_sync_monitor(parts, subsystem);
    drift
}

fn start_quorum_monitor(
    parts: &SharedHandles,
    running: watch::Receiver<RunningConfig>,
    (policy, tie_breaker_addresses): (QuorumLossPolicy, Vec<IpAddr>),
    subsystem: &mut Subsystem,
) -> watch::Receiver<Option<quorum::QuorumStatus>> {
    let (status_sender, shown) = watch::channel(None);
    let monitor = QuorumMonitor {
        clock: parts.clock,
        control: parts.cluster.control.clone(),
        roles: parts.roles.clone(),
        running,
        site: parts.identity.clone(),
        policy,
        tie_breaker_addresses,
        status_sender,
        inputs: watch_role_and_raft_changes(parts),
        peer_liveness: None,
    };
    subsystem.spawn_actor("quorum", parts.clock, monitor);
    shown
}

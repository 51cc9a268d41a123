//! Starts the tasks that apply committed state and assess the node, and assembles the API backend.

use std::net::IpAddr;
use std::sync::Arc;

use anyhow::Context as _;
use ha::Timeline;
use ha::quorum_policy::QuorumLossPolicy;
use runtime::mailbox::mailbox;
use runtime::{Mailbox, MailboxSender, Subsystem, watch};

use super::SharedHandles;
use crate::api::Api;
use crate::configuration::reconcile::Reconciler;
use crate::configuration::running::RunningConfig;
use crate::configuration::{devices, running};
use crate::health::conditions::ConditionStatus;
use crate::health::measured::ServiceReport;
use crate::health::{HealthMonitor, HealthSnapshot};
use crate::local_services;
use crate::peer::rpc::PeerClient;
use crate::process::threads::ThreadStats;
use crate::quorum;
use crate::quorum::QuorumMonitor;
use crate::redundancy::drill::DrillRunner;
use crate::redundancy::link_checks::LinkCheckInputs;
use crate::redundancy::placement::PlacementTask;
use crate::redundancy::tracking::ConditionTracker;
use crate::redundancy::{drill, placement};
use crate::replication::drift::{Auditor, DriftStatus};
use crate::replication::install;
use crate::replication::install::Installer;
use crate::replication::latency::TraceEvent;
use crate::replication::sync_state::SyncMonitor;
use crate::roles::switchover::Role;
use crate::status::NodeView;
use crate::telemetry::Telemetry;

/// Starts the tasks that consume the state of both Raft groups, and returns the API backend.
pub(super) fn start(
    parts: &SharedHandles,
    running: RunningConfig,
    (timelines, traces): (Vec<watch::Receiver<Timeline>>, Mailbox<TraceEvent>),
    without_quorum: (QuorumLossPolicy, Vec<IpAddr>),
    subsystem: &mut Subsystem,
) -> anyhow::Result<Api> {
    let started_with = Arc::clone(&running.valid);
    let (running_sender, running) = watch::channel(running);
    let (verdict_sender, verdict) = watch::channel(HealthSnapshot::default());
    let (census_sender, thread_stats) = watch::channel(ThreadStats::default());
    let drift = start_installer(parts, traces, subsystem);
    let (routing, routing_orders) = super::routing::start(parts, running.clone(), subsystem)?;
    let services = watch::Sender::default();
    let conditions = start_tracking(parts, (&running, &verdict), &routing, &services, subsystem)?;
    let groups = parts.roles.iter();
    let placers = groups.map(|role| start_placement(parts, role, (&running, &verdict), subsystem));
    let placements = placers.collect();
    let monitor = HealthMonitor {
        site: parts.site.clone(),
        clock: parts.clock,
        cluster: parts.cluster.clone(),
        data_plane: parts.data_plane.clone(),
        roles: parts.roles.clone(),
        running: running.clone(),
        drift: drift.clone(),
        routing: routing.clone(),
        conditions: conditions.clone(),
        verdict: verdict_sender,
        thread_stats: census_sender,
        data_directory: parts.data_directory.clone(),
        started_with: Arc::clone(&started_with),
        kernel_addresses: start_devices(parts, &running, subsystem),
        services: services.subscribe(),
    };
    subsystem.spawn("health", monitor.run(subsystem.shutdown()));
    start_sync_monitor(parts, subsystem);
    let dhcp = super::dhcp::start(parts, &running, subsystem);
    start_reconciler(parts, (running_sender, &running), dhcp.leases(), subsystem);
    let view = NodeView {
        quorum: start_quorum_monitor(parts, running.clone(), without_quorum, subsystem),
        local_services: start_local_services(parts, running.clone(), subsystem)?,
        site: parts.site.clone(),
        clock: parts.clock,
        config_cache: parts.config_cache.clone(),
        cluster: parts.cluster.clone(),
        data_plane: parts.data_plane.clone(),
        roles: parts.roles.clone(),
        running,
        started_with,
        verdict,
        drift,
        timelines,
        thread_stats,
        placements,
        routing,
        conditions,
        records: parts.records.reader(),
        multicast: Arc::default(),
        record_collectors: watch::Sender::default(),
        address_sets: parts.address_sets.clone(),
        dhcp,
        services,
        web: ops::web::Web::default(),
        exporter: crate::telemetry::subscriber::EXPORTER.clone(),
    };
    Ok(start_api(parts, view, routing_orders, subsystem))
}

/// Starts the multicast, address-set and drill tasks, and assembles the API backend.
fn start_api(
    parts: &SharedHandles,
    view: NodeView,
    routing_requests: MailboxSender<crate::routing::RoutingCommand>,
    subsystem: &mut Subsystem,
) -> Api {
    super::multicast::start(parts, &view, subsystem);
    super::address_sets::start(parts, &view, subsystem);
    Api {
        telemetry: Telemetry::new(view.clone()),
        view,
        records: parts.records.clone(),
        peer: PeerClient {
            site: parts.site.clone(),
            cluster: parts.cluster.clone(),
        },
        drills: start_drills(parts, subsystem),
        routing_requests,
        role_change_lock: Arc::default(),
        authenticators: Default::default(),
        capture: crate::api::CaptureSlot::default(),
        pair_key: parts.pair_key.clone(),
    }
}

/// Starts the link checks and the thread that polls tracked conditions. Returns the conditions' status.
fn start_tracking(
    parts: &SharedHandles,
    (running, verdict): (
        &watch::Receiver<RunningConfig>,
        &watch::Receiver<HealthSnapshot>,
    ),
    routing: &watch::Receiver<crate::routing::RoutingSnapshot>,
    services: &watch::Sender<ServiceReport>,
    subsystem: &mut Subsystem,
) -> anyhow::Result<watch::Receiver<Vec<ConditionStatus>>> {
    start_link_checks(parts, running.clone(), subsystem);
    let (statuses, shown) = watch::channel(Vec::new());
    let tracker = ConditionTracker {
        site: parts.site.clone(),
        clock: parts.clock,
        roles: parts.roles.clone(),
        data_plane: parts.data_plane.clone(),
        running: running.clone(),
        verdict: verdict.clone(),
        routing: routing.clone(),
        services: services.subscribe(),
        statuses,
    };
    // Use a dedicated thread, because reading `/proc` entries of other processes may block.
    let runtime = tokio::runtime::Handle::current();
    let inspect = move |shutdown| runtime.block_on(tracker.run(shutdown));
    let started = subsystem.spawn_thread("conditions", inspect);
    started.context("cannot start the condition tracking thread")?;
    Ok(shown)
}

fn start_local_services(
    parts: &SharedHandles,
    running: watch::Receiver<RunningConfig>,
    subsystem: &mut Subsystem,
) -> anyhow::Result<watch::Receiver<local_services::Status>> {
    let context = local_services::Context {
        site: parts.site.clone(),
        clock: parts.clock,
        punt: parts.data_plane.punt(),
        roles: parts.roles.clone(),
        running,
    };
    local_services::start(context, parts.hooks.clone(), subsystem)
}

fn start_sync_monitor(parts: &SharedHandles, subsystem: &mut Subsystem) {
    let monitor = SyncMonitor {
        site: parts.site.clone(),
        clock: parts.clock,
        state: parts.cluster.state.clone(),
        roles: parts.roles.clone(),
        data_plane: parts.data_plane.clone(),
    };
    subsystem.spawn("coverage", monitor.run(subsystem.shutdown()));
}

/// Starts the drill runner, and returns its request queue.
fn start_drills(
    parts: &SharedHandles,
    subsystem: &mut Subsystem,
) -> MailboxSender<drill::DrillJob> {
    let (orders, jobs) = mailbox(drill::DRILL_QUEUE_CAPACITY);
    let runner = DrillRunner {
        site: parts.site.clone(),
        clock: parts.clock,
        cluster: parts.cluster.clone(),
        data_plane: parts.data_plane.clone(),
    };
    subsystem.spawn("drill", runner.run(jobs, subsystem.shutdown()));
    orders
}

/// Starts the device watcher. Returns the virtual addresses that are also configured in the kernel.
fn start_devices(
    parts: &SharedHandles,
    running: &watch::Receiver<RunningConfig>,
    subsystem: &mut Subsystem,
) -> watch::Receiver<Vec<String>> {
    let (sender, kernel_addresses) = watch::channel(Vec::new());
    let devices = devices::DeviceWatcher {
        site: parts.site.clone(),
        clock: parts.clock,
        data_plane: parts.data_plane.clone(),
        roles: parts.roles.clone(),
        running: running.clone(),
        grouping: parts.grouping.clone(),
        kernel_addresses: sender,
    };
    subsystem.spawn("devices", devices.run(subsystem.shutdown()));
    kernel_addresses
}

/// Starts the reconciler, and the task that writes the on-disk copy of the running configuration.
fn start_reconciler(
    parts: &SharedHandles,
    (sender, running): (
        watch::Sender<RunningConfig>,
        &watch::Receiver<RunningConfig>,
    ),
    leases: watch::Receiver<dhcp::Leases>,
    subsystem: &mut Subsystem,
) {
    let copy = running::copy::sync_copy(parts.data_directory.clone(), running.clone());
    subsystem.spawn("running.conf", copy);
    let follow = Reconciler {
        cache: parts.config_cache.clone(),
        process: parts.process,
        grouping: parts.grouping.clone(),
        site: parts.site.clone(),
        nodes: Vec::new(),
        grants_generation: None,
        clock: parts.clock,
        control: parts.cluster.control.clone(),
        data_plane: parts.data_plane.clone(),
        roles: parts.roles.clone(),
        running: sender,
        apply_failure: None,
        leases,
        fetched: parts.address_sets.subscribe(),
        shutdown: subsystem.shutdown(),
    };
    subsystem.spawn("reconcile", follow.run());
}

fn start_link_checks(
    parts: &SharedHandles,
    running: watch::Receiver<RunningConfig>,
    subsystem: &mut Subsystem,
) {
    let inputs = LinkCheckInputs {
        site: parts.site.clone(),
        clock: parts.clock,
        roles: parts.roles.clone(),
        state: parts.cluster.state.clone(),
        data_plane: parts.data_plane.clone(),
        running,
        unchecked: parts.unchecked_devices.clone(),
    };
    subsystem.spawn("isolation", inputs.run(subsystem.shutdown()));
}

/// Starts the placement task of `role`, and returns its status.
fn start_placement(
    parts: &SharedHandles,
    role: &Role,
    (running, verdict): (
        &watch::Receiver<RunningConfig>,
        &watch::Receiver<HealthSnapshot>,
    ),
    subsystem: &mut Subsystem,
) -> watch::Receiver<placement::PlacementStatus> {
    let (view, shown) = watch::channel(placement::PlacementStatus::default());
    let placer = PlacementTask {
        site: parts.site.clone(),
        control: parts.cluster.control.clone(),
        clock: parts.clock,
        role: role.clone(),
        roles: parts.roles.clone(),
        data_plane: parts.data_plane.clone(),
        running: running.clone(),
        verdict: verdict.clone(),
        view,
    };
    subsystem.spawn("placement", placer.run(subsystem.shutdown()));
    shown
}

/// Starts the installer of committed sessions and the drift auditor. Returns the audit status.
fn start_installer(
    parts: &SharedHandles,
    traces: Mailbox<TraceEvent>,
    subsystem: &mut Subsystem,
) -> watch::Receiver<DriftStatus> {
    let (audits, asked) = mailbox(install::AUDIT_QUEUE_CAPACITY);
    let (status, drift) = watch::channel(DriftStatus::default());
    let programming = Installer {
        changes: parts.cluster.state.changes(),
        data_plane: parts.data_plane.clone(),
        audits: asked,
        traces,
        clock: parts.clock,
    };
    subsystem.spawn("sessions", programming.run(subsystem.shutdown()));
    let auditor = Auditor {
        site: parts.site.clone(),
        clock: parts.clock,
        roles: parts.roles.clone(),
        cluster: parts.cluster.clone(),
        data_plane: parts.data_plane.clone(),
        audits,
        status,
    };
    subsystem.spawn("drift", auditor.run(subsystem.shutdown()));
    drift
}

/// Starts the quorum monitor, and returns its status.
fn start_quorum_monitor(
    parts: &SharedHandles,
    running: watch::Receiver<RunningConfig>,
    (policy, tie_breakers): (QuorumLossPolicy, Vec<IpAddr>),
    subsystem: &mut Subsystem,
) -> watch::Receiver<Option<quorum::QuorumStatus>> {
    let (view, shown) = watch::channel(None);
    let judge = QuorumMonitor {
        clock: parts.clock,
        control: parts.cluster.control.clone(),
        roles: parts.roles.clone(),
        running,
        site: parts.site.clone(),
        policy,
        tie_breakers,
        view,
    };
    let judging = judge.run(subsystem.shutdown());
    subsystem.spawn("survivor", judging);
    shown
}

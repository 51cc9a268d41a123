//! Starts the tasks that apply committed state and assess the node, and assembles the API backend.

use std::net::IpAddr;
use std::sync::Arc;

use anyhow::Context as _;
use ha::Timeline;
use ha::survivor::Policy;
use runtime::mailbox::mailbox;
use runtime::{Mailbox, Outlet, Subsystem};
use tokio::sync::watch;

use super::Parts;
use crate::api::Api;
use crate::configuration::reconcile::Reconciler;
use crate::configuration::running::Running;
use crate::configuration::{devices, running};
use crate::health::conditions::ConditionStatus;
use crate::health::measured::ServiceReport;
use crate::health::{HealthMonitor, Verdict};
use crate::local_services;
use crate::peer::rpc::PeerClient;
use crate::process::threads::Census;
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
use crate::replication::latency::Trace;
use crate::replication::sync_state::SyncMonitor;
use crate::roles::switchover::Role;
use crate::status::NodeView;
use crate::telemetry::Telemetry;

/// Starts what listens to both groups, and gives what operators ask.
pub(super) fn start(
    parts: &Parts,
    running: Running,
    (timelines, traces): (Vec<watch::Receiver<Timeline>>, Mailbox<Trace>),
    without_quorum: (Policy, Vec<IpAddr>),
    subsystem: &mut Subsystem,
) -> anyhow::Result<Api> {
    let started_with = Arc::clone(&running.valid);
    let (running_sender, running) = watch::channel(running);
    let (verdict_sender, verdict) = watch::channel(Verdict::default());
    let (census_sender, census) = watch::channel(Census::default());
    let drift = start_installer(parts, traces, subsystem);
    let (routing, routing_orders) = super::routing::start(parts, running.clone(), subsystem)?;
    let services = watch::Sender::default();
    let conditions = start_tracking(parts, (&running, &verdict), &routing, &services, subsystem)?;
    let groups = parts.roles.iter();
    let placers = groups.map(|role| start_placer(parts, role, (&running, &verdict), subsystem));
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
        census: census_sender,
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
        survivor: start_quorum_monitor(parts, running.clone(), without_quorum, subsystem),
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
        census,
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
    parts: &Parts,
    view: NodeView,
    routing_orders: Outlet<crate::routing::Order>,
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
        routing_orders,
        turn: Arc::default(),
        authenticators: Default::default(),
        capture: crate::api::CaptureSlot::default(),
        pair_key: parts.pair_key.clone(),
    }
}

/// Looks at what is tracked of this node itself.
fn start_tracking(
    parts: &Parts,
    (running, verdict): (&watch::Receiver<Running>, &watch::Receiver<Verdict>),
    routing: &watch::Receiver<crate::routing::View>,
    services: &watch::Sender<Arc<ServiceReport>>,
    subsystem: &mut Subsystem,
) -> anyhow::Result<watch::Receiver<Vec<ConditionStatus>>> {
    start_link_checks(parts, running.clone(), subsystem);
    let (found, shown) = watch::channel(Vec::new());
    let tracker = ConditionTracker {
        site: parts.site.clone(),
        clock: parts.clock,
        roles: parts.roles.clone(),
        data_plane: parts.data_plane.clone(),
        running: running.clone(),
        verdict: verdict.clone(),
        routing: routing.clone(),
        services: services.subscribe(),
        found,
    };
    // The kernel may keep waiting whoever reads about other processes.
    let runtime = tokio::runtime::Handle::current();
    let inspect = move |shutdown| runtime.block_on(tracker.run(shutdown));
    let started = subsystem.spawn_thread("conditions", inspect);
    started.context("cannot start the condition tracking thread")?;
    Ok(shown)
}

fn start_local_services(
    parts: &Parts,
    running: watch::Receiver<Running>,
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

fn start_sync_monitor(parts: &Parts, subsystem: &mut Subsystem) {
    let monitor = SyncMonitor {
        site: parts.site.clone(),
        clock: parts.clock,
        state: parts.cluster.state.clone(),
        roles: parts.roles.clone(),
        data_plane: parts.data_plane.clone(),
    };
    subsystem.spawn("coverage", monitor.run(subsystem.shutdown()));
}

/// Runs drills; gives the way to order one.
fn start_drills(parts: &Parts, subsystem: &mut Subsystem) -> Outlet<drill::Job> {
    let (orders, jobs) = mailbox(drill::BOUND);
    let runner = DrillRunner {
        site: parts.site.clone(),
        clock: parts.clock,
        cluster: parts.cluster.clone(),
        data_plane: parts.data_plane.clone(),
    };
    subsystem.spawn("drill", runner.run(jobs, subsystem.shutdown()));
    orders
}

/// Follows network devices; gives virtual addresses that the kernel has as well.
fn start_devices(
    parts: &Parts,
    running: &watch::Receiver<Running>,
    subsystem: &mut Subsystem,
) -> watch::Receiver<Vec<String>> {
    let (sender, kernel_addresses) = watch::channel(Vec::new());
    let devices = devices::Watch {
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

/// Follows the control group, and keeps a copy of what is in force.
fn start_reconciler(
    parts: &Parts,
    (sender, running): (watch::Sender<Running>, &watch::Receiver<Running>),
    leases: watch::Receiver<dhcp::Leases>,
    subsystem: &mut Subsystem,
) {
    let copy = running::copy::keep(parts.data_directory.clone(), running.clone());
    subsystem.spawn("running.conf", copy);
    let follow = Reconciler {
        cache: parts.config_cache.clone(),
        process: parts.process,
        grouping: parts.grouping.clone(),
        site: parts.site.clone(),
        nodes: Vec::new(),
        granted_in: None,
        clock: parts.clock,
        control: parts.cluster.control.clone(),
        data_plane: parts.data_plane.clone(),
        roles: parts.roles.clone(),
        running: sender,
        refused: None,
        leases,
        fetched: parts.address_sets.subscribe(),
        shutdown: subsystem.shutdown(),
    };
    subsystem.spawn("reconcile", follow.run());
}

fn start_link_checks(parts: &Parts, running: watch::Receiver<Running>, subsystem: &mut Subsystem) {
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
fn start_placer(
    parts: &Parts,
    role: &Role,
    (running, verdict): (&watch::Receiver<Running>, &watch::Receiver<Verdict>),
    subsystem: &mut Subsystem,
) -> watch::Receiver<placement::View> {
    let (view, shown) = watch::channel(placement::View::default());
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

/// Agreed sessions → processors, and whoever looks whether they arrive.
fn start_installer(
    parts: &Parts,
    traces: Mailbox<Trace>,
    subsystem: &mut Subsystem,
) -> watch::Receiver<DriftStatus> {
    let (audits, asked) = mailbox(install::AUDITS);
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

/// Watches whether this node may go on without the other one, while there is one.
fn start_quorum_monitor(
    parts: &Parts,
    running: watch::Receiver<Running>,
    (policy, anchors): (Policy, Vec<IpAddr>),
    subsystem: &mut Subsystem,
) -> watch::Receiver<Option<quorum::View>> {
    let (view, shown) = watch::channel(None);
    let judge = QuorumMonitor {
        clock: parts.clock,
        control: parts.cluster.control.clone(),
        roles: parts.roles.clone(),
        running,
        site: parts.site.clone(),
        policy,
        anchors,
        view,
    };
    let judging = judge.run(subsystem.shutdown());
    subsystem.spawn("survivor", judging);
    shown
}

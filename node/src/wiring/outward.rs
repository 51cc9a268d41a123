//! Starts the tasks that publish local events to the timelines, the control group and the state group.

use ha::Timeline;
use runtime::mailbox::mailbox;
use runtime::{Mailbox, Outlet, Subsystem};
use tokio::sync::watch;
use types::Instant;

use super::Parts;
use crate::records::role_events::RoleEventLog;
use crate::redundancy::takeover;
use crate::redundancy::takeover::Takeover;
use crate::replication::latency::Trace;
use crate::replication::nat_port_blocks::PortBlocks;
use crate::replication::publish::Publisher;
use crate::roles::history::recorder::RoleRecorder;
use crate::roles::history::session_loss::LossMonitor;
use crate::roles::history::timeline;
use crate::roles::history::timeline::TimelineEvent;
use crate::roles::switchover::Role;

/// Claims for port blocks that wait: one or two for each address that is short of them.
const CLAIMS: usize = 1_024;

/// Starts what listens to the data plane and to the heartbeat threads; returns the timelines of each group.
pub(super) fn start(
    parts: &Parts,
    (packets, traces): (Mailbox<forwarding::Event>, Outlet<Trace>),
    role_events: Vec<Mailbox<vrrp::Event>>,
    subsystem: &mut Subsystem,
) -> Vec<watch::Receiver<Timeline>> {
    let groups = parts.roles.iter().zip(role_events);
    let started = groups.map(|(role, events)| start_group(parts, role, events, subsystem));
    let (scenes, timelines) = started.unzip();
    let (claims, claimed) = mailbox(CLAIMS);
    let replicate = Publisher {
        events: packets,
        cluster: parts.cluster.clone(),
        clock: parts.clock,
        timelines: scenes,
        claims,
        traces,
        next_trace: Instant::START,
        refuses: false,
    };
    subsystem.spawn("replicate", replicate.run());
    let port_blocks = PortBlocks {
        site: parts.site.clone(),
        clock: parts.clock,
        cluster: parts.cluster.clone(),
        data_plane: parts.data_plane.clone(),
        short: claimed,
        ahead: std::collections::BTreeMap::new(),
    };
    let mut shutdown = subsystem.shutdown();
    subsystem.spawn("port blocks", async move {
        // With its handle of the data plane it would keep `replicate` waiting for events. Cancel safe: the next life claims
        // what it needs.
        tokio::select! {
            () = port_blocks.run() => {}
            () = shutdown.requested() => {}
        }
    });
    timelines
}

/// Starts the tasks that follow one role; returns the input and the output of its timeline.
fn start_group(
    parts: &Parts,
    group: &Role,
    events: Mailbox<vrrp::Event>,
    subsystem: &mut Subsystem,
) -> (Outlet<TimelineEvent>, watch::Receiver<Timeline>) {
    let (node, control) = (parts.process.node, parts.cluster.control.clone());
    let (film, scenes) = mailbox(timeline::BOUND);
    let (sender, timelines) = watch::channel(Timeline::default());
    subsystem.spawn("film", timeline::run(scenes, sender));
    let (role_sender, role) = watch::channel(None);
    let takeover = Takeover {
        site: parts.site.clone(),
        clock: parts.clock,
        group: group.clone(),
        control: control.clone(),
        events,
        data_plane: parts.data_plane.clone(),
        film: film.clone(),
        event_log: RoleEventLog::new(
            parts.records.clone(),
            group.clone(),
            parts.data_plane.clone(),
        ),
        role: role_sender,
    };
    subsystem.spawn("takeover", takeover.run());
    let recorder = RoleRecorder {
        node,
        group: group.name.clone(),
        control: control.clone(),
        clock: parts.clock,
        timelines: timelines.clone(),
    };
    subsystem.spawn("chronicle", recorder.run());
    let loss_monitor = LossMonitor {
        group: group.clone(),
        clock: parts.clock,
        cluster: parts.cluster.clone(),
        data_plane: parts.data_plane.clone(),
        role: role.clone(),
    };
    subsystem.spawn("aftermath", loss_monitor.run());
    let recording = takeover::record_roles(node, group.name.clone(), control, parts.clock, role);
    subsystem.spawn("roles", recording);
    (film, timelines)
}

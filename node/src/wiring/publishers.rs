//! Starts the tasks that publish local events to the timelines, the control group and the state group.

use ha::Timeline;
use runtime::mailbox::mailbox;
use runtime::{Mailbox, MailboxSender, Subsystem, watch};
use types::Instant;

use super::SharedHandles;
use crate::records::role_events::RoleEventLog;
use crate::redundancy::takeover;
use crate::redundancy::takeover::RoleEventHandler;
use crate::replication::latency::TraceEvent;
use crate::replication::nat_port_blocks::PortBlocks;
use crate::replication::publish::Publisher;
use crate::roles::history::recorder::RoleRecorder;
use crate::roles::history::session_loss::LossMonitor;
use crate::roles::history::timeline;
use crate::roles::history::timeline::TimelineEvent;
use crate::roles::switchover::Role;

/// Capacity of the queue of NAT port block claims. Each address that is short of ports has one or two entries.
const CLAIM_QUEUE_CAPACITY: usize = 1_024;

/// Starts the tasks that consume events of the data plane and the heartbeat threads. Returns each group's failover
/// timeline.
pub(super) fn start(
    parts: &SharedHandles,
    (packets, traces): (Mailbox<forwarding::Event>, MailboxSender<TraceEvent>),
    role_events: Vec<Mailbox<vrrp::Event>>,
    subsystem: &mut Subsystem,
) -> Vec<watch::Receiver<Timeline>> {
    let groups = parts.roles.iter().zip(role_events);
    let started = groups.map(|(role, events)| start_group(parts, role, events, subsystem));
    let (timeline_events, timelines) = started.unzip();
    let (claims, claimed) = mailbox(CLAIM_QUEUE_CAPACITY);
    let replicate = Publisher {
        events: packets,
        cluster: parts.cluster.clone(),
        clock: parts.clock,
        timelines: timeline_events,
        claims,
        traces,
        next_trace: Instant::START,
        was_refused: false,
    };
    subsystem.spawn("replicate", replicate.run());
    let port_blocks = PortBlocks {
        site: parts.site.clone(),
        clock: parts.clock,
        cluster: parts.cluster.clone(),
        data_plane: parts.data_plane.clone(),
        shortages: claimed,
        provisional: std::collections::BTreeMap::new(),
    };
    let mut shutdown = subsystem.shutdown();
    subsystem.spawn("port blocks", async move {
        // Stop on shutdown, or this task's data-plane handle would keep `replicate` waiting for events. Cancel safe:
        // the next process claims the blocks it needs.
        tokio::select! {
            () = port_blocks.run() => {}
            () = shutdown.requested() => {}
        }
    });
    timelines
}

/// Starts the tasks of one redundancy group. Returns the event queue and the snapshot of its failover timeline.
fn start_group(
    parts: &SharedHandles,
    group: &Role,
    events: Mailbox<vrrp::Event>,
    subsystem: &mut Subsystem,
) -> (MailboxSender<TimelineEvent>, watch::Receiver<Timeline>) {
    let (node, control) = (parts.process.node, parts.cluster.control.clone());
    let (timeline_tx, timeline_events) = mailbox(timeline::EVENT_QUEUE_CAPACITY);
    let (sender, timelines) = watch::channel(Timeline::default());
    subsystem.spawn("film", timeline::run(timeline_events, sender));
    let (role_sender, role) = watch::channel(None);
    let takeover = RoleEventHandler {
        site: parts.site.clone(),
        clock: parts.clock,
        group: group.clone(),
        control: control.clone(),
        events,
        data_plane: parts.data_plane.clone(),
        timeline: timeline_tx.clone(),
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
    (timeline_tx, timelines)
}

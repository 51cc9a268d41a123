//! Starts the tasks that publish local events to the timelines, the control group and the state group.

use ha::Timeline;
use runtime::mailbox::mailbox;
use runtime::{Mailbox, MailboxSender, Subsystem, watch};
use types::Instant;

use super::SharedHandles;
use crate::process::inputs::Inputs;
use crate::records::role_events::RoleEventLog;
use crate::redundancy::takeover::{FirstPacket, RoleEventHandler};
use crate::replication::latency::TraceEvent;
use crate::replication::nat_port_blocks::PortBlocks;
use crate::replication::publish::Publisher;
use crate::roles::history::recorder::RoleRecorder;
use crate::roles::history::session_loss::{LossMonitor, LossState};
use crate::roles::switchover::Role;

/// Capacity of the queue of NAT port block claims. Each address that is short of ports has one or two entries.
const CLAIM_QUEUE_CAPACITY: usize = 1_024;
/// Capacity of the queue of first packets, of which each takeover has one. The sender waits when it is full.
const FIRST_PACKET_QUEUE_CAPACITY: usize = 64;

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
    let (first_packets, timelines) = started.unzip();
    let (claims, claimed) = mailbox(CLAIM_QUEUE_CAPACITY);
    let publisher = Publisher {
        events: packets,
        cluster: parts.cluster.clone(),
        clock: parts.clock,
        first_packets,
        claims,
        traces,
        next_trace: Instant::START,
        was_refused: false,
        paused_until: None,
    };
    subsystem.spawn_actor("session-publish", parts.clock, publisher);
    let port_blocks = PortBlocks {
        site: parts.site.clone(),
        cluster: parts.cluster.clone(),
        data_plane: parts.data_plane.clone(),
        shortages: claimed,
        provisional: std::collections::BTreeMap::new(),
        retry_at: None,
    };
    subsystem.spawn_actor("port-blocks", parts.clock, port_blocks);
    timelines
}

/// Starts the tasks of one redundancy group. Returns its queue of first packets and its failover timeline.
fn start_group(
    parts: &SharedHandles,
    group: &Role,
    events: Mailbox<vrrp::Event>,
    subsystem: &mut Subsystem,
) -> (MailboxSender<FirstPacket>, watch::Receiver<Timeline>) {
    let control = &parts.cluster.control;
    let (first_packet_sender, first_packets) = mailbox(FIRST_PACKET_QUEUE_CAPACITY);
    let (timeline_sender, timeline) = watch::channel(Timeline::default());
    let (role_sender, role) = watch::channel(None);
    let (records, data_plane) = (parts.records.clone(), parts.data_plane.clone());
    let takeover = RoleEventHandler {
        site: parts.site.clone(),
        group: group.clone(),
        roles: parts.roles.clone(),
        control: control.clone(),
        events,
        data_plane: parts.data_plane.clone(),
        first_packets,
        timeline: timeline_sender,
        event_log: RoleEventLog::new(records, group.clone(), data_plane),
        role: role_sender,
    };
    subsystem.spawn_actor("takeover", parts.clock, takeover);
    let recorder = RoleRecorder {
        node: parts.process.node,
        group: group.name.clone(),
        control: control.clone(),
        clock: parts.clock,
        role: role.clone(),
        timeline: timeline.clone(),
        inputs: Inputs::default()
            .with(role.clone())
            .with(timeline.clone())
            .with(control.watch()),
        epoch_retry: None,
        history_retry_at: None,
    };
    subsystem.spawn_actor("role-recorder", parts.clock, recorder);
    let loss_monitor = LossMonitor {
        group: group.clone(),
        clock: parts.clock,
        cluster: parts.cluster.clone(),
        data_plane: parts.data_plane.clone(),
        inputs: Inputs::default().with(role.clone()),
        role,
        state: LossState::default(),
    };
    subsystem.spawn_actor("session-loss", parts.clock, loss_monitor);
    (first_packet_sender, timeline)
}

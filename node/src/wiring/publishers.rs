//! Starts the tasks that publish local events to the timelines, the control group and the state group.

use ha::Timeline;
use runtime::mailbox::mailbox;
use runtime::{Mailbox, MailboxSender, Subsystem, watch};
use types::Instant;

use super::SharedHandles;
use crate::process::inputs::WatchedInputs;
use crate::records::role_events::RoleEventLog;
use crate::redundancy::takeover::{FirstPacket, RoleEventHandler};
use crate::replication::latency::TraceEvent;
use crate::replication::nat_port_blocks::PortBlockClaimer;
use crate::replication::publish::SessionPublisher;
use crate::roles::history::recorder::RoleRecorder;
use crate::roles::history::session_loss::{LossState, SessionLossMonitor};
use crate::roles::switchover::GroupRole;

/// Capacity of the queue of NAT port block claims. Each address that is short of ports has one or two entries.
const CLAIM_QUEUE_CAPACITY: usize = 1_024;
/// Capacity of the queue that reports the first forwarded packet after each takeover. The sender waits when it is full.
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
    let (port_block_requests, claimed) = mailbox(CLAIM_QUEUE_CAPACITY);
    let publisher = SessionPublisher {
        events: packets,
        cluster: parts.cluster.clone(),
        clock: parts.clock,
        first_packets,
        port_block_requests,
        traces,
        next_trace_at: Instant::START,
        was_refused: false,
        paused_until: None,
    };
    subsystem.spawn_actor("session-publish", parts.clock, publisher);
    let port_blocks = PortBlockClaimer {
        site: parts.identity.clone(),
        cluster: parts.cluster.clone(),
        data_plane: parts.data_plane.clone(),
        addresses_low_on_ports: claimed,
        provisional_blocks: std::collections::BTreeMap::new(),
        retry_at: None,
    };
    subsystem.spawn_actor("port-blocks", parts.clock, port_blocks);
    timelines
}

/// Starts the tasks of one redundancy group. Returns the sender for reports of first forwarded packets, and the group's
/// failover timeline.
fn start_group(
    parts: &SharedHandles,
    group: &GroupRole,
    events: Mailbox<vrrp::Event>,
    subsystem: &mut Subsystem,
) -> (MailboxSender<FirstPacket>, watch::Receiver<Timeline>) {
    let control = &parts.cluster.control;
    let (first_packet_sender, first_packets) = mailbox(FIRST_PACKET_QUEUE_CAPACITY);
    let (timeline_sender, timeline) = watch::channel(Timeline::default());
    let (role_sender, active_epoch) = watch::channel(None);
    let (records, data_plane) = (parts.records.clone(), parts.data_plane.clone());
    let takeover = RoleEventHandler {
        site: parts.identity.clone(),
        group: group.clone(),
        roles: parts.roles.clone(),
        control: control.clone(),
        events,
        data_plane: parts.data_plane.clone(),
        first_packets,
        timeline: timeline_sender,
        event_log: RoleEventLog::new(records, group.clone(), data_plane),
        active_epoch: role_sender,
    };
    subsystem.spawn_actor("takeover", parts.clock, takeover);
    let recorder = RoleRecorder {
        node: parts.process_params.node,
        group: group.name.clone(),
        control: control.clone(),
        clock: parts.clock,
        active_epoch: active_epoch.clone(),
        timeline: timeline.clone(),
        inputs: WatchedInputs::default()
            .with(active_epoch.clone())
            .with(timeline.clone())
            .with(control.watch()),
        epoch_retry: None,
        history_retry_at: None,
    };
    subsystem.spawn_actor("role-recorder", parts.clock, recorder);
    let loss_monitor = SessionLossMonitor {
        group: group.clone(),
        clock: parts.clock,
        cluster: parts.cluster.clone(),
        data_plane: parts.data_plane.clone(),
        inputs: WatchedInputs::default().with(active_epoch.clone()),
        active_epoch,
        state: LossState::default(),
    };
    subsystem.spawn_actor("session-loss", parts.clock, loss_monitor);
    (first_packet_sender, timeline)
}

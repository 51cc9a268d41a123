//! Starts the tasks that publish local events to the timelines, the control group and the state group.

use ha::FailoverHistory;
use runtime::mailbox::mailbox;
use runtime::{Mailbox, MailboxSender, Subsystem, watch};
use types::Instant;

use super::SharedHandles;
use crate::process::inputs::WatchedInputs;
use crate::records::role_events::RoleEventLog;
use crate::redundancy::standing::StandingObserver;
use crate::redundancy::takeover::{FirstForwardedPacketTime, RoleEventHandler};
use crate::replication::latency::TraceEvent;
use crate::replication::nat_port_blocks::PortBlockClaimer;
use crate::replication::publish::SessionPublisher;
use crate::roles::history::recorder::RoleChangeRecorder;
use crate::roles::history::session_loss::{SessionLossMonitor, SessionLossMonitorState};
use crate::roles::switchover::GroupRole;

/// Capacity of the queue that reports the first forwarded packet after each takeover. The sender waits when it is full.
const FIRST_PACKET_TIME_QUEUE_CAPACITY: usize = 64;

/// Starts the tasks that consume events of the data plane and the heartbeat threads. Returns each group's failover
/// timeline.
pub(super) fn start(
    parts: &SharedHandles,
    (packets, latency_trace_events): (Mailbox<forwarding::Event>, MailboxSender<TraceEvent>),
    role_events: Vec<Mailbox<vrrp::Event>>,
    subsystem: &mut Subsystem,
) -> Vec<watch::Receiver<FailoverHistory>> {
    let groups = parts.roles.iter().zip(role_events);
    let started =
        groups.map(|(role, events)| start_redundancy_group_tasks(parts, role, events, subsystem));
    let (first_forward_time_senders, timelines) = started.unzip();
    for group in parts.roles.iter() {
        let observer = StandingObserver {
            site: parts.identity.clone(),
            group: group.clone(),
            clock: parts.clock,
            cluster: parts.cluster.clone(),
            data_plane: parts.data_plane.clone(),
            inputs: WatchedInputs::default()
                .with(parts.roles.subscribe_to_changes())
                .with(parts.cluster.control.watch_committed_state()),
            accepted_packets: 0,
            sample_at: None,
        };
        subsystem.spawn_actor("standing", parts.clock, observer);
    }
    let publisher = SessionPublisher {
        data_plane_events: packets,
        cluster: parts.cluster.clone(),
        clock: parts.clock,
        first_forward_time_senders,
        latency_trace_events,
        next_latency_sample_at: Instant::START,
        was_last_publish_refused: false,
        paused_until: None,
    };
    subsystem.spawn_actor("session-publish", parts.clock, publisher);
    let port_blocks = PortBlockClaimer {
        site: parts.identity.clone(),
        cluster: parts.cluster.clone(),
        data_plane: parts.data_plane.clone(),
        provisional_blocks: std::collections::BTreeMap::new(),
        retry_at: None,
    };
    subsystem.spawn_actor("port-blocks", parts.clock, port_blocks);
    timelines
}

/// Starts the tasks of one redundancy group. Returns the sender for reports of first forwarded packets, and the group's
/// failover timeline.
fn start_redundancy_group_tasks(
    parts: &SharedHandles,
    group: &GroupRole,
    heartbeat_events: Mailbox<vrrp::Event>,
    subsystem: &mut Subsystem,
) -> (
    MailboxSender<FirstForwardedPacketTime>,
    watch::Receiver<FailoverHistory>,
) {
    let control = &parts.cluster.control;
    let (first_packet_sender, first_forwarded_packet_times) =
        mailbox(FIRST_PACKET_TIME_QUEUE_CAPACITY);
    let (timeline_sender, timeline) = watch::channel(FailoverHistory::default());
    let (role_sender, active_epoch) = watch::channel(None);
    let (records, data_plane) = (parts.records.clone(), parts.data_plane.clone());
    let takeover = RoleEventHandler {
        site: parts.identity.clone(),
        group: group.clone(),
        roles: parts.roles.clone(),
        control: control.clone(),
        heartbeat_events,
        data_plane: parts.data_plane.clone(),
        first_forwarded_packet_times,
        failover_timeline: timeline_sender,
        event_log: RoleEventLog::new(records, group.clone(), data_plane),
        active_epoch: role_sender,
    };
    subsystem.spawn_actor("takeover", parts.clock, takeover);
    let recorder = RoleChangeRecorder {
        node: parts.data_plane_process_params.node,
        group: group.name.clone(),
        vrrp_handle: group.vrrp_handle.clone(),
        control: control.clone(),
        clock: parts.clock,
        active_epoch: active_epoch.clone(),
        failover_timeline: timeline.clone(),
        inputs: WatchedInputs::default()
            .with(active_epoch.clone())
            .with(timeline.clone())
            .with(parts.roles.subscribe_to_changes())
            .with(control.watch_committed_state()),
        uncommitted_epoch_and_retry_at: None,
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
        state: SessionLossMonitorState::default(),
    };
    subsystem.spawn_actor("session-loss", parts.clock, loss_monitor);
    (first_packet_sender, timeline)
}

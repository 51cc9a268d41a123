//! Starts the tasks that publish local events to the timelines and the control group.

use context::inputs::WatchedInputs;
use context::roles::switchover::GroupRole;
use ha::FailoverHistory;
use runtime::mailbox::mailbox;
use runtime::{Mailbox, MailboxSender, Subsystem, watch};

use super::SharedHandles;
use crate::records::role_events::RoleEventLog;
use crate::redundancy::standing::StandingObserver;
use crate::redundancy::takeover::{FirstForwardedPacketTime, RoleEventHandler};
use crate::role_history::recorder::RoleChangeRecorder;
use crate::role_history::session_loss::{SessionLossMonitor, SessionLossMonitorState};

/// Capacity of the queue that reports the first forwarded packet after each takeover. The sender waits when it is full.
const FIRST_PACKET_TIME_QUEUE_CAPACITY: usize = 64;

/// Starts the tasks that consume the events of the heartbeat threads. Returns each group's sender for reports of first
/// forwarded packets, and its failover timeline.
pub(super) fn start(
    parts: &SharedHandles,
    role_events: Vec<Mailbox<vrrp::Event>>,
    subsystem: &mut Subsystem,
) -> (
    Vec<MailboxSender<FirstForwardedPacketTime>>,
    Vec<watch::Receiver<FailoverHistory>>,
) {
    let groups = parts.node.roles.iter().zip(role_events);
    let started =
        groups.map(|(role, events)| start_redundancy_group_tasks(parts, role, events, subsystem));
    let (first_forward_time_senders, timelines) = started.unzip();
    for group in parts.node.roles.iter() {
        let observer = StandingObserver {
            site: parts.node.identity.clone(),
            group: group.clone(),
            clock: parts.node.clock,
            cluster: parts.node.cluster.clone(),
            data_plane: parts.node.data_plane.clone(),
            inputs: WatchedInputs::default()
                .with(parts.node.roles.subscribe_to_changes())
                .with(parts.node.cluster.control.watch_committed_state()),
            accepted_packets: 0,
            sample_at: None,
        };
        subsystem.spawn_actor("standing", parts.node.clock, observer);
    }
    (first_forward_time_senders, timelines)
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
    let control = &parts.node.cluster.control;
    let (first_packet_sender, first_forwarded_packet_times) =
        mailbox(FIRST_PACKET_TIME_QUEUE_CAPACITY);
    let (timeline_sender, timeline) = watch::channel(FailoverHistory::default());
    let (role_sender, active_epoch) = watch::channel(None);
    let (records, data_plane) = (parts.records.clone(), parts.node.data_plane.clone());
    let takeover = RoleEventHandler {
        site: parts.node.identity.clone(),
        group: group.clone(),
        roles: parts.node.roles.clone(),
        control: control.clone(),
        heartbeat_events,
        data_plane: parts.node.data_plane.clone(),
        first_forwarded_packet_times,
        failover_timeline: timeline_sender,
        event_log: RoleEventLog::new(records, group.clone(), data_plane),
        active_epoch: role_sender,
    };
    subsystem.spawn_actor("takeover", parts.node.clock, takeover);
    let recorder = RoleChangeRecorder {
        node: parts.data_plane_process_params.node,
        group: group.name.clone(),
        vrrp_handle: group.vrrp_handle.clone(),
        control: control.clone(),
        clock: parts.node.clock,
        active_epoch: active_epoch.clone(),
        failover_timeline: timeline.clone(),
        inputs: WatchedInputs::default()
            .with(active_epoch.clone())
            .with(timeline.clone())
            .with(parts.node.roles.subscribe_to_changes())
            .with(control.watch_committed_state()),
        uncommitted_epoch_and_retry_at: None,
        history_retry_at: None,
    };
    subsystem.spawn_actor("role-recorder", parts.node.clock, recorder);
    let loss_monitor = SessionLossMonitor {
        group: group.clone(),
        clock: parts.node.clock,
        cluster: parts.node.cluster.clone(),
        data_plane: parts.node.data_plane.clone(),
        inputs: WatchedInputs::default().with(active_epoch.clone()),
        active_epoch,
        state: SessionLossMonitorState::default(),
    };
    subsystem.spawn_actor("session-loss", parts.node.clock, loss_monitor);
    (first_packet_sender, timeline)
}

//! Passes the events of a heartbeat thread on to the other actors, Raft, the failover timeline and the log.
//!
//! Raft elections depend on these events, so this actor never waits for a quorum, a queue or the disk.

use context::format;
use context::identity::NodeIdentity;
use context::roles::GroupRoles;
use context::roles::switchover::GroupRole;
use ha::{ActiveRoleExit, Failover, FailoverHistory};
use raft::ControlGroupHandle;
use runtime::{Actor, Mailbox, actor, watch};
use types::{Epoch, GroupId, Instant, PeerState};
use vrrp::{Event, NeighborReachability, StateName, Transition};

use crate::records::role_events::RoleEventLog;

/// Capacity of the queue of role and link events. The heartbeat thread never waits for it, and it fills only if the
/// consumer is stuck.
pub(crate) const EVENT_QUEUE_CAPACITY: usize = 256;

const _: () = assert!(
    vrrp::PEER_ALIVE_TIMEOUT.as_nanos() <= raft::MAX_PEER_FAILURE_DETECTION_TIME.as_nanos()
);

/// The epoch and the time at which the data plane forwarded its first packet after a takeover.
pub(crate) type FirstForwardedPacketTime = (Epoch, Instant);

pub(crate) enum RoleEventHandlerMessage {
    Heartbeat(Event),
    FirstForwardedPacketTime(FirstForwardedPacketTime),
}

/// Handles the events of one redundancy group's heartbeat thread.
pub(crate) struct RoleEventHandler {
    pub(crate) site: NodeIdentity,
    pub(crate) group: GroupRole,
    pub(crate) roles: GroupRoles,
    pub(crate) control: ControlGroupHandle,
    pub(crate) heartbeat_events: Mailbox<Event>,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) first_forwarded_packet_times: Mailbox<FirstForwardedPacketTime>,
    pub(crate) failover_timeline: watch::Sender<FailoverHistory>,
    pub(crate) event_log: RoleEventLog,
    /// The epoch in which this node is active; `None` on standby.
    pub(crate) active_epoch: watch::Sender<Option<Epoch>>,
}

impl Actor for RoleEventHandler {
    type Message = RoleEventHandlerMessage;

    async fn receive(&mut self) -> Option<RoleEventHandlerMessage> {
        // Cancel safe: a message is consumed only when its branch completes.
        tokio::select! {
            event = self.heartbeat_events.next() => event.map(RoleEventHandlerMessage::Heartbeat),
            Some(first) = self.first_forwarded_packet_times.next() => Some(RoleEventHandlerMessage::FirstForwardedPacketTime(first)),
        }
    }

    async fn handle(&mut self, event: actor::Event<RoleEventHandlerMessage>, _: Instant) {
        match event {
            actor::Event::Message(RoleEventHandlerMessage::Heartbeat(event)) => {
                self.handle_heartbeat_event(event);
            }
            actor::Event::Message(RoleEventHandlerMessage::FirstForwardedPacketTime((
                epoch,
                at,
            ))) => {
                self.failover_timeline
                    .send_modify(|it| it.record_first_packet(epoch, at));
            }
            actor::Event::Started | actor::Event::Deadline => {}
        }
    }

    /// Handles the heartbeat thread's remaining events, including its last transition after the shutdown signal.
    async fn stop(mut self) {
        while let Some(event) = self.heartbeat_events.next().await {
            self.handle_heartbeat_event(event);
        }
        self.control.set_peer_alive(false);
    }
}

impl RoleEventHandler {
    fn handle_heartbeat_event(&mut self, event: Event) {
        match event {
            Event::StatusChanged => self.handle_status_change(),
            Event::Transition(transition) => {
                self.data_plane.fabric().recheck_links();
                self.handle_transition(transition);
            }
            Event::EpochRaised { from, to } => self.handle_epoch_raised(from, to),
            Event::Conflict {
                local_epoch,
                peer_epoch,
            } => {
                tracing::warn!(%local_epoch, %peer_epoch, "the peer is active too, under a lower epoch");
                self.event_log.record_dual_active(false);
            }
            Event::HandedOver { after } => {
                tracing::info!(?after, "another node has taken the role");
            }
            Event::ConflictOver => {
                tracing::info!("dual-active conflict resolved");
                self.event_log.record_dual_active(true);
            }
            Event::HeartbeatSendFailed { link, local, error } => {
                tracing::warn!(%link, %local, %error, "cannot send heartbeats on this HA link");
            }
            Event::AdvertsMissing { peer } => {
                tracing::warn!(%peer, "the peer is active but its adverts reach no interface");
            }
            Event::Neighbor {
                address,
                reachability,
            } => {
                if reachability == NeighborReachability::Lost {
                    tracing::warn!(event = "neighbor-lost", %address, "a tracked neighbour does not answer");
                } else {
                    tracing::info!(%address, %reachability, "tracked neighbour");
                }
            }
            Event::LinkState { device, up } => {
                self.data_plane.fabric().recheck_links();
                tracing::info!(device, up, "link");
                self.event_log.record_link_change(device, up);
            }
            // All groups see the same HA links, so only the first group handles these events.
            Event::HaLink { .. } | Event::FailedPeerAddresses(_)
                if self.group.id != GroupId::First => {}
            Event::HaLink { name, up, rtt } => tracing::info!(%name, up, ?rtt, "HA link"),
            Event::FailedPeerAddresses(ends) => {
                self.data_plane.fabric().set_dead_ha_links(&ends);
                self.control.set_unreachable_addresses(ends);
            }
            Event::Lateness { delay, at } => {
                tracing::debug!(?delay, %at, "heartbeat thread was late");
            }
        }
    }

    /// Reports the peer's liveness to Raft, and wakes the other actors.
    fn handle_status_change(&self) {
        if self.group.id == GroupId::First {
            let status = self.group.vrrp_handle.status();
            let peer = status.peer.filter(|_| status.is_peer_alive);
            let is_alive = peer.is_some_and(|it| it.state != PeerState::Initialize);
            self.control.set_peer_alive(is_alive);
        }
        self.roles.notify_change();
    }

    fn handle_transition(&self, transition: Transition) {
        let (from, to, epoch) = (transition.from, transition.to, transition.epoch);
        let status = self.group.vrrp_handle.status();
        let cause = format::describe_transition_cause(
            transition.cause,
            &self.site,
            (&status, &self.data_plane),
        );
        let cause = match transition.dual_active {
            Some(report) => format!("{report}: {cause}"),
            None => cause,
        };
        tracing::info!(%from, %to, %epoch, cause, group = %self.group.name, "redundancy group");
        self.event_log.record_transition((from, to), epoch, &cause);
        if to != StateName::Active {
            self.active_epoch.send(None);
            if from == StateName::Active {
                let departure = ActiveRoleExit {
                    epoch,
                    cause,
                    reason: format::failover_reason(&transition),
                    decided_at: transition.decided_at,
                };
                self.failover_timeline
                    .send_modify(|it| it.record_role_exit(departure));
            }
            return;
        }
        self.active_epoch.send(Some(epoch));
        let reason = format::failover_reason(&transition);
        // In a switchover, the peer's last message is its resignation.
        let planned = reason.filter(|it| it.is_planned());
        let resigned = planned.map(|_| transition.detected_at);
        let takeover = Failover {
            epoch,
            cause,
            reason,
            last_heard: resigned.or(transition.active_last_seen_at),
            detected: transition.detected_at,
            decided: transition.decided_at,
            programmed: transition
                .forwarding_toggled_at
                .unwrap_or(transition.decided_at),
            announced: transition.first_announcement_sent_at,
            first_packet: None,
            sessions: self.data_plane.status().counters().sessions,
        };
        self.failover_timeline
            .send_modify(|it| it.record_takeover(takeover));
    }

    /// Records that this node stays active in a newer epoch, in the event log and the failover timeline.
    fn handle_epoch_raised(&self, from: Epoch, epoch: Epoch) {
        tracing::info!(%from, to = %epoch, "active under a newer epoch");
        self.active_epoch.send(Some(epoch));
        let now = self.group.clock.now();
        let cause = "a newer epoch was known, and this node stays active";
        self.event_log
            .record_transition((StateName::Active, StateName::Active), epoch, cause);
        let takeover = Failover {
            epoch,
            cause: cause.to_owned(),
            reason: None,
            last_heard: None,
            detected: now,
            decided: now,
            programmed: now,
            announced: None,
            first_packet: None,
            sessions: self.data_plane.status().counters().sessions,
        };
        self.failover_timeline
            .send_modify(|it| it.record_takeover(takeover));
    }
}

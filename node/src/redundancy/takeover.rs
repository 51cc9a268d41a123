//! Handles the non-urgent work after the heartbeat thread changes a role: the failover timeline, the control
//! group's record and the log.

use ha::{Departure, Failover};
use raft::Control;
use raft_state::{ControlCommand, ControlOutcome};
use runtime::{Clock, Mailbox, MailboxSender, watch};
use types::{Epoch, GroupId, Name, NodeId};
use vrrp::{Event, NeighborReachability, StateName, Transition};

use crate::process::format;
use crate::process::site::NodeIdentity;
use crate::records::role_events::RoleEventLog;
use crate::roles::history::timeline::TimelineEvent;
use crate::roles::switchover::Role;

/// Capacity of the queue of role and link events. The heartbeat thread never waits for it, and it fills only if the
/// consumer is stuck.
pub(crate) const EVENT_QUEUE_CAPACITY: usize = 256;
/// Delay between attempts to record the active role in the control group.
const RETRY_INTERVAL: std::time::Duration = std::time::Duration::from_millis(500);

/// Handles the events of one redundancy group's heartbeat thread.
pub(crate) struct RoleEventHandler {
    pub(crate) site: NodeIdentity,
    pub(crate) clock: Clock,
    pub(crate) group: Role,
    pub(crate) control: Control,
    pub(crate) events: Mailbox<Event>,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) timeline: MailboxSender<TimelineEvent>,
    pub(crate) event_log: RoleEventLog,
    /// The epoch in which this node is active, published for recording in the control group.
    pub(crate) role: watch::Sender<Option<Epoch>>,
}

impl RoleEventHandler {
    /// Handles events until the heartbeat thread ends.
    pub(crate) async fn run(mut self) {
        while let Some(event) = self.events.next().await {
            match event {
                Event::Transition(transition) => {
                    self.data_plane.fabric().recheck_links();
                    self.transition(transition).await;
                }
                Event::EpochRaised { from, to } => {
                    tracing::info!(%from, %to, "active under a newer epoch");
                    self.role.send(Some(to));
                    self.record_new_epoch(to).await;
                }
                Event::Conflict {
                    local_epoch,
                    peer_epoch,
                } => {
                    tracing::warn!(%local_epoch, %peer_epoch, "the peer is active too, under a lower epoch");
                    self.event_log.conflict(false);
                }
                Event::HandedOver { after } => {
                    tracing::info!(?after, "another node has taken the role");
                }
                Event::ConflictOver => {
                    tracing::info!("dual-active conflict resolved");
                    self.event_log.conflict(true);
                }
                Event::AdvertsMissing { peer } => {
                    tracing::warn!(%peer, "the peer is active but its adverts reach no interface");
                }
                Event::Neighbor {
                    address,
                    reachability: NeighborReachability::Lost,
                } => {
                    tracing::warn!(event = "neighbor-lost", %address, "a tracked neighbour does not answer");
                }
                Event::Neighbor {
                    address,
                    reachability,
                } => {
                    tracing::info!(%address, %reachability, "tracked neighbour");
                }
                Event::LinkState { device, up } => {
                    self.data_plane.fabric().recheck_links();
                    tracing::info!(device, up, "link");
                    self.event_log.link(device, up);
                }
                // All groups see the same HA links, so only the first group handles these events.
                Event::HaLink { .. } | Event::FailedPeerAddresses(_)
                    if self.group.id != GroupId::First => {}
                Event::HaLink { name, up, rtt } => {
                    tracing::info!(%name, up, ?rtt, "HA link");
                }
                Event::FailedPeerAddresses(ends) => {
                    self.data_plane.fabric().set_dead_links(&ends);
                    self.control.set_unreachable_addresses(ends);
                }
                Event::Lateness { by, at } => {
                    tracing::debug!(?by, %at, "heartbeat thread was late");
                }
            }
        }
    }

    async fn transition(&self, transition: Transition) {
        let Transition {
            from,
            to,
            epoch,
            cause,
            ..
        } = transition;
        let cause = format::cause(
            cause,
            &self.site,
            (&self.group.redundancy.status(), &self.data_plane),
        );
        let cause = match transition.dual_active {
            Some(report) => format!("{report}: {cause}"),
            None => cause,
        };
        tracing::info!(%from, %to, %epoch, cause, group = %self.group.name, "redundancy group");
        self.event_log.transition((from, to), epoch, &cause);
        if to != StateName::Active {
            self.role.send(None);
            if from == StateName::Active {
                let departure = Departure {
                    epoch,
                    cause,
                    reason: format::reason(&transition),
                    decided: transition.decided_at,
                };
                self.send_to_timeline(TimelineEvent::Left(departure)).await;
            }
            return;
        }
        self.role.send(Some(epoch));
        let reason = format::reason(&transition);
        // In a switchover, the peer's last message is its resignation.
        let resigned = reason
            .filter(|it| it.is_planned())
            .map(|_| transition.detected_at);
        let timeline = Failover {
            epoch,
            cause,
            reason,
            last_heard: resigned.or(transition.last_seen_at),
            detected: transition.detected_at,
            decided: transition.decided_at,
            programmed: transition.gate_at.unwrap_or(transition.decided_at),
            announced: transition.announced_at,
            first_packet: None,
            sessions: self.data_plane.status().counts().sessions,
        };
        self.send_to_timeline(TimelineEvent::TookOver(timeline))
            .await;
    }

    /// Records that this node stays active in a newer epoch, in the event log and the failover timeline.
    async fn record_new_epoch(&self, epoch: Epoch) {
        let (now, cause) = (
            self.clock.now(),
            "a newer epoch was known, and this node stays active",
        );
        self.event_log
            .transition((StateName::Active, StateName::Active), epoch, cause);
        let timeline = Failover {
            epoch,
            cause: cause.to_owned(),
            reason: None,
            last_heard: None,
            detected: now,
            decided: now,
            programmed: now,
            announced: None,
            first_packet: None,
            sessions: self.data_plane.status().counts().sessions,
        };
        self.send_to_timeline(TimelineEvent::TookOver(timeline))
            .await;
    }

    async fn send_to_timeline(&self, event: TimelineEvent) {
        if self.timeline.send(event).await.is_err() {
            tracing::error!("the failover timeline task has stopped");
        }
    }
}

/// Records this node's active epoch in the control group, retrying while there is no quorum. Records it again if a new
/// cluster generation discards the record.
pub(crate) async fn record_roles(
    node: NodeId,
    group: Name,
    control: Control,
    clock: Clock,
    mut role: watch::Receiver<Option<Epoch>>,
) {
    let mut committed = control.watch();
    loop {
        // Propose only after catching up, because old state may lack the record. Read this flag before the role.
        let has_caught_up = control.has_caught_up();
        let recorded = committed.get_and_update().role(&group);
        let taken = *role.get_and_update();
        let missing = taken.filter(|taken| recorded.is_none_or(|role| role.epoch < *taken));
        let mut retry_at = missing.map(|_| clock.now() + RETRY_INTERVAL);
        if let Some(epoch) = missing.filter(|_| has_caught_up) {
            let command = ControlCommand::TakeRole {
                group: group.clone(),
                node,
                epoch,
            };
            match control.propose(command).await {
                Ok(ControlOutcome::RoleTaken) => {}
                // The control group's epoch reaches the heartbeat thread through `reconcile`.
                Ok(refused) => {
                    tracing::warn!(%epoch, %refused, "the control group rejected the role record");
                }
                Err(error) if error.is_retryable() => {
                    tracing::debug!(%epoch, %error, "cannot record the role; retrying");
                }
                // The control group has stopped; the node keeps forwarding.
                Err(error) => {
                    tracing::error!(%epoch, %error, "the role cannot be recorded");
                    retry_at = None;
                }
            }
        }
        // Cancel safe: all branches only wait.
        let is_over = tokio::select! {
            changed = role.changed() => changed.is_err(),
            () = clock.wait_until(retry_at) => false,
            Ok(()) = committed.changed(), if missing.is_none() => false,
        };
        if is_over {
            return;
        }
    }
}

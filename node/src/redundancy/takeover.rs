//! Handles the non-urgent work after the heartbeat thread changes a role: the failover timeline, the control
//! group's record and the log.

use ha::{Departure, Failover};
use raft::Control;
use raft_state::{ControlCommand, ControlOutcome};
use runtime::{Clock, Mailbox, Outlet};
use tokio::sync::watch;
use types::{Epoch, GroupId, Name, NodeId};
use vrrp::{Event, Standing, StateName, Transition};

use crate::process::format;
use crate::process::site::Site;
use crate::records::role_events::RoleEventLog;
use crate::roles::history::timeline::TimelineEvent;
use crate::roles::switchover::Role;

/// Role changes and link changes under way; the heartbeat thread never waits, and a queue this long
/// would mean that the node has stopped listening to itself.
pub(crate) const BOUND: usize = 256;
/// Between two attempts to record a role.
const RETRY_INTERVAL: std::time::Duration = std::time::Duration::from_millis(500);

/// Listens to the heartbeat thread.
pub(crate) struct Takeover {
    pub(crate) site: Site,
    pub(crate) clock: Clock,
    pub(crate) group: Role,
    pub(crate) control: Control,
    pub(crate) events: Mailbox<Event>,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) film: Outlet<TimelineEvent>,
    pub(crate) event_log: RoleEventLog,
    /// The role that this node has, to be recorded.
    pub(crate) role: watch::Sender<Option<Epoch>>,
}

impl Takeover {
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
                    self.role.send_replace(Some(to));
                    self.went_on(to).await;
                }
                Event::Conflict { ours, theirs } => {
                    tracing::warn!(%ours, %theirs, "the peer is active too, under a lower epoch");
                    self.event_log.conflict(false);
                }
                Event::HandedOver { after } => {
                    tracing::info!(?after, "another node has taken the role");
                }
                Event::ConflictOver => {
                    tracing::info!("dual-active conflict resolved");
                    self.event_log.conflict(true);
                }
                Event::AdvertsUnheard { peer } => {
                    tracing::warn!(%peer, "the peer is active but its adverts reach no interface");
                }
                Event::Neighbor {
                    address,
                    standing: Standing::Lost,
                } => {
                    tracing::warn!(event = "neighbor-lost", %address, "a tracked neighbour does not answer");
                }
                Event::Neighbor { address, standing } => {
                    tracing::info!(%address, %standing, "tracked neighbour");
                }
                Event::LinkState { device, up } => {
                    self.data_plane.fabric().recheck_links();
                    tracing::info!(device, up, "link");
                    self.event_log.link(device, up);
                }
                // All groups see the same of them.
                Event::HaLink { .. } | Event::DeadWays(_) if self.group.id != GroupId::First => {}
                Event::HaLink { name, up, rtt } => {
                    tracing::info!(%name, up, ?rtt, "HA link");
                }
                Event::DeadWays(ends) => {
                    self.data_plane.fabric().set_dead_links(&ends);
                    self.control.ways_are_dead(ends);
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
            self.role.send_replace(None);
            if from == StateName::Active {
                let departure = Departure {
                    epoch,
                    cause,
                    reason: format::reason(&transition),
                    decided: transition.decided_at,
                };
                self.tell(TimelineEvent::Left(departure)).await;
            }
            return;
        }
        self.role.send_replace(Some(epoch));
        let reason = format::reason(&transition);
        // In a switchover, the peer's last message is its resignation.
        let resigned = reason
            .filter(|it| it.is_planned())
            .map(|_| transition.detected_at);
        let film = Failover {
            epoch,
            cause,
            reason,
            last_heard: resigned.or(transition.last_heard_at),
            detected: transition.detected_at,
            decided: transition.decided_at,
            programmed: transition.gate_at.unwrap_or(transition.decided_at),
            announced: transition.announced_at,
            first_packet: None,
            sessions: self.data_plane.status().counts().sessions,
        };
        self.tell(TimelineEvent::TookOver(film)).await;
    }

    /// This node keeps the role, and the epoch that follows is to be found on record as well.
    async fn went_on(&self, epoch: Epoch) {
        let (now, cause) = (
            self.clock.now(),
            "a newer epoch was known, and this node stays active",
        );
        self.event_log
            .transition((StateName::Active, StateName::Active), epoch, cause);
        let film = Failover {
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
        self.tell(TimelineEvent::TookOver(film)).await;
    }

    async fn tell(&self, scene: TimelineEvent) {
        if self.film.send(scene).await.is_err() {
            tracing::error!("the failover timeline task has stopped");
        }
    }
}

/// Records the role that this node has, however long there is no quorum. What was agreed on may give way to another
/// lineage, with that record: then it is made again.
pub(crate) async fn record_roles(
    node: NodeId,
    group: Name,
    control: Control,
    clock: Clock,
    mut role: watch::Receiver<Option<Epoch>>,
) {
    let mut agreed = control.watch();
    loop {
        // What was agreed on long ago is no news, and is read before the role.
        let knows = control.has_caught_up();
        let recorded = agreed.borrow_and_update().role(&group);
        let taken = *role.borrow_and_update();
        let missing = taken.filter(|taken| recorded.is_none_or(|role| role.epoch < *taken));
        let mut rests = missing.map(|_| clock.now() + RETRY_INTERVAL);
        if let Some(epoch) = missing.filter(|_| knows) {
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
                // The node outlives its control group, and forwards.
                Err(error) => {
                    tracing::error!(%epoch, %error, "the role cannot be recorded");
                    rests = None;
                }
            }
        }
        // Cancel safe: all only wait.
        let is_over = tokio::select! {
            changed = role.changed() => changed.is_err(),
            () = clock.wait_until(rests) => false,
            Ok(()) = agreed.changed(), if missing.is_none() => false,
        };
        if is_over {
            return;
        }
    }
}

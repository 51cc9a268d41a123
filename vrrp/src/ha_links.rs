//! Sends each heartbeat on all HA links and accepts the newest one received.

mod failure_detection;
mod loss;
mod one_link;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::os::fd::BorrowedFd;
use std::time::Duration;

use types::{Instant, NodeId};
use vrrp_machine::{HeartbeatState, Priority};
use wire::heartbeat::{Codec, DecodeError, HeartbeatFields};

use crate::event::Event;
use crate::link::{HeartbeatFreshness, LinkTracker};
use crate::plan::{GroupPlan, HaLinkPlan, StartError};
use crate::status::LinkStatus;

use failure_detection::FailureDetector;
use one_link::{HaLink, SocketRead};

/// The longest time between two heartbeats. Fast failure detection waits for two of them.
const MAX_SEND_INTERVAL: Duration = Duration::from_millis(20);
/// How long a heartbeat with a wrong signature shows that the nodes have different keys.
const KEY_MISMATCH_LIFETIME: Duration = Duration::from_secs(1);

/// A received heartbeat that is newer than all earlier ones on any link.
#[derive(Debug)]
pub(crate) struct NewHeartbeat {
    pub(crate) peer_state: HeartbeatState,
    /// When the heartbeat was sent, on the peer's clock.
    pub(crate) sent_unix_ns: u64,
    /// The source addresses of the peer's advertisements, if they have changed.
    pub(crate) changed_advert_sources: Option<Vec<IpAddr>>,
}

#[derive(Debug)]
pub(crate) enum HeartbeatReadResult {
    Heartbeat(NewHeartbeat),
    /// A duplicate, an invalid datagram or an error was read, which only updated the link's state. More datagrams may
    /// be pending.
    Consumed,
    Empty,
}

/// The heartbeat sockets and state of all of a group's HA links.
#[derive(Debug)]
pub(crate) struct HaLinks {
    links: Vec<HaLink>,
    peer: Option<NodeId>,
    codec: Codec,
    /// The interval that heartbeats announce, on which the peer bases its timeout.
    interval: Duration,
    /// The heartbeat interval on which the timeout is based while the peer's process is stalled; see
    /// [`GroupPlan::heartbeat_interval_for_stalled_peer`].
    stall_interval: Duration,
    peer_interval: Duration,
    failure_detector: FailureDetector,
    boot: u64,
    sequence: u64,
    /// The incarnation and sequence number of the peer's newest heartbeat on any link.
    newest_heartbeat: Option<(u64, u64)>,
    peer_sources: Vec<IpAddr>,
    /// When the last heartbeat with a wrong signature arrived; `None` after a valid one.
    wrong_signature_at: Option<Instant>,
    next_send_at: Instant,
    /// Whether the next heartbeat answers one of the peer.
    is_answering: bool,
    datagram: Vec<u8>,
}

impl HaLinks {
    /// Opens a socket for each link. `boot` identifies this incarnation of the process.
    pub(crate) fn open(plan: &GroupPlan, boot: u64) -> Result<Self, StartError> {
        let key = plan.heartbeat_key.clone();
        let mut links = Self {
            links: Vec::new(),
            peer: plan.peer,
            codec: Codec::new(&plan.cluster_name, plan.group.as_str(), key),
            interval: plan.heartbeat_interval(),
            stall_interval: plan.heartbeat_interval_for_stalled_peer(),
            peer_interval: Duration::ZERO,
            failure_detector: FailureDetector::default(),
            boot,
            sequence: 0,
            newest_heartbeat: None,
            peer_sources: Vec::new(),
            wrong_signature_at: None,
            next_send_at: Instant::START,
            is_answering: false,
            datagram: Vec::with_capacity(256),
        };
        links.add(&plan.links)?;
        Ok(links)
    }

    pub(crate) fn add(&mut self, plans: &[HaLinkPlan]) -> Result<(), StartError> {
        for plan in plans {
            self.links.push(HaLink::open(plan, self.boot)?);
        }
        Ok(())
    }

    /// Sets the expected peer. If it is a different node, all state from the previous peer's heartbeats is discarded.
    pub(crate) fn set_expected_peer(&mut self, peer: Option<NodeId>) {
        if peer.is_some() && peer != self.peer {
            self.newest_heartbeat = None;
            self.peer_sources.clear();
            for link in &mut self.links {
                link.tracker = LinkTracker::new(self.boot);
            }
        }
        self.peer = peer;
    }

    /// Applies the heartbeat and stall intervals of `plan` from the next heartbeat on.
    pub(crate) fn set_timers(&mut self, plan: &GroupPlan) {
        (self.interval, self.stall_interval) = (
            plan.heartbeat_interval(),
            plan.heartbeat_interval_for_stalled_peer(),
        );
    }

    pub(crate) fn sends_heartbeats(&self) -> bool {
        self.peer.is_some() && !self.links.is_empty()
    }

    /// The time between two heartbeats. It may be shorter than the announced interval, which detects a failed link or a
    /// closed socket sooner without changing the peer's node timeout.
    fn send_interval(&self) -> Duration {
        self.peer_send_interval().min(MAX_SEND_INTERVAL)
    }

    /// The longest time between two heartbeats of a peer of any release.
    pub(crate) fn peer_send_interval(&self) -> Duration {
        if self.links.len() > 1 {
            self.interval
                .min(failure_detection::MAX_MULTILINK_HEARTBEAT_INTERVAL)
        } else {
            self.interval
        }
    }

    pub(crate) fn is_send_due(&self, now: Instant) -> bool {
        self.sends_heartbeats() && now >= self.next_send_at
    }

    /// Makes the next heartbeat due if it is nearly due. The standby calls this for each heartbeat of the active node, and
    /// so needs no wake-ups of its own. It answers every second one, if its announced interval allows that.
    pub(crate) fn answer_heartbeat(&mut self, now: Instant) {
        if self.next_send_at <= now + self.send_interval() / 2 {
            (self.next_send_at, self.is_answering) = (now, true);
        }
    }

    pub(crate) fn skip_heartbeat(&mut self, now: Instant) {
        self.next_send_at = now + self.send_interval();
    }

    /// Sends one heartbeat on every link, if there is a peer.
    pub(crate) fn send(&mut self, claim: HeartbeatState, vrrp_sources: Vec<IpAddr>, now: Instant) {
        if !self.sends_heartbeats() {
            return;
        }
        let interval = self.send_interval();
        self.next_send_at = now
            + if std::mem::take(&mut self.is_answering) {
                // The margin lets the peer's heartbeat arrive first.
                (interval * 2).min(self.peer_send_interval()) + interval / 8
            } else {
                interval
            };
        self.sequence += 1;
        let mut datagram = HeartbeatFields {
            node: claim.node,
            state: claim.state,
            priority: claim.priority.get(),
            priority_penalty: claim.lost,
            switchover_reason: claim.parting,
            epoch: claim.epoch,
            // The peer rejects an echo that is older than six of these intervals, and an older release sends rarely.
            interval: self.interval.max(self.peer_interval / 4),
            incarnation: self.boot,
            sequence: self.sequence,
            sent_at_ns: now.as_nanos(),
            echo: None,
            vrrp_sources,
        };
        for link in &mut self.links {
            datagram.echo = link.tracker.echo_for_next_heartbeat(now);
            self.codec.encode(&datagram, &mut self.datagram);
            link.send(&self.datagram);
        }
    }

    pub(crate) fn read_next(
        &mut self,
        index: usize,
        buffer: &mut [u8],
        now: Instant,
    ) -> HeartbeatReadResult {
        let Some(link) = self.links.get_mut(index) else {
            return HeartbeatReadResult::Empty;
        };
        let length = match link.receive(buffer) {
            SocketRead::Datagram(length) => length,
            SocketRead::PortUnreachable => return HeartbeatReadResult::Consumed,
            SocketRead::Nothing => return HeartbeatReadResult::Empty,
        };
        let bytes = buffer.get(..length).unwrap_or(&[]);
        let decoded = self.codec.decode(bytes);
        self.wrong_signature_at = matches!(decoded, Err(DecodeError::Signature)).then_some(now);
        let decoded = decoded.ok();
        let Some(datagram) = decoded.filter(|it| self.peer.is_none_or(|peer| peer == it.node))
        else {
            link.rejected_datagrams += 1;
            return HeartbeatReadResult::Consumed;
        };
        match link.tracker.accept(&datagram, now) {
            Ok(taken) if self.is_newest_heartbeat(&datagram, taken) => {
                HeartbeatReadResult::Heartbeat(self.accept_heartbeat(datagram))
            }
            Ok(_) | Err(_) => HeartbeatReadResult::Consumed,
        }
    }

    /// Whether the HA links deliver heartbeats that are signed with another key.
    pub(crate) fn has_key_mismatch(&self, now: Instant) -> bool {
        self.wrong_signature_at
            .is_some_and(|at| now < at + KEY_MISMATCH_LIFETIME)
    }

    /// Whether `datagram` is the newest heartbeat so far. Each one arrives on every link, and late on a slow one, but
    /// must count only once.
    fn is_newest_heartbeat(&self, datagram: &HeartbeatFields, taken: HeartbeatFreshness) -> bool {
        let this = (datagram.incarnation, datagram.sequence);
        self.newest_heartbeat.is_none_or(|newest| {
            this > newest
                || (datagram.incarnation < newest.0 && taken == HeartbeatFreshness::Proven)
        })
    }

    fn accept_heartbeat(&mut self, datagram: HeartbeatFields) -> NewHeartbeat {
        self.newest_heartbeat = Some((datagram.incarnation, datagram.sequence));
        self.peer_interval = datagram.interval;
        let mut links = self.links.iter();
        let hears_us = links.any(|link| link.tracker.is_bidirectional());
        let changed_advert_sources = (datagram.vrrp_sources != self.peer_sources).then(|| {
            self.peer_sources.clone_from(&datagram.vrrp_sources);
            datagram.vrrp_sources
        });
        NewHeartbeat {
            peer_state: HeartbeatState {
                node: datagram.node,
                state: datagram.state,
                epoch: datagram.epoch,
                priority: Priority::from_advert(datagram.priority),
                lost: datagram.priority_penalty,
                parting: datagram.switchover_reason,
                hears_us,
                boot: datagram.incarnation,
            },
            sent_unix_ns: datagram.incarnation.saturating_add(datagram.sent_at_ns),
            changed_advert_sources,
        }
    }

    /// Extends the links' timeouts if the local thread was late, so that unread heartbeats do not count as missing.
    pub(crate) fn compensate_for_late_wakeup(&mut self, late: Duration, now: Instant) {
        if late >= self.interval {
            for link in &mut self.links {
                link.tracker.compensate_for_late_wakeup(now);
            }
        }
    }

    /// Checks every link's timeout. Returns whether any link is up, and the links whose state changed.
    pub(crate) fn check_timeouts(&mut self, now: Instant) -> (bool, Vec<Event>) {
        let mut any = false;
        let mut changes = Vec::new();
        for link in &mut self.links {
            link.tracker.tolerate_peer_stalls(self.stall_interval);
            let (up, change) = link.check_timeout(now);
            any |= up;
            changes.extend(link.unreported_send_failure.take());
            changes.extend(change);
        }
        (any, changes)
    }

    /// Marks all links down without waiting for their timeouts.
    pub(crate) fn time_out(&mut self) {
        for link in &mut self.links {
            link.tracker.time_out();
        }
    }

    pub(crate) fn is_up(&self, index: usize) -> bool {
        self.links.get(index).is_some_and(|it| it.tracker.is_up())
    }

    /// Pings the peer's kernel on every link that is up.
    pub(crate) fn ping_peer(&mut self) {
        for link in self.links.iter_mut().filter(|it| it.tracker.is_up()) {
            link.repeat_ping();
        }
    }

    /// Whether the peer's kernel has answered a ping since the last call, on a link that is up.
    pub(crate) fn take_ping_reply(&mut self) -> bool {
        let mut any = false;
        for link in &mut self.links {
            any |= std::mem::take(&mut link.has_new_ping_reply) && link.tracker.is_up();
        }
        any
    }

    /// The peer's addresses on links that have failed while others work; `None` if that set is unchanged.
    pub(crate) fn failed_peer_addresses(&mut self, now: Instant) -> Option<BTreeSet<IpAddr>> {
        let boot = self.newest_heartbeat.map_or(0, |(boot, _)| boot);
        self.failure_detector
            .update(&self.links.iter().map(|link| link.sample(boot)), now)
    }

    /// When the next heartbeat or ping is due, or a link times out.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let silent = self.links.iter().filter_map(HaLink::next_deadline);
        let send = self.sends_heartbeats().then_some(self.next_send_at);
        silent.chain(send).min()
    }

    pub(crate) const fn len(&self) -> usize {
        self.links.len()
    }

    pub(crate) fn poll_fds(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.links.iter().flat_map(HaLink::poll_fds)
    }

    /// Whether the peer's kernel has reported that the peer process is gone.
    pub(crate) fn is_peer_port_unreachable(&self) -> bool {
        self.links
            .iter()
            .any(|link| link.tracker.is_peer_port_unreachable())
    }

    pub(crate) fn status(&self) -> Vec<LinkStatus> {
        self.links.iter().map(HaLink::status).collect()
    }
}

#[cfg(test)]
mod tests;

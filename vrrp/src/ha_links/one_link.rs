//! One HA link: its sockets, the state of the peer's end, and its counters.

use std::io;
use std::os::fd::BorrowedFd;

use types::Instant;
use wire::icmp::EchoCodec;

use super::failure_detection::LinkProgressSample;
use super::loss::RecentLoss;
use crate::event::Event;
use crate::link::LinkTracker;
use crate::peer_socket::PeerSocket;
use crate::plan::{HaLinkPlan, StartError};
use crate::status::LinkStatus;

const MAX_ICMP_READS_PER_CALL: usize = 16;

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub(super) struct HaLink {
    plan: HaLinkPlan,
    port: PeerSocket,
    pub(super) tracker: LinkTracker,
    /// Pings the peer's kernel. `None` if no raw socket is available; a stalled peer process then counts as dead.
    pinger: Option<PeerPinger>,
    pub(super) has_new_ping_reply: bool,
    sent: u64,
    send_errors: u64,
    /// Whether the last heartbeat could not be sent.
    send_failed: bool,
    pub(super) unreported_send_failure: Option<Event>,
    /// The number of datagrams that failed authentication or came from a node other than the peer.
    pub(super) rejected_datagrams: u64,
    /// Whether a port unreachable error is pending. It takes effect once all earlier heartbeats have been read.
    refusal_pending: bool,
    reported_up: bool,
    up_transitions: u64,
    recent_loss: RecentLoss,
}

/// Pings the peer's kernel over a link whose heartbeats are overdue.
///
/// A process that waits for the CPU on a busy machine looks dead for a few tens of milliseconds. Its kernel still
/// answers an echo request at once, and would answer a heartbeat with "port unreachable" if the process were gone. An
/// echo reply without that error therefore shows that the process exists, and briefly extends the timeout; a dead
/// machine sends no reply.
#[derive(Debug)]
struct PeerPinger {
    port: PeerSocket,
    echo: EchoCodec,
    sequence: u16,
}

pub(super) enum SocketRead {
    Datagram(usize),
    /// The peer's kernel returned port unreachable. More datagrams may be pending.
    PortUnreachable,
    Nothing,
}

impl HaLink {
    /// Opens the link's sockets. `boot` identifies this incarnation of the process.
    pub(super) fn open(plan: &HaLinkPlan, boot: u64) -> Result<Self, StartError> {
        let port = PeerSocket::open_heartbeat(plan);
        Ok(Self {
            port: port.map_err(|cause| StartError::Link {
                link: plan.name.clone(),
                local: plan.local,
                cause,
            })?,
            pinger: PeerPinger::open(plan, boot),
            plan: plan.clone(),
            tracker: LinkTracker::new(boot),
            has_new_ping_reply: false,
            sent: 0,
            send_errors: 0,
            send_failed: false,
            unreported_send_failure: None,
            rejected_datagrams: 0,
            refusal_pending: false,
            reported_up: false,
            up_transitions: 0,
            recent_loss: RecentLoss::default(),
        })
    }

    /// Sends a heartbeat. A port unreachable error for an earlier heartbeat makes the send fail, so it is retried once.
    pub(super) fn send(&mut self, datagram: &[u8]) {
        let mut sent = self.port.send(datagram);
        if let Err(error) = &sent
            && error.kind() == io::ErrorKind::ConnectionRefused
        {
            self.tracker.on_port_unreachable();
            sent = self.port.send(datagram);
        }
        match sent {
            Ok(()) => {
                self.sent += 1;
                self.send_failed = false;
            }
            Err(error) => {
                self.send_errors += 1;
                if !std::mem::replace(&mut self.send_failed, true) {
                    self.unreported_send_failure = Some(Event::HeartbeatSendFailed {
                        link: self.plan.name.clone(),
                        local: self.plan.local,
                        error: error.to_string(),
                    });
                }
            }
        }
    }

    /// Reads pending echo replies, and then the next heartbeat.
    pub(super) fn receive(&mut self, buffer: &mut [u8]) -> SocketRead {
        self.read_echo_replies(buffer);
        match self.port.receive(buffer) {
            Ok(length) => SocketRead::Datagram(length),
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                self.refusal_pending = true;
                SocketRead::PortUnreachable
            }
            Err(_) => {
                // The kernel reports the error ahead of heartbeats that arrived earlier.
                if std::mem::take(&mut self.refusal_pending) {
                    self.tracker.on_port_unreachable();
                }
                SocketRead::Nothing
            }
        }
    }

    /// Checks the link's timeout. Returns whether the link is up, and the change if its state differs from the last
    /// report.
    pub(super) fn check_timeout(&mut self, now: Instant) -> (bool, Option<Event>) {
        self.ping_if_due(now);
        self.recent_loss.update(self.tracker.counts, now);
        let up = self.tracker.check_timeout(now);
        let has_changed = up != self.reported_up;
        self.reported_up = up;
        self.up_transitions += u64::from(has_changed && up);
        let change = has_changed.then(|| Event::HaLink {
            name: self.plan.name.clone(),
            up,
            rtt: self.tracker.rtt(),
        });
        (up, change)
    }

    /// The link's progress in the peer's incarnation `boot`, for comparison with the other links.
    pub(super) fn sample(&self, boot: u64) -> LinkProgressSample {
        LinkProgressSample {
            peer_address: self.plan.remote.ip(),
            progress: self.tracker.progress(boot),
        }
    }

    /// When the peer's kernel must be pinged, or the link times out.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let ping = self.tracker.next_ping_at();
        let ping = ping.filter(|_| self.pinger.is_some());
        ping.into_iter().chain(self.tracker.timeout_at()).min()
    }

    fn ping_if_due(&mut self, now: Instant) {
        if let Some(kernel) = &mut self.pinger
            && self.tracker.next_ping_at().is_some_and(|at| now >= at)
        {
            self.tracker.on_ping_sent(now);
            kernel.sequence = kernel.sequence.wrapping_add(1);
            self.repeat_ping();
        }
    }

    /// Sends a ping with the current sequence number, so that a late reply to an earlier copy still counts.
    pub(super) fn repeat_ping(&mut self) {
        if let Some(kernel) = &mut self.pinger {
            // A failed send counts as an unanswered ping.
            let _unsent = kernel.port.send(&kernel.echo.request(kernel.sequence));
        }
    }

    /// Reads echo replies from the peer's kernel. Replies to older requests are ignored.
    fn read_echo_replies(&mut self, buffer: &mut [u8]) {
        let Some(kernel) = &self.pinger else {
            return;
        };
        for _ in 0..MAX_ICMP_READS_PER_CALL {
            let Ok(length) = kernel.port.receive(buffer) else {
                return;
            };
            let packet = buffer.get(..length).unwrap_or(&[]);
            if kernel.echo.is_reply(packet, kernel.sequence) {
                self.tracker.on_ping_reply();
                self.has_new_ping_reply = true;
            }
        }
    }

    pub(super) fn poll_fds(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        let kernel = self.pinger.as_ref();
        let echoes = kernel.and_then(|kernel| kernel.port.poll_fd());
        self.port.poll_fd().into_iter().chain(echoes)
    }

    pub(super) fn status(&self) -> LinkStatus {
        let arrivals = self.tracker.counts;
        LinkStatus {
            name: self.plan.name.clone(),
            local: self.plan.local,
            remote: self.plan.remote,
            up: self.tracker.is_up(),
            up_transitions: self.up_transitions,
            is_bidirectional: self.tracker.is_bidirectional(),
            last_heartbeat_at: self.tracker.last_heartbeat_at(),
            rtt: self.tracker.rtt(),
            rtt_histogram: self.tracker.rtt_histogram(),
            clock_ahead_us: self.tracker.clock_ahead_us(),
            heartbeats_sent: self.sent,
            send_errors: self.send_errors,
            heartbeats_received: arrivals.received,
            heartbeats_lost: arrivals.lost,
            // While the link is down, the gap's size is unknown until the next heartbeat arrives.
            loss_ratio: if self.tracker.is_up() {
                self.recent_loss.loss_ratio(arrivals)
            } else {
                1.0
            },
            sporadic_loss_percent: self.recent_loss.sporadic_loss_percent(arrivals),
            rejected_datagrams: self.rejected_datagrams + self.tracker.replayed_count(),
        }
    }
}

impl PeerPinger {
    fn open(link: &HaLinkPlan, boot: u64) -> Option<Self> {
        match PeerSocket::open_icmp(link) {
            Ok(port) => Some(Self {
                port,
                echo: EchoCodec::new(link.remote.ip(), u16::try_from(boot & 0xffff).unwrap_or(0)),
                sequence: 0,
            }),
            Err(error) => {
                tracing::warn!(link = %link.name, %error, "no echo over this HA link");
                None
            }
        }
    }
}

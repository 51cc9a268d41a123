//! Pings: ICMP echo over IPv4 and IPv6 through the kernel's own ping sockets.

use std::io::{self, Read};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use runtime::Clock;
use socket2::{Domain, Protocol, Socket, Type};

use super::timeline::{ProbeReport, ProbeTimeline};
use super::{TrafficError, socket_error, unix_nanos};
use crate::host::Host;
use crate::netns::NamespaceError;

/// Ping statistics, which have the same fields as those of a UDP probe.
pub type PingReport = ProbeReport;

/// Maximum number of pings recorded: 15 minutes at 100 per second.
const MAX_PINGS: usize = 90_000;

/// The shortest read timeout that a socket supports.
const MIN_READ_TIMEOUT: Duration = Duration::from_micros(1);

/// ICMP echo request header: type, code, checksum, identifier and sequence number (RFC 792, RFC 4443 §4.1). The kernel
/// fills in the checksum and identifier; the sequence number is unused.
const ECHO_REQUEST_V4: [u8; 8] = [8, 0, 0, 0, 0, 0, 0, 0];
const ECHO_REQUEST_V6: [u8; 8] = [128, 0, 0, 0, 0, 0, 0, 0];

/// A thread that sends ICMP echo requests at a fixed interval and records the replies. Stops on drop.
#[derive(Debug)]
pub struct Ping {
    timeline: Arc<ProbeTimeline>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<Result<(), NamespaceError>>>,
}

impl Ping {
    /// Starts to ping `target` from `host`, once every `interval`.
    pub fn start(
        host: &Host,
        target: IpAddr,
        interval: Duration,
        clock: Clock,
    ) -> Result<Self, TrafficError> {
        let open = || -> io::Result<Socket> {
            let (domain, protocol) = match target {
                IpAddr::V4(_) => (Domain::IPV4, Protocol::ICMPV4),
                IpAddr::V6(_) => (Domain::IPV6, Protocol::ICMPV6),
            };
            let socket = Socket::new(domain, Type::DGRAM, Some(protocol))?;
            socket.connect(&SocketAddr::new(target, 0).into())?;
            Ok(socket)
        };
        let socket = host.run(open)?.map_err(socket_error("ping socket"))?;
        let timeline = Arc::new(ProbeTimeline::new(MAX_PINGS));
        let stop = Arc::<AtomicBool>::default();
        let (table, flag) = (Arc::clone(&timeline), Arc::clone(&stop));
        let request = if target.is_ipv4() {
            ECHO_REQUEST_V4
        } else {
            ECHO_REQUEST_V6
        };
        let thread = host.spawn_thread("ping", move || {
            while !flag.load(Ordering::Relaxed) {
                let due = clock.now() + interval;
                send_echo_request(&socket, request, &table);
                while receive_echo_reply(&socket, clock.time_until(due), &table) {}
            }
        })?;
        Ok(Self {
            timeline,
            stop,
            thread: Some(thread),
        })
    }

    /// The send and reply times of all pings so far.
    pub fn timeline(&self) -> &Arc<ProbeTimeline> {
        &self.timeline
    }
}

impl Drop for Ping {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // A panic in the thread has already been printed, and shows as missing replies.
            let _ended = thread.join();
        }
    }
}

fn send_echo_request(socket: &Socket, header: [u8; 8], timeline: &ProbeTimeline) {
    if let Some(sequence) = timeline.record_sent(unix_nanos()) {
        // A ping that cannot be sent counts as lost.
        let _unsent = socket.send([header, sequence.to_be_bytes()].as_flattened());
    }
}

/// Waits up to `time_limit` for a reply and records it. Returns false if no time is left.
fn receive_echo_reply(socket: &Socket, time_limit: Duration, timeline: &ProbeTimeline) -> bool {
    // The kernel counts in microseconds, and a timeout of zero would block forever.
    if time_limit < MIN_READ_TIMEOUT || socket.set_read_timeout(Some(time_limit)).is_err() {
        return false;
    }
    let mut bytes = [0; 64];
    let mut reader = socket;
    let Ok(length) = reader.read(&mut bytes) else {
        // After a timeout or an ICMP error, the caller waits for the rest of the interval.
        return true;
    };
    let payload = bytes
        .get(8..length)
        .and_then(|payload| payload.try_into().ok());
    match payload.map(u64::from_be_bytes) {
        Some(sequence) => timeline.record_reply(sequence, unix_nanos()),
        None => timeline.record_corrupt_reply(),
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn receive_does_not_block_on_a_sub_microsecond_timeout() {
        let silent = Socket::new(Domain::IPV4, Type::DGRAM, None).unwrap();
        let table = ProbeTimeline::new(1);
        assert!(!receive_echo_reply(
            &silent,
            Duration::from_nanos(900),
            &table
        ));
        assert!(receive_echo_reply(&silent, MIN_READ_TIMEOUT, &table));
    }
}

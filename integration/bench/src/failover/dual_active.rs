//! Measures dual-active time from the VRRP advertisements on the LAN.
//!
//! A dedicated host listens to both routers. One router active for IPv4 while the other is active for IPv6
//! counts as dual-active.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;
use socket2::Socket;
use wire::packet::{Frame, Payload};
use wire::vrrp::{self, IpHeaderFields};

use lab::host::{Host, UnknownUnicastPolicy};
use lab::link::PortConfig;
use lab::netns::NamespaceError;
use lab::sys;
use lab::topology::{PairNetwork, Side};
use lab::traffic::stamped;
use lab::traffic::timeline::nanos_to_millis;

/// Read timeout of the capture socket, after which the thread checks whether to stop.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Size of the receive buffer, larger than any advertisement.
const BUFFER_BYTES: usize = 256;

/// A captured VRRP advertisement.
#[derive(Clone, Copy, Debug)]
struct Advert {
    /// The receive time, in Unix nanoseconds.
    received_unix_ns: u64,
    sender: Side,
    /// Whether the priority is 0, which means that the sender stops being active.
    is_priority_zero: bool,
}

/// Captures VRRP advertisements until dropped.
pub(super) struct AdvertMonitor {
    received: Arc<Mutex<Vec<Advert>>>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<Result<(), NamespaceError>>>,
    _host: Host,
}

impl AdvertMonitor {
    /// Adds a host to the LAN and starts capturing on it.
    pub(super) fn listen(network: &PairNetwork) -> anyhow::Result<Self> {
        let host = Host::new("listener")?;
        let plug = PortConfig {
            unknown_unicast: UnknownUnicastPolicy::Block,
            ..PortConfig::new("lan", "lan0")
        };
        network.switch.connect(&host, plug)?;
        let socket = host.run(|| -> io::Result<Socket> {
            let socket = sys::open_frame_receiver("lan0")?;
            socket.set_read_timeout(Some(STOP_CHECK_INTERVAL))?;
            stamped::enable_timestamps(&socket)?;
            Ok(socket)
        })??;
        let (received, stop) = (
            Arc::<Mutex<Vec<_>>>::default(),
            Arc::<AtomicBool>::default(),
        );
        let (captured, flag) = (Arc::clone(&received), Arc::clone(&stop));
        let thread = host.spawn_thread("claims", move || {
            let mut frame = [0; BUFFER_BYTES];
            while !flag.load(Ordering::Relaxed) {
                // The read timed out, or the network is being torn down.
                let Ok((length, at)) = stamped::receive_with_timestamp(&socket, &mut frame) else {
                    continue;
                };
                let advert = parse_advert(frame.get(..length).unwrap_or_default(), at);
                captured.lock().extend(advert);
            }
        })?;
        Ok(Self {
            received,
            stop,
            thread: Some(thread),
            _host: host,
        })
    }

    /// The milliseconds from `from` to the next advertisement of `side`, if there is one.
    pub(super) fn first_advert_ms_since(&self, from: u64, side: Side) -> Option<f64> {
        let received = self.received.lock();
        let mut own = received
            .iter()
            .filter(|it| it.sender == side && !it.is_priority_zero);
        own.find_map(|it| it.received_unix_ns.checked_sub(from))
            .map(nanos_to_millis)
    }

    /// The milliseconds since `from` during which both routers advertised as active. A router stops counting as active
    /// after a gap longer than `time_limit`.
    pub(super) fn dual_active_ms_since(&self, from: u64, time_limit: Duration) -> f64 {
        let received = self.received.lock();
        let since: Vec<_> = received
            .iter()
            .filter(|advert| advert.received_unix_ns >= from)
            .collect();
        nanos_to_millis(dual_active_ns(&since, time_limit))
    }
}

impl Drop for AdvertMonitor {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        // Ignore a panic of the thread: it was already printed, and shows as missing advertisements.
        let _ended = self.thread.take().map(JoinHandle::join);
    }
}

/// Parses `frame` as an advertisement from one of the two routers.
fn parse_advert(frame: &[u8], received_unix_ns: u64) -> Option<Advert> {
    let Ok(Frame::Ip(packet)) = wire::packet::parse(frame) else {
        return None;
    };
    let (ttl, message) = (packet.ttl, packet.l4(frame));
    let header = match (packet.payload, packet.src, packet.dst) {
        (Payload::Vrrp, IpAddr::V4(src), IpAddr::V4(dst)) => {
            vrrp::parse_v4(IpHeaderFields { src, dst, ttl }, message, |_| true)
                .ok()?
                .header
        }
        (Payload::Vrrp, IpAddr::V6(src), IpAddr::V6(dst)) => {
            vrrp::parse_v6(IpHeaderFields { src, dst, ttl }, message, |_| true)
                .ok()?
                .header
        }
        _ => return None,
    };
    let is_of =
        |side: &Side| packet.src == side.lan_address() || packet.src == side.mac(1).link_local();
    let (sender, is_priority_zero) = (Side::BOTH.into_iter().find(is_of)?, header.priority == 0);
    Some(Advert {
        received_unix_ns,
        sender,
        is_priority_zero,
    })
}

/// The nanoseconds during which both routers advertised as active.
fn dual_active_ns(adverts: &[&Advert], time_limit: Duration) -> u64 {
    let [ours, theirs] = Side::BOTH.map(|side| active_periods(adverts, side, time_limit));
    let pairs = ours
        .iter()
        .flat_map(|one| theirs.iter().map(move |other| (one, other)));
    let common = pairs.map(|(one, other)| one.1.min(other.1).saturating_sub(one.0.max(other.0)));
    common.sum()
}

/// The periods in which `side` advertised without a gap longer than `time_limit`, each from its first to its last
/// advertisement.
fn active_periods(adverts: &[&Advert], side: Side, time_limit: Duration) -> Vec<(u64, u64)> {
    let time_limit = u64::try_from(time_limit.as_nanos()).unwrap_or(u64::MAX);
    let mut spans: Vec<(u64, u64)> = Vec::new();
    let mut is_active = false;
    for advert in adverts.iter().filter(|advert| advert.sender == side) {
        match spans.last_mut() {
            Some((_, last))
                if is_active && advert.received_unix_ns.saturating_sub(*last) <= time_limit =>
            {
                *last = advert.received_unix_ns;
            }
            Some(_) | None if advert.is_priority_zero => {}
            Some(_) | None => spans.push((advert.received_unix_ns, advert.received_unix_ns)),
        }
        is_active = !advert.is_priority_zero;
    }
    spans
}

#[cfg(test)]
mod tests {
    use super::*;

    const NANOS_PER_MS: u64 = 1_000_000;
    const MAX_ADVERT_GAP: Duration = Duration::from_millis(30);

    fn adverts_at(sender: Side, moments: impl IntoIterator<Item = u64>) -> Vec<Advert> {
        let adverts = moments.into_iter().map(|at| Advert {
            received_unix_ns: at * NANOS_PER_MS,
            sender,
            is_priority_zero: false,
        });
        adverts.collect()
    }

    fn overlap_ms(adverts: &[Advert]) -> u64 {
        dual_active_ns(&adverts.iter().collect::<Vec<_>>(), MAX_ADVERT_GAP) / NANOS_PER_MS
    }

    #[test]
    fn consecutive_active_periods_do_not_overlap() {
        let mut adverts = adverts_at(Side::A, (0..100).step_by(10));
        adverts.extend(adverts_at(Side::B, (130..200).step_by(10)));
        assert_eq!(overlap_ms(&adverts), 0);
    }

    #[test]
    fn overlap_runs_from_first_advert_of_new_router_to_last_advert_of_old() {
        let mut adverts = adverts_at(Side::A, (0..=100).step_by(10));
        adverts.extend(adverts_at(Side::B, (75..200).step_by(10)));
        assert_eq!(overlap_ms(&adverts), 25);
    }

    #[test]
    fn adverts_after_a_long_gap_start_a_new_active_period() {
        let mut adverts = adverts_at(Side::A, [0, 10, 20, 500, 510]);
        adverts.extend(adverts_at(Side::B, (60..=600).step_by(10)));
        assert_eq!(overlap_ms(&adverts), 10);
    }

    #[test]
    fn priority_zero_advert_ends_the_active_period() {
        let mut adverts = adverts_at(Side::A, [0, 10, 20]);
        adverts.push(Advert {
            received_unix_ns: 25 * NANOS_PER_MS,
            sender: Side::A,
            is_priority_zero: true,
        });
        adverts.extend(adverts_at(Side::B, [30, 40, 50]));
        adverts.push(Advert {
            received_unix_ns: 35 * NANOS_PER_MS,
            sender: Side::A,
            is_priority_zero: true,
        });
        assert_eq!(overlap_ms(&adverts), 0);
    }
}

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
use wire::vrrp::{self, Carrier};

use lab::host::{Host, Unknown};
use lab::link::Plug;
use lab::netns::NamespaceError;
use lab::sys;
use lab::topology::{PairWitness, Side};
use lab::traffic::stamped;
use lab::traffic::timeline::milliseconds;

/// How often the listener looks whether it shall stop.
const GLANCE: Duration = Duration::from_millis(50);
/// Longer than any advertisement.
const LENGTH: usize = 256;

/// One advertisement.
#[derive(Clone, Copy, Debug)]
struct Advert {
    /// In nanoseconds of Unix time.
    at: u64,
    by: Side,
    /// Priority 0 says the opposite.
    gives_up: bool,
}

/// Captures VRRP advertisements until dropped.
pub(super) struct AdvertMonitor {
    heard: Arc<Mutex<Vec<Advert>>>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<Result<(), NamespaceError>>>,
    _host: Host,
}

impl AdvertMonitor {
    /// Plugs a listener into the LAN.
    pub(super) fn listen(network: &PairWitness) -> anyhow::Result<Self> {
        let host = Host::new("listener")?;
        let plug = Plug {
            unknown: Unknown::Block,
            ..Plug::new("lan", "lan0")
        };
        network.switch.connect(&host, plug)?;
        let socket = host.run(|| -> io::Result<Socket> {
            let socket = sys::frame_receiver("lan0")?;
            socket.set_read_timeout(Some(GLANCE))?;
            stamped::ask_for_stamps(&socket)?;
            Ok(socket)
        })??;
        let (heard, stop) = (
            Arc::<Mutex<Vec<_>>>::default(),
            Arc::<AtomicBool>::default(),
        );
        let (notes, flag) = (Arc::clone(&heard), Arc::clone(&stop));
        let thread = host.thread("claims", move || {
            let mut frame = [0; LENGTH];
            while !flag.load(Ordering::Relaxed) {
                // Nothing came for a glance, or the network is being taken down.
                let Ok((length, at)) = stamped::receive(&socket, &mut frame) else {
                    continue;
                };
                let claim = read(frame.get(..length).unwrap_or_default(), at);
                notes.lock().extend(claim);
            }
        })?;
        Ok(Self {
            heard,
            stop,
            thread: Some(thread),
            _host: host,
        })
    }

    /// For how long both routers have said since `from` that they are active. A router that has been silent for
    /// `patience` has stopped to say it.
    pub(super) fn by_both_since(&self, from: u64, time_limit: Duration) -> f64 {
        let heard = self.heard.lock();
        let since: Vec<_> = heard.iter().filter(|claim| claim.at >= from).collect();
        milliseconds(overlap(&since, time_limit))
    }
}

impl Drop for AdvertMonitor {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        // A panic there has been printed, and shows as silence.
        let _ended = self.thread.take().map(JoinHandle::join);
    }
}

/// The advertisement in `frame`, if it is one of our two routers'.
fn read(frame: &[u8], at: u64) -> Option<Advert> {
    let Ok(Frame::Ip(packet)) = wire::packet::parse(frame) else {
        return None;
    };
    let (ttl, message) = (packet.ttl, packet.l4(frame));
    let header = match (packet.payload, packet.src, packet.dst) {
        (Payload::Vrrp, IpAddr::V4(src), IpAddr::V4(dst)) => {
            vrrp::parse_v4(Carrier { src, dst, ttl }, message, |_| true)
                .ok()?
                .header
        }
        (Payload::Vrrp, IpAddr::V6(src), IpAddr::V6(dst)) => {
            vrrp::parse_v6(Carrier { src, dst, ttl }, message, |_| true)
                .ok()?
                .header
        }
        _ => return None,
    };
    let is_of = |side: &Side| packet.src == side.lan() || packet.src == side.mac(1).link_local();
    let (by, gives_up) = (Side::BOTH.into_iter().find(is_of)?, header.priority == 0);
    Some(Advert { at, by, gives_up })
}

/// Nanoseconds during which both have a claim that stands.
fn overlap(claims: &[&Advert], time_limit: Duration) -> u64 {
    let [ours, theirs] = Side::BOTH.map(|side| spans(claims, side, time_limit));
    let pairs = ours
        .iter()
        .flat_map(|one| theirs.iter().map(move |other| (one, other)));
    let common = pairs.map(|(one, other)| one.1.min(other.1).saturating_sub(one.0.max(other.0)));
    common.sum()
}

/// From the first to the last advertisement of each time in which `side` was never silent for `patience`.
fn spans(claims: &[&Advert], side: Side, time_limit: Duration) -> Vec<(u64, u64)> {
    let time_limit = u64::try_from(time_limit.as_nanos()).unwrap_or(u64::MAX);
    let mut spans: Vec<(u64, u64)> = Vec::new();
    let mut stands = false;
    for claim in claims.iter().filter(|claim| claim.by == side) {
        match spans.last_mut() {
            Some((_, last)) if stands && claim.at.saturating_sub(*last) <= time_limit => {
                *last = claim.at;
            }
            Some(_) | None if claim.gives_up => {}
            Some(_) | None => spans.push((claim.at, claim.at)),
        }
        stands = !claim.gives_up;
    }
    spans
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;
    const TIMEOUT: Duration = Duration::from_millis(30);

    fn said(by: Side, moments: impl IntoIterator<Item = u64>) -> Vec<Advert> {
        let claims = moments.into_iter().map(|at| Advert {
            at: at * MS,
            by,
            gives_up: false,
        });
        claims.collect()
    }

    fn both(claims: &[Advert]) -> u64 {
        overlap(&claims.iter().collect::<Vec<_>>(), TIMEOUT) / MS
    }

    #[test]
    fn one_after_the_other_is_no_overlap() {
        let mut claims = said(Side::A, (0..100).step_by(10));
        claims.extend(said(Side::B, (130..200).step_by(10)));
        assert_eq!(both(&claims), 0);
    }

    #[test]
    fn two_at_once_are_counted_from_the_seconds_first_word_to_the_firsts_last() {
        let mut claims = said(Side::A, (0..=100).step_by(10));
        claims.extend(said(Side::B, (75..200).step_by(10)));
        assert_eq!(both(&claims), 25);
    }

    #[test]
    fn who_returns_after_a_silence_claims_anew() {
        let mut claims = said(Side::A, [0, 10, 20, 500, 510]);
        claims.extend(said(Side::B, (60..=600).step_by(10)));
        assert_eq!(both(&claims), 10);
    }

    #[test]
    fn who_gives_up_has_no_claim_from_then_on() {
        let mut claims = said(Side::A, [0, 10, 20]);
        claims.push(Advert {
            at: 25 * MS,
            by: Side::A,
            gives_up: true,
        });
        claims.extend(said(Side::B, [30, 40, 50]));
        claims.push(Advert {
            at: 35 * MS,
            by: Side::A,
            gives_up: true,
        });
        assert_eq!(both(&claims), 0);
    }
}

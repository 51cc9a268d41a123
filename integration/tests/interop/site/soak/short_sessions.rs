//! Opens short sessions throughout the soak test, and counts those that pass the router.

use std::net::{Ipv4Addr, UdpSocket};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::Result;

use crate::site::layout::INTERNET_HOST;
use crate::site::topology::Topology;

/// `histories.conf` gives sessions to this port a short idle timeout.
const DISCARD_PORT: u16 = 9;
/// They are used in turn, so that a port's last session has ended before its next datagram.
const SOURCE_PORTS: Range<u16> = 7_000..27_000;
const BURSTS_PER_SECOND: u8 = 50;
pub(super) const USUAL_SESSIONS_PER_SECOND: usize = 200;

/// Opens sessions until it is dropped.
pub(super) struct ShortSessions(Arc<Counts>);

struct Counts {
    per_second: AtomicUsize,
    arrived: AtomicUsize,
}

impl ShortSessions {
    pub(super) fn start(topology: &Topology) -> Result<Self> {
        let server = (INTERNET_HOST, DISCARD_PORT);
        let receiver = topology.internet.run(|| UdpSocket::bind(server))??;
        receiver.set_nonblocking(true)?;
        let counts = Arc::new(Counts {
            per_second: USUAL_SESSIONS_PER_SECOND.into(),
            arrived: 0.into(),
        });
        let (shared, mut ports) = (Arc::downgrade(&counts), SOURCE_PORTS.cycle());
        let host = &topology.first_lan()?.static_host;
        host.spawn_thread("short-sessions", move || {
            while let Some(counts) = shared.upgrade() {
                let burst =
                    counts.per_second.load(Ordering::Relaxed) / usize::from(BURSTS_PER_SECOND);
                for port in ports.by_ref().take(burst) {
                    // The gateway may be unreachable during a failover.
                    let _sent = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port))
                        .and_then(|it| it.send_to(b"soak", server));
                }
                std::thread::sleep(Duration::from_secs(1) / u32::from(BURSTS_PER_SECOND));
                let arrived = std::iter::from_fn(|| receiver.recv(&mut [0]).ok()).count();
                counts.arrived.fetch_add(arrived, Ordering::Relaxed);
            }
        })?;
        Ok(Self(counts))
    }

    pub(super) fn set_rate(&self, per_second: usize) {
        self.0.per_second.store(per_second, Ordering::Relaxed);
    }

    /// The number of sessions whose datagram has arrived.
    pub(super) fn count(&self) -> usize {
        self.0.arrived.load(Ordering::Relaxed)
    }
}

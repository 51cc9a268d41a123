//! Opens short sessions at a constant rate throughout the soak test.
//!
//! A node remembers its last 65,536 ended sessions. The site's other clients would need more than an hour to reach that
//! number, and until then the records cannot be told from a leak.

use std::net::{Ipv4Addr, UdpSocket};
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::time::Duration;

use anyhow::Result;
use lab::host::Host;

use crate::site::layout::INTERNET_HOST;

/// `features.conf` gives sessions to this port a short idle timeout.
const DISCARD_PORT: u16 = 9;
const SESSIONS_PER_BURST: usize = 20;
const BURST_INTERVAL: Duration = Duration::from_millis(100);

/// Opens sessions until it is dropped.
pub(super) struct ShortSessions {
    _stop_on_drop: SyncSender<()>,
}

impl ShortSessions {
    pub(super) fn start(host: &Host) -> Result<Self> {
        let (sender, stop) = mpsc::sync_channel(0);
        host.spawn_thread("short-sessions", move || {
            while stop.recv_timeout(BURST_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                for _ in 0..SESSIONS_PER_BURST {
                    // The gateway may be unreachable during a failover.
                    let _sent = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))
                        .and_then(|it| it.send_to(b"soak", (INTERNET_HOST, DISCARD_PORT)));
                }
            }
        })?;
        Ok(Self {
            _stop_on_drop: sender,
        })
    }
}

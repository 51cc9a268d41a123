//! Watches whether packets for a network behind a tunnel reach the provider in the clear.

use std::net::{IpAddr, UdpSocket};
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

use anyhow::Result;
use integration::sockets::{bind_udp, connect_udp, expect_no_datagram};
use integration::wait;

use super::topology::Site;

const INTERVAL: Duration = Duration::from_millis(5);
const MAX_DATAGRAMS: usize = 100_000;

/// The provider has the address too, and the client keeps sending to it.
pub(super) struct LeakDetector {
    listener: UdpSocket,
    _stop_on_drop: SyncSender<()>,
}

impl LeakDetector {
    /// Call it when the tunnel is configured. `address` must not be used otherwise.
    pub(super) fn start(site: &Site, address: &str) -> Result<Self> {
        site.commit(
            "router pair routing default-instance static-route 0.0.0.0/0 1 next-hop 203.0.113.10\n\
     firewall rule 901 tenant lan\nfirewall rule 901 action allow",
        )?;
        let listen = |address: IpAddr| -> Result<_> {
            site.provider().add_address("lo", format!("{address}/32"))?;
            let listener = bind_udp(site.provider(), address)?;
            Ok((
                connect_udp(site.client(), listener.local_addr()?)?,
                listener,
            ))
        };
        let (control, listener) = listen("198.18.99.1".parse()?)?;
        wait::until_true("a datagram that no tunnel takes", || {
            control.send(b"control")?;
            Ok(expect_no_datagram(&listener, INTERVAL * 20).is_err())
        })?;
        let ((sender, listener), (stop, stopped)) = (listen(address.parse()?)?, sync_channel(0));
        std::thread::spawn(move || {
            for _ in (0..MAX_DATAGRAMS)
                .take_while(|_| stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout))
            {
                let _may_be_refused = sender.send(b"secret");
            }
        });
        Ok(Self {
            listener,
            _stop_on_drop: stop,
        })
    }

    pub(super) fn check(&self) -> Result<()> {
        expect_no_datagram(&self.listener, Duration::from_millis(300))
    }
}

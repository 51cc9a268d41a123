//! A one-way stream of numbered UDP datagrams, to a multicast group or a unicast address.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use nix::net::if_::if_nametoindex;
use parking_lot::Mutex;
use socket2::SockRef;

use super::stamped;
use crate::host::Host;

const MAX_DATAGRAMS: u32 = 1_000_000;
const TTL: u32 = 8;

/// Sends a stream of numbered UDP datagrams until it is dropped.
#[derive(Debug)]
pub struct Sender {
    _socket: Arc<UdpSocket>,
}

impl Sender {
    /// Sends a datagram every `interval`, from the device that has the address `source`.
    pub fn start(
        host: &Host,
        source: IpAddr,
        target: SocketAddr,
        interval: Duration,
    ) -> Result<Self> {
        let socket = Arc::new(host.run(|| UdpSocket::bind((source, 0)))??);
        match source {
            IpAddr::V4(_) => socket.set_multicast_ttl_v4(TTL)?,
            IpAddr::V6(_) => SockRef::from(&*socket).set_multicast_hops_v6(TTL)?,
        }
        socket.send_to(&0_u32.to_be_bytes(), target)?;
        let weak = Arc::downgrade(&socket);
        host.spawn_thread("stream-sender", move || {
            for number in 1..MAX_DATAGRAMS {
                std::thread::sleep(interval);
                let Some(socket) = weak.upgrade() else { return };
                let _seen_as_loss = socket.send_to(&number.to_be_bytes(), target);
            }
        })?;
        Ok(Self { _socket: socket })
    }
}

/// Receives a stream of numbered UDP datagrams and records their arrival. Dropping it leaves the multicast group.
#[derive(Debug)]
pub struct Receiver {
    /// The arrival time in Unix nanoseconds and the sequence number of each received datagram.
    arrivals: Arc<Mutex<Vec<(u64, u32)>>>,
}

impl Receiver {
    /// Starts to receive datagrams sent to `target`. Joins a multicast `target` on `device`, for one IPv4 `source` or
    /// for all sources.
    pub fn start(
        host: &Host,
        device: &str,
        target: SocketAddr,
        source: Option<Ipv4Addr>,
    ) -> Result<Self> {
        let socket = host.run(|| UdpSocket::bind(target))??;
        let (index, options) = (
            host.run(|| if_nametoindex(device))??,
            SockRef::from(&socket),
        );
        match (target.ip(), source) {
            (ip, _) if !ip.is_multicast() => {}
            (IpAddr::V4(group), None) => options
                .join_multicast_v4_n(&group, &socket2::InterfaceIndexOrAddress::Index(index))?,
            (IpAddr::V4(group), Some(source)) => {
                options.join_ssm_v4(&source, &group, &Ipv4Addr::UNSPECIFIED)?;
            }
            (IpAddr::V6(group), None) => socket.join_multicast_v6(&group, index)?,
            (IpAddr::V6(group), Some(source)) => bail!("{source} cannot send to {group}"),
        }
        socket.set_read_timeout(Some(Duration::from_millis(50)))?;
        stamped::enable_timestamps(&socket)?;
        let arrivals = Arc::new(Mutex::new(Vec::new()));
        let weak = Arc::downgrade(&arrivals);
        host.spawn_thread("stream-receiver", move || {
            let mut number = [0; 4];
            while let Some(arrivals) = weak.upgrade() {
                if let Ok((_, at)) = stamped::receive_with_timestamp(&socket, &mut number) {
                    arrivals.lock().push((at, u32::from_be_bytes(number)));
                }
            }
        })?;
        Ok(Self { arrivals })
    }

    /// The number of datagrams that arrived after `unix_ns`.
    pub fn datagrams_received_since(&self, unix_ns: u64) -> usize {
        self.arrivals
            .lock()
            .iter()
            .rev()
            .take_while(|(at, _)| *at > unix_ns)
            .count()
    }

    /// The number of duplicate datagrams received.
    pub fn duplicate_datagram_count(&self) -> usize {
        let mut seen = BTreeSet::new();
        self.arrivals
            .lock()
            .iter()
            .filter(|(_, number)| !seen.insert(*number))
            .count()
    }

    /// The longest gap between two received datagrams that ended after `unix_ns` and in which a datagram was lost.
    pub fn longest_outage_since(&self, unix_ns: u64) -> Duration {
        let arrivals = self.arrivals.lock();
        let pairs = arrivals.iter().zip(arrivals.iter().skip(1));
        let gaps = pairs.filter(|(before, after)| after.0 > unix_ns && after.1 > before.1 + 1);
        Duration::from_nanos(
            gaps.map(|(before, after)| after.0.saturating_sub(before.0))
                .max()
                .unwrap_or(0),
        )
    }
}

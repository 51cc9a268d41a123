//! Carries datagrams between the addresses of `host-service snmp` and snmpd's loopback device.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use config::valid::Snmp;
use features::local_services::VETH_LINUX_END;
use nix::net::if_::if_nametoindex;
use runtime::daemon::Namespace;
use socket2::{Domain, Socket, Type};
use tokio::io::ReadBuf;
use tokio::net::UdpSocket;
use tokio::task::{self, JoinSet};
use types::DropReason;

const MAX_DATAGRAM_LEN: usize = 65_535;
/// snmpd never answers a request with a wrong community, so each request has this time limit.
const REPLY_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_OPEN_REQUESTS: usize = 128;
const MAX_OPEN_REQUESTS_PER_POLLER: usize = 32;

/// A poller's datagram, with the socket that must send the reply.
pub(crate) struct Request {
    listener: Arc<UdpSocket>,
    poller: SocketAddr,
    datagram: Vec<u8>,
}

#[derive(Default)]
pub(super) struct Relay {
    listeners: BTreeMap<IpAddr, Arc<UdpSocket>>,
    /// The index of the device to which the listeners are bound.
    device_index: Option<u32>,
    buffer: Vec<u8>,
    exchanges: JoinSet<io::Result<()>>,
    poller_by_exchange: HashMap<task::Id, IpAddr>,
    request_count: u16,
}

impl Relay {
    /// Listens on exactly the internal `addresses`. After an error, it still listens on all that it can.
    pub(super) fn listen_on(&mut self, addresses: &[IpAddr]) -> io::Result<()> {
        let index = if_nametoindex(VETH_LINUX_END).ok();
        let is_same_device = std::mem::replace(&mut self.device_index, index) == index;
        self.listeners
            .retain(|it, _| is_same_device && addresses.contains(it));
        self.buffer.resize(MAX_DATAGRAM_LEN, 0);
        let missing: Vec<_> = addresses
            .iter()
            .filter(|it| !self.listeners.contains_key(it))
            .collect();
        let mut result = Ok(());
        for &address in missing {
            match bind_listener(address) {
                Ok(socket) => drop(self.listeners.insert(address, Arc::new(socket))),
                Err(error) => result = Err(error),
            }
        }
        result
    }

    /// Waits for a datagram at any address. Cancel safe.
    pub(super) async fn next_request(&mut self) -> Request {
        // The listeners take turns, so that a busy address does not delay the others.
        let count = self.listeners.len();
        let first = usize::from(self.request_count) % count.max(1);
        std::future::poll_fn(|context| {
            for listener in self.listeners.values().cycle().skip(first).take(count) {
                let mut buffer = ReadBuf::new(&mut self.buffer);
                if let Poll::Ready(Ok(poller)) = listener.poll_recv_from(context, &mut buffer) {
                    return Poll::Ready(Request {
                        listener: Arc::clone(listener),
                        poller,
                        datagram: buffer.filled().to_vec(),
                    });
                }
            }
            Poll::Pending
        })
        .await
    }

    /// Sends `request` to the snmpd in `namespace`, and starts the task that returns its reply.
    pub(super) async fn forward(
        &mut self,
        request: Request,
        namespace: &Namespace,
    ) -> Result<(), DropReason> {
        self.request_count = self.request_count.wrapping_add(1);
        while let Some(ended) = self.exchanges.try_join_next_with_id() {
            self.poller_by_exchange
                .remove(&ended.map_or_else(|error| error.id(), |(id, _)| id));
        }
        let poller = request.poller.ip();
        let open = self
            .poller_by_exchange
            .values()
            .filter(|it| **it == poller)
            .count();
        // A poller may hold no more than remains free, so a few with a wrong community cannot exclude the others.
        if open >= MAX_OPEN_REQUESTS_PER_POLLER.min(MAX_OPEN_REQUESTS - self.exchanges.len()) {
            return Err(DropReason::PuntRateLimited);
        }
        // Each request has its own source address, so that a late reply cannot reach another poller.
        let [high, low] = self.request_count.to_be_bytes();
        let bind = move || std::net::UdpSocket::bind((Ipv4Addr::new(127, 1, high, low), 0));
        let socket = namespace
            .run(bind)
            .await
            .map_err(|_| DropReason::QueueFull)?;
        let task = self.exchanges.spawn(exchange(socket, request));
        self.poller_by_exchange.insert(task.id(), poller);
        Ok(())
    }
}

/// Opens a socket that receives only from the data plane. Linux would accept the address on any device.
fn bind_listener(address: IpAddr) -> io::Result<UdpSocket> {
    let address = SocketAddr::new(address, Snmp::PORT);
    let socket = Socket::new(
        Domain::for_address(address),
        Type::DGRAM.nonblocking(),
        None,
    )?;
    socket.bind_device(Some(VETH_LINUX_END.as_bytes()))?;
    socket.bind(&address.into())?;
    UdpSocket::from_std(socket.into())
}

async fn exchange(socket: std::net::UdpSocket, request: Request) -> io::Result<()> {
    socket.set_nonblocking(true)?;
    socket.connect((Ipv4Addr::LOCALHOST, Snmp::PORT))?;
    let socket = UdpSocket::from_std(socket)?;
    socket.send(&request.datagram).await?;
    let mut reply = Vec::with_capacity(MAX_DATAGRAM_LEN);
    tokio::time::timeout(REPLY_TIMEOUT, socket.recv_buf(&mut reply)).await??;
    request
        .listener
        .send_to(&reply, request.poller)
        .await
        .map(drop)
}

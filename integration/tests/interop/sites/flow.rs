//! One TCP connection or UDP stream between two sites. The test holds the sockets of both ends.

use std::io::{self, Read as _};
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use integration::{sockets, wait};
use socket2::{SockRef, Socket};

use super::layout::{LAN_HOST_NUMBER, Site};
use super::network::Network;

/// The text with which every block of data starts.
pub(super) const PAYLOAD_MARKER: &str = "PLAINTEXT";
/// The interval at which [`Flow::poll`] is called.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The shortest time between two blocks of one sender. It is long, so that several runs can share two cores.
const SEND_INTERVAL: Duration = Duration::from_millis(2_500);
/// The time after which a datagram that has not arrived is replaced.
const DATAGRAM_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The size of a large block, which needs several TCP segments or IP fragments.
const LARGE_BLOCK_BYTES: usize = 3_000;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Transport {
    Tcp,
    Udp,
}

/// When one end of a flow sends.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Sender {
    Busy,
    /// Silent until the test wakes the idle flows.
    SpeaksFirst,
    /// Silent until the test wakes the idle flows and the other end's data has arrived.
    Replies,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct FlowSpec {
    pub(super) transport: Transport,
    /// Selects who sends, the address family and the size of the blocks.
    pub(super) number: usize,
    pub(super) client: Site,
    pub(super) server: Site,
}

/// The moments, by [`wait::monotonic_now`], after which the flows must carry data.
#[derive(Clone, Copy, Default)]
pub(super) struct Demand {
    /// Applies to the busy senders.
    pub(super) fault_ended_at: Duration,
    /// Applies to the other senders, which it also wakes.
    pub(super) idle_flows_woken_at: Duration,
}

pub(super) struct Flow {
    pub(super) spec: FlowSpec,
    name: String,
    /// The client and the server.
    ends: [End; 2],
    /// The first reset, socket error or wrong data.
    pub(super) failure: Option<String>,
}

struct End {
    socket: Socket,
    sender: Sender,
    /// The part of this end's latest block that the other end has not received yet.
    in_transit: Vec<u8>,
    sent_at: Duration,
    /// When this end sent the latest block that has arrived intact.
    delivered_block_sent_at: Duration,
}

impl FlowSpec {
    /// The periods 5, 7 and 11 have no common factor with each other or with the 6 pairs of sites, so the properties of
    /// a flow are independent.
    fn senders(self) -> [Sender; 2] {
        match self.number % 5 {
            0 => [Sender::Busy, Sender::Busy],
            1 => [Sender::Busy, Sender::Replies],
            2 => [Sender::Replies, Sender::Busy],
            3 => [Sender::SpeaksFirst, Sender::Replies],
            _ => [Sender::Replies, Sender::SpeaksFirst],
        }
    }

    fn uses_ipv6(self) -> bool {
        self.number % 7 >= 5
    }

    fn has_large_blocks(self) -> bool {
        self.number % 11 < 2
    }

    fn host_address(self, site: Site) -> IpAddr {
        if self.uses_ipv6() {
            site.ipv6_address(LAN_HOST_NUMBER).into()
        } else {
            site.ipv4_address(LAN_HOST_NUMBER).into()
        }
    }

    /// Opens the connected sockets of the client and the server.
    fn connect(self, network: &Network) -> Result<[Socket; 2]> {
        let (client, server) = (
            network.lan_host(self.client)?,
            network.lan_host(self.server)?,
        );
        let server_address = self.host_address(self.server);
        if self.transport == Transport::Udp {
            let near = sockets::bind_udp(client, self.host_address(self.client))?;
            let far = sockets::bind_udp(server, server_address)?;
            near.connect(far.local_addr()?)?;
            far.connect(near.local_addr()?)?;
            return Ok([near.into(), far.into()]);
        }
        let listener = sockets::listen_tcp(server, server_address)?;
        SockRef::from(&listener).set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
        let near = sockets::connect_tcp(client, listener.local_addr()?)?;
        let (far, _) = listener.accept()?;
        Ok([near.into(), far.into()])
    }
}

impl Flow {
    pub(super) fn open(spec: FlowSpec, network: &Network) -> Result<Self> {
        let [client, server] = spec
            .connect(network)
            .with_context(|| format!("cannot open {spec:?}"))?;
        let address = |it: &Socket| it.local_addr()?.as_socket().context("no IP address");
        let [near, far] = spec.senders();
        let name = format!(
            "{:?} {} from {} {} ({near:?}) to {} {} ({far:?}){}",
            spec.transport,
            spec.number,
            spec.client.name(),
            address(&client)?,
            spec.server.name(),
            address(&server)?,
            if spec.has_large_blocks() {
                ", large"
            } else {
                ""
            }
        );
        Ok(Self {
            spec,
            name,
            ends: [End::new(client, near)?, End::new(server, far)?],
            failure: None,
        })
    }

    /// Whether every busy end has delivered a block that it sent after `moment`.
    pub(super) fn busy_ends_delivered_since(&self, moment: Duration) -> bool {
        let mut busy = self.ends.iter().filter(|it| it.sender == Sender::Busy);
        busy.all(|it| it.delivered_block_sent_at > moment)
    }

    /// Whether both ends have delivered a block that they sent after `moment`.
    pub(super) fn both_ends_delivered_since(&self, moment: Duration) -> bool {
        self.ends
            .iter()
            .all(|it| it.delivered_block_sent_at > moment)
    }

    /// Names the flow, and its failure or the ends whose data is in transit.
    pub(super) fn describe(&self) -> String {
        let ends = ["client", "server"].into_iter().zip(&self.ends);
        let waiting = ends.filter(|(_, end)| !end.in_transit.is_empty());
        let waiting: Vec<_> = waiting.map(|(role, _)| role).collect();
        match &self.failure {
            Some(failure) => format!("{}: {failure}", self.name),
            None => format!(
                "{}: no data from the {}",
                self.name,
                waiting.join(" and the ")
            ),
        }
    }

    /// Receives and verifies what has arrived, and sends the blocks that are due.
    pub(super) fn poll(&mut self, demand: Demand) {
        if self.failure.is_none() {
            self.failure = self
                .exchange_blocks(demand)
                .err()
                .map(|it| format!("{it:#}"));
        }
    }

    fn exchange_blocks(&mut self, demand: Demand) -> Result<()> {
        let (spec, now) = (self.spec, wait::monotonic_now());
        let [client, server] = &mut self.ends;
        server
            .receive_from(client, spec.transport)
            .context("at the server")?;
        client
            .receive_from(server, spec.transport)
            .context("at the client")?;
        // The client's first block opens the session of a UDP stream.
        let is_open = !client.delivered_block_sent_at.is_zero();
        if !is_open || client.has_data_to_send(server, demand) {
            client
                .send_if_due(spec, demand, now)
                .context("at the client")?;
        }
        if is_open && server.has_data_to_send(client, demand) {
            server
                .send_if_due(spec, demand, now)
                .context("at the server")?;
        }
        Ok(())
    }
}

impl End {
    fn new(socket: Socket, sender: Sender) -> Result<Self> {
        socket.set_nonblocking(true)?;
        Ok(Self {
            socket,
            sender,
            in_transit: Vec::new(),
            sent_at: Duration::ZERO,
            delivered_block_sent_at: Duration::ZERO,
        })
    }

    fn has_data_to_send(&self, other: &Self, demand: Demand) -> bool {
        let is_woken = self.delivered_block_sent_at <= demand.idle_flows_woken_at
            && demand.idle_flows_woken_at >= demand.fault_ended_at;
        match self.sender {
            Sender::Busy => true,
            Sender::SpeaksFirst => is_woken,
            Sender::Replies => is_woken && other.delivered_block_sent_at > demand.fault_ended_at,
        }
    }

    /// Sends a new block if the interval has passed. TCP waits for the previous block, which its kernel retransmits.
    fn send_if_due(&mut self, spec: FlowSpec, demand: Demand, now: Duration) -> Result<()> {
        let is_waiting = spec.transport == Transport::Tcp && !self.in_transit.is_empty();
        // The intervals differ, so that packets arrive at every moment of a start.
        let interval = if self.in_transit.is_empty() {
            SEND_INTERVAL + POLL_INTERVAL * u32::try_from(spec.number % 13)?
        } else {
            DATAGRAM_RETRY_INTERVAL
        };
        if is_waiting || (self.sent_at > demand.fault_ended_at && now < self.sent_at + interval) {
            return Ok(());
        }
        let line = format!("{PAYLOAD_MARKER} {} {}\n", spec.number, now.as_nanos());
        let count = if spec.has_large_blocks() {
            LARGE_BLOCK_BYTES.div_ceil(line.len())
        } else {
            1
        };
        (self.in_transit, self.sent_at) = (line.repeat(count).into_bytes(), now);
        match self.socket.send(&self.in_transit) {
            Ok(length) => ensure!(length == self.in_transit.len(), "a partial write"),
            Err(error) if is_path_mtu_report(&error) => {}
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Reads what has arrived of the latest block of `sender`. An error on an idle flow shows once that is woken.
    fn receive_from(&mut self, sender: &mut Self, transport: Transport) -> Result<()> {
        while !sender.in_transit.is_empty() {
            let mut data = vec![0; 2 * LARGE_BLOCK_BYTES];
            match self.socket.read(&mut data) {
                Ok(0) => bail!("the connection was closed"),
                Ok(length) => data.truncate(length),
                Err(error) if is_path_mtu_report(&error) => continue,
                // A reset may have reached only the sender.
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    match sender.socket.take_error()? {
                        // The host reports this itself while its router is down. The test finds a router's ICMP errors
                        // with a raw socket.
                        Some(error) if error.kind() == io::ErrorKind::HostUnreachable => break,
                        Some(error) if !is_path_mtu_report(&error) => {
                            bail!("the sender has the error: {error}")
                        }
                        Some(_) | None => break,
                    }
                }
                Err(error) => return Err(error.into()),
            }
            if sender.in_transit.starts_with(&data) {
                sender.in_transit.drain(..data.len());
            } else {
                // A datagram may arrive after the next one was sent.
                let is_late =
                    transport == Transport::Udp && data.starts_with(PAYLOAD_MARKER.as_bytes());
                ensure!(is_late, "the data differs");
            }
            if sender.in_transit.is_empty() {
                sender.delivered_block_sent_at = sender.sent_at;
            }
        }
        Ok(())
    }
}

/// Whether `error` reports a "packet too big" message, after which the host fragments its datagrams.
fn is_path_mtu_report(error: &io::Error) -> bool {
    error.raw_os_error() == Some(nix::libc::EMSGSIZE)
}

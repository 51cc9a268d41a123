//! Carries dnsmasq's queries to the resolvers that are reached by TLS.
//!
//! The packet relay turns a packet for port 53 of such a resolver into one from it to [`TLS_RELAY_PORT`], and the reply
//! back. The limits and the monitors therefore see the same packets as without TLS.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use config::valid::DnsTlsServer;
use futures::StreamExt as _;
use hickory_proto::op::Message;
use remote::dns::{connect_tls, is_query_within, read_message, write_message};
use runtime::daemon::Namespace;
use runtime::mailbox::mailbox;
use runtime::{Mailbox, MailboxSender, watch};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::link::{connect_in_namespace, query_source_address, wildcard_addresses};
use crate::plan::Plan;
use crate::traffic::MAX_PENDING_QUERIES;

/// The port of the relay in dnsmasq's namespace. No packet from outside can have it.
pub const TLS_RELAY_PORT: u16 = 55;

/// A connection is replaced if it is silent for this long while a query waits, as it is after a takeover.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(3);
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);
/// The longest wait for one answer. dnsmasq gives up before.
const QUERY_TIMEOUT: Duration = Duration::from_secs(12);
const RECONNECT_DELAY: Duration = Duration::from_millis(500);
const MAX_OPEN_QUERIES: usize = 4 * MAX_PENDING_QUERIES;
/// The largest answer that fits the link in one datagram.
const MAX_DATAGRAM_BYTES: u16 = 1_232;

/// The servers, and the domains whose queries must succeed while the clock is wrong.
pub(super) type Settings = (Vec<DnsTlsServer>, Vec<String>);

pub(super) fn settings_of(plan: &Plan) -> Settings {
    (
        plan.dns_zones.names.tls_servers.clone(),
        plan.time_server_domains.clone(),
    )
}

/// The sockets that receive dnsmasq's queries.
pub(super) struct Sockets(UdpSocket, TcpListener);

impl Sockets {
    /// Call it only in dnsmasq's namespace.
    pub(super) fn bind() -> io::Result<Self> {
        let addresses = wildcard_addresses(TLS_RELAY_PORT);
        let (udp, tcp) = (
            std::net::UdpSocket::bind(&addresses[..])?,
            std::net::TcpListener::bind(&addresses[..])?,
        );
        udp.set_nonblocking(true)?;
        tcp.set_nonblocking(true)?;
        Ok(Self(UdpSocket::from_std(udp)?, TcpListener::from_std(tcp)?))
    }
}

struct Request {
    query: Vec<u8>,
    answer: oneshot::Sender<Vec<u8>>,
}

/// The queues to the connections with each server: the usual one, and one that does not trust the clock.
struct Servers {
    queues: BTreeMap<IpAddr, [MailboxSender<Request>; 2]>,
    time_server_domains: Vec<String>,
}

impl Servers {
    /// Returns the answer to `query`. It is sent again if its connection ends, as an idle one may at any time.
    async fn ask(&self, server: SocketAddr, query: &[u8]) -> Option<Vec<u8>> {
        let [usual, for_time] = self.queues.get(&server.ip().to_canonical())?;
        let queue = if is_query_within(query, &self.time_server_domains) {
            for_time
        } else {
            usual
        };
        for _ in 0..2 {
            let (answer, answered) = oneshot::channel();
            queue
                .try_send(Request {
                    query: query.to_vec(),
                    answer,
                })
                .ok()?;
            if let Ok(mut answer) = timeout(QUERY_TIMEOUT, answered).await.ok()? {
                *answer.first_chunk_mut::<2>()? = *query.first_chunk()?;
                return Some(answer);
            }
        }
        None
    }

    async fn answer_datagram(
        &self,
        socket: &UdpSocket,
        server: SocketAddr,
        query: &[u8],
    ) -> Option<()> {
        let limit = Message::from_vec(query)
            .ok()?
            .max_payload()
            .min(MAX_DATAGRAM_BYTES);
        let mut answer = self.ask(server, query).await?;
        if answer.len() > limit.into() {
            answer = Message::from_vec(&answer).ok()?.truncate().to_vec().ok()?;
        }
        socket.send_to(&answer, server).await.ok().map(drop)
    }

    async fn answer_stream(&self, mut stream: TcpStream, server: SocketAddr) -> Option<()> {
        loop {
            let query = read_message(&mut stream).await.ok()?;
            write_message(&mut stream, &self.ask(server, &query).await?)
                .await
                .ok()?;
        }
    }
}

/// Relays queries until the future is dropped. `error` gets the last failure, and is cleared by an answer.
pub(super) async fn relay(
    (settings, time_server_domains): Settings,
    sockets: Arc<Sockets>,
    namespace: Arc<Namespace>,
    error: watch::Sender<Option<String>>,
) {
    let (mut connections, mut open) = (JoinSet::new(), JoinSet::new());
    let mut start = |server: &DnsTlsServer, distrusts_clock| {
        let (queue, requests) = mailbox(MAX_OPEN_QUERIES);
        let connection = Connection {
            server: server.clone(),
            distrusts_clock,
            namespace: Arc::clone(&namespace),
            requests,
            error: error.clone(),
        };
        connections.spawn(connection.run());
        queue
    };
    let queues = settings
        .iter()
        .map(|it| (it.address, [start(it, false), start(it, true)]))
        .collect();
    let servers = Arc::new(Servers {
        queues,
        time_server_domains,
    });
    loop {
        let (servers, shared, has_room) = (
            Arc::clone(&servers),
            Arc::clone(&sockets),
            open.len() < MAX_OPEN_QUERIES,
        );
        let mut query = Vec::with_capacity(MAX_DATAGRAM_BYTES.into());
        tokio::select! {
            received = sockets.0.recv_buf_from(&mut query), if has_room => if let Ok((_, server)) = received {
                open.spawn(async move { servers.answer_datagram(&shared.0, server, &query).await });
            },
            accepted = sockets.1.accept(), if has_room => if let Ok((stream, server)) = accepted {
                open.spawn(async move { servers.answer_stream(stream, server).await });
            },
            Some(_) = open.join_next() => {}
        }
    }
}

/// A connection to one server, which is opened on demand and carries many queries at a time (RFC 7766 §6.2.1).
struct Connection {
    server: DnsTlsServer,
    distrusts_clock: bool,
    namespace: Arc<Namespace>,
    requests: Mailbox<Request>,
    error: watch::Sender<Option<String>>,
}

impl Connection {
    async fn run(mut self) {
        while let Some(first) = self.requests.next().await {
            if let Err(error) = Box::pin(self.serve(first)).await {
                self.error.send_if_changed(Some(format!(
                    "TLS with {}: {}",
                    self.server.address,
                    remote::describe(&error)
                )));
                sleep(RECONNECT_DELAY).await;
            }
        }
    }

    /// Connects, and passes on requests until the connection is idle or closed.
    async fn serve(&mut self, first: Request) -> Result<()> {
        let (address, namespace) = (
            SocketAddr::new(self.server.address, self.server.port),
            &self.namespace,
        );
        let connect =
            || connect_in_namespace(namespace, query_source_address(address.ip()), address);
        let stream = timeout(
            SILENCE_TIMEOUT,
            connect_tls(&self.server, self.distrusts_clock, connect),
        )
        .await;
        let (reader, mut writer) = tokio::io::split(stream.ok().context("no connection")??);
        let answers = futures::stream::unfold(reader, async |mut it| {
            Some((read_message(&mut it).await.ok()?, it))
        });
        let mut answers = std::pin::pin!(answers);
        let (mut waiting, mut id, mut has_answered) = (HashMap::new(), 0_u16, false);
        let (mut next, mut silent_at) = (Some(first), None);
        loop {
            if let Some(mut request) = next.take().filter(|it| !it.answer.is_closed())
                && let Some(start) = request.query.first_chunk_mut()
            {
                id = id.wrapping_add(1);
                *start = id.to_be_bytes();
                waiting.insert(id.to_be_bytes(), request.answer);
                silent_at.get_or_insert_with(|| sleep(SILENCE_TIMEOUT).deadline());
                if !matches!(
                    timeout(SILENCE_TIMEOUT, write_message(&mut writer, &request.query)).await,
                    Ok(Ok(()))
                ) {
                    break;
                }
            }
            // Cancel safe: the stream of answers keeps a partial message.
            tokio::select! {
                biased;
                answer = answers.next() => {
                    let Some(answer) = answer else { break };
                    (has_answered, silent_at) = (true, None);
                    self.error.send_if_changed(None);
                    if let Some(sender) = answer.first_chunk::<2>().and_then(|it| waiting.remove(it)) {
                        let _timed_out = sender.send(answer);
                    }
                }
                () = silent_at.map_or_else(|| sleep(IDLE_TIMEOUT), tokio::time::sleep_until) => break,
                request = self.requests.next() => next = Some(request.context("the forwarder is stopping")?),
            }
        }
        if !has_answered && !waiting.is_empty() {
            bail!("no answer on the connection");
        }
        Ok(())
    }
}

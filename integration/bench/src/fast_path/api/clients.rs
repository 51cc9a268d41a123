//! Runs idle, reconnecting, misbehaving and stalled WebSocket clients alongside one well-behaved client.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::Result;
use futures::{StreamExt as _, TryStreamExt as _};
use runtime::{Clock, watch};
use serde_json::{Value, json};
use sim::random::Random;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use super::connection::{API_ADDRESS, Connection, Connector};

/// Number of clients that connect concurrently.
const CONCURRENT_CLIENTS: u32 = 10;
/// Interval between two requests of one client, within its limit of twenty per second.
const REQUEST_INTERVAL: Duration = Duration::from_millis(100);
/// How long the stalled client keeps sending: enough to fill the buffers, plus the ten seconds after which the node
/// disconnects it.
const NON_READING_CLIENT_RUN_TIME: Duration = Duration::from_secs(17);

/// Number of requests with long replies that overflows the socket buffers but stays within a client's burst limit.
const REQUESTS_TO_FILL_BUFFERS: usize = 15;

/// WebSocket session recoveries per second, by all clients together, when they reconnect at a steady rate.
pub(super) const STEADY_RECONNECTS_PER_SECOND: u32 = 200;

/// The rate at which the reconnecting clients recover their sessions.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum ReconnectRate {
    /// A total of [`STEADY_RECONNECTS_PER_SECOND`] recoveries per second.
    Steady,
    /// Each client reconnects as soon as the node has replied, which saturates the node's core.
    Storm,
}

/// The mix of WebSocket clients that runs in each round.
pub(super) struct WebSocketClientLoad {
    pub(super) connector: Connector,
    pub(super) idle_clients: usize,
    pub(super) reconnects_per_round: u32,
    pub(super) clock: Clock,
    /// While `true`, the clients' thread sleeps and their connections stay open.
    pub(super) paused: watch::Sender<bool>,
}

/// The measurements taken by the benchmark's WebSocket clients.
#[derive(Default)]
pub(super) struct ClientStats {
    pub(super) resumed_websocket_sessions: u32,
    /// The total time taken by the recoveries.
    pub(super) total_resumption_time: Duration,
    /// The longest ping round trip of the well-behaved client, including the time for which all clients are paused.
    pub(super) max_ping_round_trip: Duration,
}

impl ClientStats {
    pub(super) fn merge(&mut self, more: &Self) {
        self.resumed_websocket_sessions += more.resumed_websocket_sessions;
        self.total_resumption_time += more.total_resumption_time;
        self.max_ping_round_trip = self.max_ping_round_trip.max(more.max_ping_round_trip);
    }
}

impl WebSocketClientLoad {
    /// Runs the clients on this thread, until all recoveries are done and the stalled client has been disconnected.
    pub(super) fn run_round(&self) -> Result<ClientStats> {
        let each = self.reconnects_per_round.div_ceil(CONCURRENT_CLIENTS);
        self.with_background_clients(async {
            let restless = self
                .run_reconnecting_clients(ReconnectRate::Storm, |recoveries| recoveries == each);
            Ok(tokio::try_join!(restless, self.run_non_reading_client())?.0)
        })
    }

    /// Runs the clients on this thread until `is_over` returns true. Calls `on_connected` once all are connected.
    pub(super) fn run_clients_until(
        &self,
        pace: ReconnectRate,
        on_connected: impl FnOnce(),
        is_over: impl Fn() -> bool,
    ) -> Result<ClientStats> {
        self.with_background_clients(async {
            let stuck = self.open_non_reading_connection().await?;
            on_connected();
            let recovered = self.run_reconnecting_clients(pace, |_| is_over()).await?;
            stuck.drain_and_log_out().await.map(|()| recovered)
        })
    }

    /// Runs `others` alongside the idle, garbage-sending and well-behaved clients. `others` returns the number of
    /// recoveries and their duration.
    fn with_background_clients(
        &self,
        others: impl Future<Output = Result<(u32, Duration)>>,
    ) -> Result<ClientStats> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        runtime.block_on(async {
            let (mut good, mut max_ping_round_trip) =
                (self.connector.connect_and_log_in().await?, Duration::ZERO);
            // The other branches are dropped when one completes.
            let (resumed_websocket_sessions, total_resumption_time) = tokio::select! {
                done = self.with_idle_clients(others) => done?,
                failed = self.ping_loop(&mut good, &mut max_ping_round_trip) => match failed? {},
                failed = self.send_garbage() => match failed? {},
                failed = self.block_thread_while_paused() => match failed? {},
            };
            good.log_out().await?;
            Ok(ClientStats {
                resumed_websocket_sessions,
                total_resumption_time,
                max_ping_round_trip,
            })
        })
    }

    async fn block_thread_while_paused(&self) -> Result<Infallible> {
        let mut paused = self.paused.subscribe();
        loop {
            paused.wait_for(|it| *it).await?;
            // Blocks the thread, and so all other clients.
            let resumed = tokio::task::unconstrained(paused.wait_for(|it| !*it));
            futures::executor::block_on(resumed)?;
        }
    }

    /// Runs `work` while the idle clients are connected. They only read, which answers the node's pings.
    async fn with_idle_clients<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let coming = futures::stream::iter(0..self.idle_clients)
            .map(|_| self.connector.connect_and_log_in());
        let mut all: Vec<Connection> = coming
            .buffered(CONCURRENT_CLIENTS as usize)
            .try_collect()
            .await?;
        let mut incoming = futures::stream::select_all(all.iter_mut().map(|it| &mut it.socket));
        let listening = async {
            while incoming.next().await.is_some() {}
            std::future::pending().await
        };
        let done = tokio::select! {
            done = work => done?,
            never = listening => never,
        };
        drop(incoming);
        let leaving = futures::stream::iter(all).map(Ok);
        leaving
            .try_for_each_concurrent(CONCURRENT_CLIENTS as usize, Connection::log_out)
            .await?;
        Ok(done)
    }

    /// Runs the reconnecting clients, each until `is_enough` accepts its recovery count. Returns the total count and
    /// the elapsed time.
    async fn run_reconnecting_clients(
        &self,
        pace: ReconnectRate,
        is_enough: impl Fn(u32) -> bool,
    ) -> Result<(u32, Duration)> {
        let started = self.clock.now();
        let one = async |_| {
            let (mut connection, mut recoveries) = (self.connector.connect_and_log_in().await?, 0);
            let mut turns = tokio::time::interval(
                Duration::from_secs(CONCURRENT_CLIENTS.into()) / STEADY_RECONNECTS_PER_SECOND,
            );
            while !is_enough(recoveries) {
                if pace == ReconnectRate::Steady {
                    turns.tick().await;
                }
                connection = self
                    .connector
                    .reconnect_and_resume_session(connection)
                    .await?;
                recoveries += 1;
            }
            connection.log_out().await.map(|()| recoveries)
        };
        let all = futures::future::try_join_all((0..CONCURRENT_CLIENTS).map(one)).await?;
        Ok((all.iter().sum(), self.clock.now() - started))
    }

    /// Opens a connection that has requested long replies and reads none of them.
    async fn open_non_reading_connection(&self) -> Result<Connection> {
        let mut connection = self.connector.connect_and_log_in().await?;
        let wide =
            |count| json!({ "channel": "events", "query": { "types": vec!["system"; count] } });
        let subscriptions: Vec<_> = (200..208).map(wide).collect();
        connection
            .call(json!({ "type": "subscribe", "subscriptions": subscriptions }))
            .await?;
        for _ in 0..REQUESTS_TO_FILL_BUFFERS {
            connection.send(&large_reply_request()).await?;
        }
        Ok(connection)
    }

    /// Runs a client that keeps requesting long replies without reading, until it is disconnected.
    async fn run_non_reading_client(&self) -> Result<()> {
        let (mut connection, until) = (
            self.open_non_reading_connection().await?,
            self.clock.now() + NON_READING_CLIENT_RUN_TIME,
        );
        while self.clock.now() < until && connection.send(&large_reply_request()).await.is_ok() {
            tokio::time::sleep(REQUEST_INTERVAL).await;
        }
        Ok(())
    }

    /// Repeatedly sends random bytes in place of a TLS handshake and in place of a WebSocket frame.
    async fn send_garbage(&self) -> Result<Infallible> {
        let mut random = Random::new(64);
        loop {
            let noise: Vec<_> = (0..600)
                .flat_map(|_| random.next_u64().to_le_bytes())
                .collect();
            let _or_closed = TcpStream::connect(API_ADDRESS)
                .await?
                .write_all(&noise)
                .await;
            let _or_closed = self
                .connector
                .connect_with_timeout()
                .await?
                .socket
                .get_mut()
                .write_all(&noise)
                .await;
            tokio::time::sleep(REQUEST_INTERVAL / 5).await;
        }
    }

    async fn ping_loop(
        &self,
        connection: &mut Connection,
        slowest: &mut Duration,
    ) -> Result<Infallible> {
        loop {
            let started = self.clock.now();
            connection.call(json!({ "type": "ping" })).await?;
            *slowest = (self.clock.now() - started).max(*slowest);
            tokio::time::sleep(REQUEST_INTERVAL).await;
        }
    }
}

fn large_reply_request() -> Value {
    json!({ "type": "list_subscriptions" })
}

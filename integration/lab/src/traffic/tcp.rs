//! Runs many kernel TCP connections that exchange verified data.
//!
//! Each sends a block every interval and compares the echo byte for byte. A connection counts as dead when
//! the kernel reports a reset, close or timeout, or when an echo misses its deadline.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use runtime::{Clock, watch};
use serde::Serialize;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::pattern::{MAX_BLOCK_BYTES, write_payload_block};
use super::{TrafficError, socket_error};
use crate::host::Host;
use crate::netns::NamespaceError;

/// Maximum number of concurrent handshakes, low enough not to overload two cores.
const MAX_CONCURRENT_HANDSHAKES: usize = 64;

/// The number, targets and timing of the test TCP connections.
#[derive(Clone, Copy, Debug)]
pub struct TcpOptions {
    /// The address of the echo server.
    pub target: SocketAddr,
    /// If set, the target of all odd-numbered connections.
    pub every_other_connection_target: Option<SocketAddr>,
    /// The number of connections to open.
    pub connections: u32,
    /// Time between a connection's blocks.
    pub send_interval: Duration,
    /// A connection counts as dead if an echo or its handshake takes longer than this.
    pub connect_or_echo_timeout: Duration,
}

impl TcpOptions {
    /// Default options: one block every 100 ms, and a timeout of ten seconds.
    pub const fn new(target: SocketAddr, connections: u32) -> Self {
        Self {
            target,
            every_other_connection_target: None,
            connections,
            send_interval: Duration::from_millis(100),
            connect_or_echo_timeout: Duration::from_secs(10),
        }
    }
}

/// Counters of a set of TCP test connections.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize)]
pub struct TcpReport {
    /// Connections whose handshake succeeded.
    pub opened: u64,
    /// Connections that could not be opened.
    pub refused: u64,
    /// Opened connections that still work.
    pub alive: u64,
    /// Blocks whose echo differed from the bytes sent.
    pub corrupt: u64,
    /// Blocks that were echoed.
    pub exchanged: u64,
    /// The longest wait for an echo since the last call of `reset_longest_stall`.
    pub longest_stall_ms: u64,
}

#[derive(Debug, Default)]
struct TcpCounters {
    opened: AtomicU64,
    refused: AtomicU64,
    dead: AtomicU64,
    corrupt: AtomicU64,
    exchanged: AtomicU64,
    longest_stall_ms: AtomicU64,
    /// The sequence number of the latest liveness check.
    liveness_check_id: AtomicU64,
    /// Connections that have exchanged a block since the latest liveness check started.
    confirmed_alive: AtomicU64,
}

/// The number of failed connections by error message.
pub type FailureCountsByError = BTreeMap<String, u64>;

/// A running set of TCP test connections.
#[derive(Debug)]
pub struct TcpTraffic {
    counters: Arc<TcpCounters>,
    target_connections: u64,
    stop: watch::Sender<bool>,
    thread: JoinHandle<Result<FailureCountsByError, NamespaceError>>,
}

impl TcpTraffic {
    /// Starts a thread on `host` that opens the TCP connections and exchanges data on them.
    pub fn start(host: &Host, options: TcpOptions, clock: Clock) -> Result<Self, TrafficError> {
        let counters = Arc::<TcpCounters>::default();
        let (stop, stopped) = watch::channel(false);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(socket_error("runtime"))?;
        let counted = Arc::clone(&counters);
        let thread = host.spawn_thread("tcp-traffic", move || {
            runtime.block_on(run_connections(options, clock, &counted, stopped))
        })?;
        Ok(Self {
            counters,
            target_connections: u64::from(options.connections),
            stop,
            thread,
        })
    }

    /// Whether every connection is open or has been refused.
    pub fn are_all_open_or_refused(&self) -> bool {
        let report = self.report();
        report.opened + report.refused >= self.target_connections
    }

    /// The current connection counters.
    pub fn report(&self) -> TcpReport {
        self.counters.report()
    }

    /// Resets `longest_stall_ms`, the longest wait for an echo, to zero.
    pub fn reset_longest_stall(&self) {
        self.counters.longest_stall_ms.store(0, Ordering::Relaxed);
    }

    /// Starts a liveness check: [`TcpTraffic::confirmed_alive_count`] then counts the connections that send a block and
    /// receive its echo after this call.
    pub fn start_liveness_check(&self) {
        self.counters.confirmed_alive.store(0, Ordering::SeqCst);
        self.counters
            .liveness_check_id
            .fetch_add(1, Ordering::SeqCst);
    }

    /// The number of connections that have exchanged a block since the latest liveness check started.
    pub fn confirmed_alive_count(&self) -> u64 {
        self.counters.confirmed_alive.load(Ordering::SeqCst)
    }

    /// Exchanges a last block on every connection, closes them all and returns the final counters.
    pub fn stop(self) -> Result<(TcpReport, FailureCountsByError), TrafficError> {
        self.stop.send(true);
        let deaths = self
            .thread
            .join()
            .map_err(|_| TrafficError::Panicked("the TCP connections"))??;
        Ok((self.counters.report(), deaths))
    }
}

impl TcpCounters {
    fn report(&self) -> TcpReport {
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        // Read `dead` before `opened`, so that a connection that opens and dies in between does not make `alive` too
        // low.
        let dead = get(&self.dead);
        let opened = get(&self.opened);
        TcpReport {
            opened,
            refused: get(&self.refused),
            alive: opened.saturating_sub(dead),
            corrupt: get(&self.corrupt),
            exchanged: get(&self.exchanged),
            longest_stall_ms: get(&self.longest_stall_ms),
        }
    }
}

async fn run_connections(
    options: TcpOptions,
    clock: Clock,
    counters: &Arc<TcpCounters>,
    stop: watch::Receiver<bool>,
) -> FailureCountsByError {
    let handshakes = Arc::new(Semaphore::new(MAX_CONCURRENT_HANDSHAKES));
    let mut connections = JoinSet::new();
    for number in 0..options.connections {
        let (counters, handshakes) = (Arc::clone(counters), Arc::clone(&handshakes));
        let connection = Connection {
            number,
            options,
            clock,
            counters,
            stop: stop.clone(),
        };
        connections.spawn(connection.run(handshakes));
    }
    let mut deaths = FailureCountsByError::new();
    while let Some(ended) = connections.join_next().await {
        if let Err(death) = ended.unwrap_or_else(|panic| Err(panic.to_string())) {
            *deaths.entry(death).or_default() += 1;
        }
    }
    deaths
}

struct Connection {
    number: u32,
    options: TcpOptions,
    clock: Clock,
    counters: Arc<TcpCounters>,
    stop: watch::Receiver<bool>,
}

impl Connection {
    async fn run(self, handshakes: Arc<Semaphore>) -> Result<(), String> {
        let stream = {
            // The semaphore is never closed.
            let _permit = handshakes.acquire().await;
            self.open().await
        };
        match stream {
            Ok(stream) => {
                self.counters.opened.fetch_add(1, Ordering::Relaxed);
                let end = self.exchange_until_stopped(stream).await;
                if end.is_err() {
                    self.counters.dead.fetch_add(1, Ordering::Relaxed);
                }
                end.map_err(|error| format!("died: {error}"))
            }
            Err(error) => {
                self.counters.refused.fetch_add(1, Ordering::Relaxed);
                Err(format!("not opened: {error}"))
            }
        }
    }

    async fn open(&self) -> io::Result<TcpStream> {
        let other = self
            .options
            .every_other_connection_target
            .filter(|_| self.number % 2 == 1);
        let target = other.unwrap_or(self.options.target);
        let stream = timeout(
            self.options.connect_or_echo_timeout,
            TcpStream::connect(target),
        )
        .await
        .map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
        stream.set_nodelay(true)?;
        Ok(stream)
    }

    async fn exchange_until_stopped(&self, mut stream: TcpStream) -> io::Result<()> {
        // Spread the start times over one interval, so that the connections do not all send at once.
        let share = f64::from(self.number) / f64::from(self.options.connections.max(1));
        let mut stop = self.stop.clone();
        let mut proven = 0;
        tokio::time::sleep(self.options.send_interval.mul_f64(share)).await;
        let mut ticks = interval(self.options.send_interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for sequence in 0.. {
            // Cancel safe: both only wait.
            let stopping = tokio::select! {
                _turn = ticks.tick() => false,
                _stop = stop.wait_for(|stop| *stop) => true,
            };
            // Read before sending: a block already in flight does not satisfy a new liveness check.
            let demand = self.counters.liveness_check_id.load(Ordering::SeqCst);
            self.exchange_block(&mut stream, sequence).await?;
            if demand > proven {
                proven = demand;
                self.counters.confirmed_alive.fetch_add(1, Ordering::SeqCst);
            }
            if stopping {
                break;
            }
        }
        Ok(())
    }

    async fn exchange_block(&self, stream: &mut TcpStream, sequence: u32) -> io::Result<()> {
        let mut sent = [0; MAX_BLOCK_BYTES];
        let mut received = [0; MAX_BLOCK_BYTES];
        let block = write_payload_block(self.number, sequence, &mut sent);
        let echo = received.get_mut(..block.len()).unwrap_or_default();
        let started = self.clock.now();
        let round_trip = async {
            stream.write_all(block).await?;
            stream.read_exact(echo).await
        };
        timeout(self.options.connect_or_echo_timeout, round_trip)
            .await
            .map_err(|_| io::Error::other("no echo within the deadline"))??;
        let stall = self.clock.now().saturating_since(started).as_millis();
        let stall = u64::try_from(stall).unwrap_or(u64::MAX);
        self.counters
            .longest_stall_ms
            .fetch_max(stall, Ordering::Relaxed);
        self.counters.exchanged.fetch_add(1, Ordering::Relaxed);
        if echo != block {
            self.counters.corrupt.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }
}

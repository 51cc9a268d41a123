//! Runs idle, reconnecting, misbehaving and stalled WebSocket clients alongside one well-behaved client.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::Result;
use futures::{StreamExt as _, TryStreamExt as _};
use runtime::Clock;
use serde_json::{Value, json};
use sim::random::Random;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::sync::watch;

use super::connection::{ADDRESS, Connection, Connector};

/// Clients that connect at a time.
const AT_ONCE: u32 = 10;
/// Between two requests of one client: within its twenty a second.
const PAUSE: Duration = Duration::from_millis(100);
/// By then the buffers have been full for the ten seconds after which a client is closed.
const STUCK: Duration = Duration::from_secs(17);

/// Long answers that are more than the buffers take, and fewer than the requests that a client may make at once.
const CLOG: usize = 15;

/// Recoveries per second in a steady burst.
pub(super) const STEADY: u32 = 200;

/// How fast the restless ones come back.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Pace {
    /// [`STEADY`] in all.
    Steady,
    /// As soon as the node has answered: its core has no rest.
    Storm,
}

/// The clients of each round.
pub(super) struct ClientMix {
    pub(super) door: Connector,
    pub(super) idle: usize,
    pub(super) reconnects: u32,
    pub(super) clock: Clock,
    /// Meanwhile its thread sleeps; its connections stay.
    pub(super) stands_still: watch::Sender<bool>,
}

/// What they have seen.
#[derive(Default)]
pub(super) struct Seen {
    pub(super) recoveries: u32,
    /// Those.
    pub(super) took: Duration,
    /// Of the good client, which stands still with the others.
    pub(super) slowest_pong: Duration,
}

impl Seen {
    pub(super) fn add(&mut self, more: &Self) {
        self.recoveries += more.recoveries;
        self.took += more.took;
        self.slowest_pong = self.slowest_pong.max(more.slowest_pong);
    }
}

impl ClientMix {
    /// On this thread, until the restless ones have had enough and the stuck one has been closed.
    pub(super) fn come_and_go(&self) -> Result<Seen> {
        let each = self.reconnects.div_ceil(AT_ONCE);
        self.around(async {
            let restless = self.restless(Pace::Storm, |recoveries| recoveries == each);
            Ok(tokio::try_join!(restless, self.stuck())?.0)
        })
    }

    /// On this thread: tells when all are there, and stays until it `is_over`.
    pub(super) fn visit(
        &self,
        pace: Pace,
        are_there: impl FnOnce(),
        is_over: impl Fn() -> bool,
    ) -> Result<Seen> {
        self.around(async {
            let stuck = self.clogged().await?;
            are_there();
            let recovered = self.restless(pace, |_| is_over()).await?;
            stuck.catch_up_and_leave().await.map(|()| recovered)
        })
    }

    /// The idle, the mad and the good are there as long as the others, who say how many recoveries took how long.
    fn around(&self, others: impl Future<Output = Result<(u32, Duration)>>) -> Result<Seen> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        runtime.block_on(async {
            let (mut good, mut slowest_pong) = (self.door.session().await?, Duration::ZERO);
            // Those that lose are not needed any more.
            let (recoveries, took) = tokio::select! {
                done = self.beside_idle(others) => done?,
                failed = self.ping(&mut good, &mut slowest_pong) => match failed? {},
                failed = self.mad() => match failed? {},
                failed = self.obey() => match failed? {},
            };
            good.leave().await?;
            Ok(Seen {
                recoveries,
                took,
                slowest_pong,
            })
        })
    }

    async fn obey(&self) -> Result<Infallible> {
        let mut stands_still = self.stands_still.subscribe();
        loop {
            stands_still.wait_for(|it| *it).await?;
            // Blocks the thread, and so all other clients.
            let going_on = tokio::task::unconstrained(stands_still.wait_for(|it| !*it));
            futures::executor::block_on(going_on)?;
        }
    }

    /// They read, which answers the node's pings, and say nothing.
    async fn beside_idle<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let coming = futures::stream::iter(0..self.idle).map(|_| self.door.session());
        let mut all: Vec<Connection> = coming.buffered(AT_ONCE as usize).try_collect().await?;
        let mut heard = futures::stream::select_all(all.iter_mut().map(|it| &mut it.socket));
        let listening = async {
            while heard.next().await.is_some() {}
            std::future::pending().await
        };
        let done = tokio::select! {
            done = work => done?,
            never = listening => never,
        };
        drop(heard);
        let leaving = futures::stream::iter(all).map(Ok);
        leaving
            .try_for_each_concurrent(AT_ONCE as usize, Connection::leave)
            .await?;
        Ok(done)
    }

    /// Each of them recovers until its count `is_enough`.
    async fn restless(
        &self,
        pace: Pace,
        is_enough: impl Fn(u32) -> bool,
    ) -> Result<(u32, Duration)> {
        let begun = self.clock.now();
        let one = async |_| {
            let (mut talk, mut recoveries) = (self.door.session().await?, 0);
            let mut turns = tokio::time::interval(Duration::from_secs(AT_ONCE.into()) / STEADY);
            while !is_enough(recoveries) {
                if pace == Pace::Steady {
                    turns.tick().await;
                }
                talk = self.door.recover(talk).await?;
                recoveries += 1;
            }
            talk.leave().await.map(|()| recoveries)
        };
        let all = futures::future::try_join_all((0..AT_ONCE).map(one)).await?;
        Ok((all.iter().sum(), self.clock.now() - begun))
    }

    /// Has asked for long answers, and read none.
    async fn clogged(&self) -> Result<Connection> {
        let mut talk = self.door.session().await?;
        let wide =
            |count| json!({ "channel": "events", "query": { "types": vec!["system"; count] } });
        let subscriptions: Vec<_> = (200..208).map(wide).collect();
        talk.ask(json!({ "type": "subscribe", "subscriptions": subscriptions }))
            .await?;
        for _ in 0..CLOG {
            talk.say(&long_request()).await?;
        }
        Ok(talk)
    }

    /// Goes on with that until it is closed.
    async fn stuck(&self) -> Result<()> {
        let (mut talk, until) = (self.clogged().await?, self.clock.now() + STUCK);
        while self.clock.now() < until && talk.say(&long_request()).await.is_ok() {
            tokio::time::sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Random bytes, in the place of TLS and in that of a frame.
    async fn mad(&self) -> Result<Infallible> {
        let mut random = Random::new(64);
        loop {
            let noise: Vec<_> = (0..600).flat_map(|_| random.next().to_le_bytes()).collect();
            let _or_closed = TcpStream::connect(ADDRESS).await?.write_all(&noise).await;
            let _or_closed = self
                .door
                .open()
                .await?
                .socket
                .get_mut()
                .write_all(&noise)
                .await;
            tokio::time::sleep(PAUSE / 5).await;
        }
    }

    async fn ping(&self, talk: &mut Connection, slowest: &mut Duration) -> Result<Infallible> {
        loop {
            let begun = self.clock.now();
            talk.ask(json!({ "type": "ping" })).await?;
            *slowest = (self.clock.now() - begun).max(*slowest);
            tokio::time::sleep(PAUSE).await;
        }
    }
}

fn long_request() -> Value {
    json!({ "type": "list_subscriptions" })
}

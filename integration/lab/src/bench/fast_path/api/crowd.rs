//! Clients that are idle, restless, mad or stuck, all at once, and a good one among them.

use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use futures::{StreamExt as _, TryStreamExt as _};
use runtime::Clock;
use serde_json::json;
use sim::random::Random;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use super::talk::{ADDRESS, Door, Talk};

/// Clients that connect at a time.
const AT_ONCE: u32 = 10;
/// Between two requests of one client: within its twenty a second.
const PAUSE: Duration = Duration::from_millis(100);
/// By then the buffers have been full for the ten seconds after which a client is closed.
const STUCK: Duration = Duration::from_secs(17);

/// Who comes in each round.
pub(super) struct Crowd {
    pub(super) door: Door,
    pub(super) idle: usize,
    pub(super) reconnects: u32,
    pub(super) clock: Clock,
    /// Meanwhile its thread sleeps; its connections stay.
    pub(super) stands_still: AtomicBool,
}

/// What they have seen.
pub(super) struct Seen {
    pub(super) recoveries: u32,
    /// Those.
    pub(super) took: Duration,
    /// Of the good client, which stands still with the others.
    pub(super) slowest_pong: Duration,
}

impl Crowd {
    /// On this thread, until the restless ones have had enough and the stuck one has been closed.
    pub(super) fn come_and_go(&self) -> Result<Seen> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        runtime.block_on(async {
            let (mut good, mut slowest_pong) = (self.door.session().await?, Duration::ZERO);
            let bad = self.beside_idle(async { tokio::try_join!(self.restless(), self.stuck()) });
            // Those that lose are not needed any more.
            let ((recoveries, took), ()) = tokio::select! {
                done = bad => done?,
                failed = self.ping(&mut good, &mut slowest_pong) => match failed? {},
                failed = self.mad() => match failed? {},
                never = self.obey() => match never {},
            };
            good.leave().await?;
            Ok(Seen {
                recoveries,
                took,
                slowest_pong,
            })
        })
    }

    async fn obey(&self) -> Infallible {
        const GLANCE: Duration = Duration::from_millis(2);
        loop {
            while self.stands_still.load(Ordering::Relaxed) {
                std::thread::sleep(GLANCE);
            }
            tokio::time::sleep(GLANCE).await;
        }
    }

    /// They read, which answers the node's pings, and say nothing.
    async fn beside_idle<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let coming = futures::stream::iter(0..self.idle).map(|_| self.door.session());
        let mut all: Vec<Talk> = coming.buffered(AT_ONCE as usize).try_collect().await?;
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
            .try_for_each_concurrent(AT_ONCE as usize, Talk::leave)
            .await?;
        Ok(done)
    }

    async fn restless(&self) -> Result<(u32, Duration)> {
        let (each, begun) = (self.reconnects.div_ceil(AT_ONCE), self.clock.now());
        let one = async |_| {
            let mut talk = self.door.session().await?;
            for _ in 0..each {
                talk = self.door.recover(talk).await?;
            }
            talk.leave().await
        };
        futures::future::try_join_all((0..AT_ONCE).map(one)).await?;
        Ok((each * AT_ONCE, self.clock.now() - begun))
    }

    /// Asks for long answers and reads none.
    async fn stuck(&self) -> Result<()> {
        let mut talk = self.door.session().await?;
        let wide =
            |count| json!({ "channel": "events", "query": { "types": vec!["system"; count] } });
        let subscriptions: Vec<_> = (200..208).map(wide).collect();
        talk.ask(json!({ "type": "subscribe", "subscriptions": subscriptions }))
            .await?;
        let (request, until) = (
            json!({ "type": "list_subscriptions" }),
            self.clock.now() + STUCK,
        );
        while self.clock.now() < until && talk.say(&request).await.is_ok() {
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

    async fn ping(&self, talk: &mut Talk, slowest: &mut Duration) -> Result<Infallible> {
        loop {
            let begun = self.clock.now();
            talk.ask(json!({ "type": "ping" })).await?;
            *slowest = (self.clock.now() - begun).max(*slowest);
            tokio::time::sleep(PAUSE).await;
        }
    }
}

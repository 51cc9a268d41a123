//! Refreshes each list and host name on a thread that exists only while the node is active.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use config::fetched::copy::Origin;
use forwarding::PuntHandle;
use runtime::{Clock, MailboxSender, watch};
use session::policy::{RangeSet, address_key};
use tokio::sync::{Semaphore, oneshot};
use tokio::task::JoinSet;
use types::Instant;

use super::download::download;
use super::resolver::Resolver;
use super::state::{Key, SetCopy, Source, State};
use super::{Context, Message};
use crate::local_services::ClientLink;

/// The bounds of the pause after a failure, which doubles each time.
const RETRY: (Duration, Duration) = (Duration::from_secs(2), Duration::from_mins(5));
/// The bounds of the time between two lookups of a name. Between them, its TTL applies.
const LOOKUP_INTERVAL: (Duration, Duration) = (Duration::from_secs(5), Duration::from_mins(5));
/// How long an address stays after the end of its TTL, for clients that have cached it.
const GRACE: Duration = Duration::from_mins(15);
const MAX_TTL: Duration = Duration::from_hours(24);
const MAX_ADDRESSES_PER_NAME: usize = 256;
const PARALLEL_DOWNLOADS: usize = 2;
const PARALLEL_LOOKUPS: usize = 32;

/// The handle of the thread. Dropping it stops the thread.
pub(super) struct FetcherThread {
    stop: Option<oneshot::Sender<()>>,
    ended: oneshot::Receiver<Result<()>>,
}

impl FetcherThread {
    pub(super) fn start(
        ctx: &Context,
        state: watch::Receiver<State>,
        owner: MailboxSender<Message>,
    ) -> Self {
        let ((stop, stopped), (done, ended)) = (oneshot::channel(), oneshot::channel());
        let (punt, clock) = (ctx.punt.clone(), ctx.clock);
        let body = move || drop(done.send(run(punt, state, owner, clock, stopped)));
        let thread = std::thread::Builder::new().name("address-sets".to_owned());
        if let Err(error) = thread.spawn(body) {
            tracing::warn!(%error, "cannot start the thread that fetches address-sets");
        }
        let stop = Some(stop);
        Self { stop, ended }
    }

    pub(super) fn stop(&mut self) {
        self.stop = None;
    }

    /// Waits until the thread has ended. Cancel safe.
    pub(super) async fn ended(&mut self) -> Result<()> {
        (&mut self.ended).await.context("the thread has failed")?
    }
}

fn run(
    punt: PuntHandle,
    state: watch::Receiver<State>,
    owner: MailboxSender<Message>,
    clock: Clock,
    stopped: oneshot::Receiver<()>,
) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let (link, carry) = ClientLink::enter(punt).await?;
        let servers = Vec::new();
        let fetcher = Fetcher {
            resolver: Resolver { link, servers },
            state,
            owner,
            clock,
            downloads: Arc::new(Semaphore::new(PARALLEL_DOWNLOADS)),
            lookups: Arc::new(Semaphore::new(PARALLEL_LOOKUPS)),
        };
        tokio::select! {
            error = carry => Err(error.into()),
            () = fetcher.follow_sources() => Ok(()),
            _ = stopped => Ok(()),
        }
    })
}

#[derive(Clone)]
struct Fetcher {
    resolver: Resolver,
    state: watch::Receiver<State>,
    owner: MailboxSender<Message>,
    clock: Clock,
    downloads: Arc<Semaphore>,
    lookups: Arc<Semaphore>,
}

impl Fetcher {
    /// Runs one task for each source, and restarts it when its settings or the resolvers change.
    async fn follow_sources(mut self) {
        let mut tasks = BTreeMap::<Key, (Source, JoinSet<()>)>::new();
        self.state.mark_changed();
        while self.state.changed().await.is_ok() {
            let state = self.state.get();
            if state.resolvers != self.resolver.servers {
                self.resolver.servers.clone_from(&state.resolvers);
                tasks.clear();
            }
            tasks.retain(|key, (source, _)| state.sources.get(key) == Some(source));
            for (key, source) in &state.sources {
                if !tasks.contains_key(key) {
                    let mut task = JoinSet::new();
                    task.spawn(self.clone().refresh(key.clone(), source.clone()));
                    tasks.insert(key.clone(), (source.clone(), task));
                }
            }
        }
    }

    async fn refresh(self, key: Key, source: Source) {
        let (mut retry, mut expiries) = (RETRY.0, Expiries::default());
        loop {
            let result = match &key {
                Key::List(_) => {
                    let result = self.fetch_list(&key, &source).await;
                    result.context("cannot download the list")
                }
                Key::Host(name) => {
                    let result = self.fetch_host(&key, name, &mut expiries).await;
                    result.with_context(|| format!("cannot resolve {name}"))
                }
            };
            let error = result.as_ref().err().map(|it| format!("{it:#}"));
            let attempted = Message::Attempted(key.clone(), error);
            let _stopping = self.owner.send(attempted).await;
            let pause = match (&result, &key) {
                (Ok(pause), _) => *pause,
                (Err(_), Key::List(_)) => retry.min(source.interval),
                (Err(_), Key::Host(_)) => retry.min(LOOKUP_INTERVAL.1 / 10),
            };
            retry = result.map_or((retry * 2).min(RETRY.1), |_| RETRY.0);
            tokio::time::sleep(pause).await;
        }
    }

    /// Returns the time until the next download.
    async fn fetch_list(&self, key: &Key, source: &Source) -> Result<Duration> {
        let _turn = self.downloads.acquire().await?;
        let ranges = download(&self.resolver, &source.url).await?;
        let origin = self.origin(&source.url);
        let build = move || SetCopy::new(origin, ranges.into_iter().collect());
        self.record(key, tokio::task::spawn_blocking(build).await?)
            .await?;
        Ok(source.interval)
    }

    /// Returns the time until the next lookup.
    async fn fetch_host(&self, key: &Key, name: &str, expiries: &mut Expiries) -> Result<Duration> {
        let _turn = self.lookups.acquire().await?;
        let (addresses, ttl) = self.resolver.resolve(name).await?;
        let old = self.state.get().copies.get(key).cloned();
        let old = old.map(|it| it.ranges).unwrap_or_default();
        let new = expiries.update(&old, &addresses, ttl, self.clock.now());
        if new != *old {
            self.record(key, SetCopy::new(self.origin(""), new)).await?;
        }
        Ok(ttl.clamp(LOOKUP_INTERVAL.0, LOOKUP_INTERVAL.1))
    }

    fn origin(&self, url: &str) -> Origin {
        Origin {
            version: 0,
            fetched_unix_ms: self.clock.unix_millis(),
            url: url.to_owned(),
        }
    }

    async fn record(&self, key: &Key, copy: SetCopy) -> Result<()> {
        let (reply, result) = oneshot::channel();
        let fetched = Message::Fetched(key.clone(), copy, reply);
        let _stopping = self.owner.send(fetched).await;
        result.await?.map_err(anyhow::Error::msg)
    }
}

/// When each address of a name leaves its copy.
#[derive(Default)]
struct Expiries(BTreeMap<u128, Instant>);

impl Expiries {
    /// Returns the addresses of `answer`, and those of `old` that are within their grace period.
    ///
    /// The period of an address from the peer or the disk starts when this node first sees it.
    fn update(
        &mut self,
        old: &RangeSet,
        answer: &[IpAddr],
        ttl: Duration,
        now: Instant,
    ) -> RangeSet {
        let end = now + ttl.min(MAX_TTL) + GRACE;
        // If both nodes fetch, neither may restore what the other has expired.
        self.0.retain(|key, _| old.contains(*key));
        let inherited = old.ranges().iter().flat_map(|it| it.0..=it.1);
        for key in inherited.take(MAX_ADDRESSES_PER_NAME) {
            self.0.entry(key).or_insert(end);
        }
        let current: Vec<_> = answer.iter().copied().map(address_key).collect();
        for &key in &current {
            let known = self.0.entry(key).or_insert(end);
            *known = end.max(*known);
        }
        let mut kept: Vec<_> = std::mem::take(&mut self.0).into_iter().collect();
        kept.retain(|(_, end)| *end > now);
        kept.sort_by_cached_key(|(key, end)| std::cmp::Reverse((current.contains(key), *end)));
        self.0.extend(kept.into_iter().take(MAX_ADDRESSES_PER_NAME));
        self.0.keys().map(|it| (*it, *it)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_stays_for_its_ttl_and_the_grace_period_also_after_a_takeover() {
        let [one, two] = [1, 2].map(|it| IpAddr::from([192, 0, 2, it]));
        let (ttl, start) = (Duration::from_mins(1), Instant::START);
        let inherited = Expiries::default().update(&RangeSet::default(), &[one], ttl, start);
        let mut expiries = Expiries::default();
        let both = expiries.update(&inherited, &[two], ttl, start);
        assert_eq!(both.ranges(), [(address_key(one), address_key(two))]);
        assert_eq!(expiries.update(&both, &[two], ttl, start + GRACE), both);
        let last = expiries.update(&both, &[two], ttl, start + GRACE + ttl);
        assert_eq!(last.ranges(), [(address_key(two), address_key(two))]);
    }

    #[test]
    fn a_rotating_name_keeps_its_newest_addresses() {
        let (mut expiries, mut set) = (Expiries::default(), RangeSet::default());
        for step in 0..300_u16 {
            let address = IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, step, 1]);
            let now = Instant::START + Duration::from_secs(step.into());
            set = expiries.update(&set, &[address], Duration::ZERO, now);
            assert!(set.contains(address_key(address)));
        }
        assert_eq!(set.ranges().len(), MAX_ADDRESSES_PER_NAME);
    }
}

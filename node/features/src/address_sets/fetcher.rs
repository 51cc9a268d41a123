//! Downloads address lists and resolves host names periodically, on a thread that exists only while the node is active.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use config::fetched::copy::FetchInfo;
use context::NodeContext;
use runtime::{Clock, MailboxSender, watch};
use session::policy::{RangeSet, address_key};
use tokio::sync::{Semaphore, oneshot};
use tokio::task::JoinSet;
use types::Instant;

use super::AddressSetMessage;
use super::download::download_list;
use super::state::{AddressSetState, FetchedAddressList, SourceKey, SourceSettings};
use crate::outbound::{Link, NoAddress, Resolver};

/// The minimum and maximum delay before a failed fetch is retried. The delay doubles after each failure.
const RETRY_DELAY_RANGE: (Duration, Duration) = (Duration::from_secs(2), Duration::from_mins(5));
/// The minimum and maximum interval between DNS lookups of a host name. Within this range, the TTL is used.
const DNS_LOOKUP_INTERVAL_RANGE: (Duration, Duration) =
    (Duration::from_secs(5), Duration::from_mins(5));
/// How long a resolved address stays in its set after its DNS TTL ends, for clients that have cached it.
const KEEP_AFTER_DNS_TTL: Duration = Duration::from_mins(15);
const MAX_DNS_TTL: Duration = Duration::from_hours(24);
const MAX_ADDRESSES_PER_NAME: usize = 256;
const PARALLEL_DOWNLOADS: usize = 2;
const PARALLEL_LOOKUPS: usize = 32;

/// A handle to the thread that fetches address lists and host names. Dropping it stops the thread.
pub(super) struct FetcherThread {
    stop: Option<oneshot::Sender<()>>,
    ended: oneshot::Receiver<Result<()>>,
}

impl FetcherThread {
    pub(super) fn start(
        ctx: &NodeContext,
        state: watch::Receiver<AddressSetState>,
        link: Link,
        owner: MailboxSender<AddressSetMessage>,
    ) -> Self {
        let ((stop, stopped), (done, ended)) = (oneshot::channel(), oneshot::channel());
        let clock = ctx.clock;
        let body = move || {
            let result = run_fetcher_thread(state, link, owner, clock, stopped);
            drop(done.send(result));
        };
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

    /// Waits until the fetcher thread has ended, and returns its result. Cancel safe.
    pub(super) async fn wait_for_exit(&mut self) -> Result<()> {
        (&mut self.ended).await.context("the thread has failed")?
    }
}

fn run_fetcher_thread(
    state: watch::Receiver<AddressSetState>,
    link: Link,
    actor_mailbox: MailboxSender<AddressSetMessage>,
    clock: Clock,
    stopped: oneshot::Receiver<()>,
) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let fetcher = Fetcher {
            resolver: Resolver {
                link,
                servers: Vec::new(),
            },
            state,
            actor_mailbox,
            clock,
            download_permits: Arc::new(Semaphore::new(PARALLEL_DOWNLOADS)),
            lookup_permits: Arc::new(Semaphore::new(PARALLEL_LOOKUPS)),
        };
        tokio::select! {
            () = fetcher.run_refresh_tasks() => Ok(()),
            _ = stopped => Ok(()),
        }
    })
}

#[derive(Clone)]
struct Fetcher {
    resolver: Resolver,
    state: watch::Receiver<AddressSetState>,
    actor_mailbox: MailboxSender<AddressSetMessage>,
    clock: Clock,
    download_permits: Arc<Semaphore>,
    lookup_permits: Arc<Semaphore>,
}

impl Fetcher {
    /// Runs one refresh task for each list and host name, and restarts a task when its settings or the DNS servers
    /// change.
    async fn run_refresh_tasks(mut self) {
        let mut tasks = BTreeMap::<SourceKey, (SourceSettings, JoinSet<()>)>::new();
        self.state.mark_changed();
        while self.state.changed().await.is_ok() {
            let state = self.state.get();
            if state.resolvers != self.resolver.servers {
                self.resolver.servers.clone_from(&state.resolvers);
                tasks.clear();
            }
            tasks.retain(|key, (source, _)| state.source_settings.get(key) == Some(source));
            for (key, source) in &state.source_settings {
                if !tasks.contains_key(key) {
                    let mut task = JoinSet::new();
                    task.spawn(self.clone().refresh_loop(key.clone(), source.clone()));
                    tasks.insert(key.clone(), (source.clone(), task));
                }
            }
        }
    }

    async fn refresh_loop(self, key: SourceKey, source: SourceSettings) {
        let (mut retry, mut expiries) = (RETRY_DELAY_RANGE.0, AddressExpiries::default());
        loop {
            let result = match &key {
                SourceKey::List(_) | SourceKey::BlockList(_) => {
                    let result = self.fetch_list(&key, &source).await;
                    result.context("cannot download the list")
                }
                SourceKey::Host(name) => {
                    let result = self
                        .resolve_host_name_source(&key, name, &mut expiries)
                        .await;
                    result.with_context(|| format!("cannot resolve {name}"))
                }
            };
            let error = result.as_ref().err().map(|it| format!("{it:#}"));
            let attempted = AddressSetMessage::FetchFinished(key.clone(), error);
            let _stopping = self.actor_mailbox.send(attempted).await;
            let pause = match (&result, &key) {
                (Ok(pause), _) => *pause,
                (Err(_), SourceKey::List(_) | SourceKey::BlockList(_)) => {
                    retry.min(source.refresh_interval)
                }
                (Err(_), SourceKey::Host(_)) => retry.min(DNS_LOOKUP_INTERVAL_RANGE.1 / 10),
            };
            retry = result.map_or((retry * 2).min(RETRY_DELAY_RANGE.1), |_| {
                RETRY_DELAY_RANGE.0
            });
            tokio::time::sleep(pause).await;
        }
    }

    /// Downloads an address list and submits it to the actor. Returns the time until the next download.
    async fn fetch_list(&self, key: &SourceKey, source: &SourceSettings) -> Result<Duration> {
        let _turn = self.download_permits.acquire().await?;
        let ranges = download_list(
            &self.resolver,
            &source.url,
            matches!(key, SourceKey::BlockList(_)),
        )
        .await?;
        let origin = self.new_fetch_info(&source.url);
        let build = move || FetchedAddressList::new(origin, ranges.into_iter().collect());
        self.submit_fetched_addresses(key, tokio::task::spawn_blocking(build).await?)
            .await?;
        Ok(source.refresh_interval)
    }

    /// Resolves a host name and submits its addresses to the actor if they changed. Returns the time until the next
    /// lookup.
    async fn resolve_host_name_source(
        &self,
        key: &SourceKey,
        name: &str,
        expiries: &mut AddressExpiries,
    ) -> Result<Duration> {
        let _turn = self.lookup_permits.acquire().await?;
        let answer = self.resolver.resolve(name).await;
        let old = self.state.get().copies.get(key).cloned();
        // Without a copy the name counts as missing, and its rules fail closed.
        if old.is_none() && answer.as_ref().is_err_and(anyhow::Error::is::<NoAddress>) {
            let empty = FetchedAddressList::new(self.new_fetch_info(""), RangeSet::default());
            self.submit_fetched_addresses(key, empty).await?;
        }
        let (addresses, ttl) = answer?;
        let old = old.map_or_default(|it| it.ranges);
        let new = expiries.update(&old, &addresses, ttl, self.clock.now());
        if new != *old {
            self.submit_fetched_addresses(
                key,
                FetchedAddressList::new(self.new_fetch_info(""), new),
            )
            .await?;
        }
        Ok(ttl.clamp(DNS_LOOKUP_INTERVAL_RANGE.0, DNS_LOOKUP_INTERVAL_RANGE.1))
    }

    fn new_fetch_info(&self, url: &str) -> FetchInfo {
        FetchInfo {
            version: 0,
            fetched_unix_ms: self.clock.unix_millis(),
            url: url.to_owned(),
        }
    }

    async fn submit_fetched_addresses(
        &self,
        key: &SourceKey,
        copy: FetchedAddressList,
    ) -> Result<()> {
        let (reply, result) = oneshot::channel();
        let fetched = AddressSetMessage::Fetched(key.clone(), copy, reply);
        let _stopping = self.actor_mailbox.send(fetched).await;
        result.await?.map_err(anyhow::Error::msg)
    }
}

/// The expiry time of each address that one host name has resolved to.
#[derive(Default)]
struct AddressExpiries(BTreeMap<u128, Instant>);

impl AddressExpiries {
    /// Updates the expiry times from a DNS `answer`. Returns its addresses, plus those of `old` that have not expired.
    ///
    /// The lifetime of an address from the peer or the disk starts when this node first sees it.
    fn update(
        &mut self,
        old: &RangeSet,
        answer: &[IpAddr],
        ttl: Duration,
        now: Instant,
    ) -> RangeSet {
        let end = now + ttl.min(MAX_DNS_TTL) + KEEP_AFTER_DNS_TTL;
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
        let inherited = AddressExpiries::default().update(&RangeSet::default(), &[one], ttl, start);
        let mut expiries = AddressExpiries::default();
        let both = expiries.update(&inherited, &[two], ttl, start);
        assert_eq!(both.ranges(), [(address_key(one), address_key(two))]);
        assert_eq!(
            expiries.update(&both, &[two], ttl, start + KEEP_AFTER_DNS_TTL),
            both
        );
        let last = expiries.update(&both, &[two], ttl, start + KEEP_AFTER_DNS_TTL + ttl);
        assert_eq!(last.ranges(), [(address_key(two), address_key(two))]);
    }

    #[test]
    fn host_name_with_rotating_addresses_keeps_the_newest_up_to_the_limit() {
        let (mut expiries, mut set) = (AddressExpiries::default(), RangeSet::default());
        for step in 0..300_u16 {
            let address = IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, step, 1]);
            let now = Instant::START + Duration::from_secs(step.into());
            set = expiries.update(&set, &[address], Duration::ZERO, now);
            assert!(set.contains(address_key(address)));
        }
        assert_eq!(set.ranges().len(), MAX_ADDRESSES_PER_NAME);
    }
}

//! State of the HTTP handlers: caller authentication, WebSocket tickets and rate limits.

use std::collections::BTreeMap;
use std::net::IpAddr;

use axum::http::request::Parts;
use axum::http::{Extensions, HeaderMap, StatusCode};
use ops::web::link::{ProcessSettings, Purpose, TracedRoute};
use parking_lot::Mutex;
use recovery::per_address_limit_key;
use runtime::{Clock, watch};
use types::{Instant, Rate, TokenBucket};

use crate::idempotency::IdempotencyCache;
use crate::node::{Exchange, NodeLink};
use crate::problem::ProblemDetails;

/// Maximum number of addresses with their own rate limiter. Further addresses share one.
const MAX_PER_IP_RATE_LIMITERS: usize = 4_096;

pub(crate) struct HttpState {
    pub(crate) node: NodeLink,
    pub(crate) settings: watch::Receiver<ProcessSettings>,
    pub(crate) clock: Clock,
    pub(crate) idempotency_cache: IdempotencyCache,
    /// Lock that makes requests for pages at large offsets wait out their delays one at a time. The connection limit
    /// bounds the number of waiters.
    pub(crate) large_offset_page_throttle: tokio::sync::Mutex<()>,
    /// The rate limiters, by client address and by whether they limit logins.
    rate_limiters: Mutex<BTreeMap<(Option<IpAddr>, bool), TokenBucket>>,
    /// The unused WebSocket tickets, each with the key or token that obtained it and its expiry time.
    pub(crate) unused_websocket_tickets: Mutex<BTreeMap<String, (String, Instant)>>,
}

impl HttpState {
    pub(crate) fn new(node: NodeLink, settings: watch::Receiver<ProcessSettings>) -> Self {
        Self {
            node,
            settings,
            clock: Clock::start(),
            idempotency_cache: IdempotencyCache::default(),
            large_offset_page_throttle: tokio::sync::Mutex::default(),
            rate_limiters: Mutex::default(),
            unused_websocket_tickets: Mutex::default(),
        }
    }

    /// Has the node authenticate the request that has this `head`.
    pub(crate) async fn authenticate(
        &self,
        head: &Parts,
        route: Option<TracedRoute>,
    ) -> Result<Exchange, ProblemDetails> {
        let unauthenticated = || {
            let detail = "send 'Authorization: Bearer KEY' with a login token or a key from the shell command 'create api-key'";
            ProblemDetails::new(StatusCode::UNAUTHORIZED, "unauthenticated", detail)
        };
        let bearer = bearer_of(&head.headers)
            .ok_or_else(unauthenticated)?
            .to_owned();
        let asked = self.node.ask::<Option<_>>(
            client_address(&head.extensions),
            Purpose::Request { bearer, route },
        );
        let (holder, channel) = asked.await?;
        Ok(Exchange {
            holder: holder.ok_or_else(unauthenticated)?,
            channel,
        })
    }

    pub(crate) fn check_rate_limit(
        &self,
        address: IpAddr,
        is_login: bool,
        per_second: u32,
    ) -> Result<(), ProblemDetails> {
        if !is_login && is_trusted(&self.settings.get(), address) {
            return Ok(());
        }
        let (mut rates, now) = (self.rate_limiters.lock(), self.clock.now());
        if rates.len() >= MAX_PER_IP_RATE_LIMITERS {
            rates.retain(|_, bucket| !bucket.is_full(now));
        }
        let own = (Some(per_address_limit_key(address)), is_login);
        let key = if rates.len() < MAX_PER_IP_RATE_LIMITERS || rates.contains_key(&own) {
            own
        } else {
            (None, is_login)
        };
        let rate = Rate::per_second(per_second, per_second.saturating_mul(2));
        let bucket = rates.entry(key).or_default();
        bucket.take_or_retry_after(rate, now).map_err(|wait| {
            let detail =
                format!("rate limit exceeded: {per_second} requests per second per address");
            let mut problem = ProblemDetails::rate_limited(&detail);
            problem.retry_after_s = Some(wait.as_secs() + 1);
            problem
        })
    }
}

pub(crate) fn is_trusted(settings: &ProcessSettings, address: IpAddr) -> bool {
    settings
        .trusted_prefixes
        .iter()
        .any(|it| it.contains(&address))
}

pub(crate) fn bearer_of(headers: &HeaderMap) -> Option<&str> {
    let (scheme, secret) = header_text(headers, "authorization")?.split_once(' ')?;
    scheme
        .eq_ignore_ascii_case("bearer")
        .then_some(secret.trim())
}

pub(crate) fn client_address(request: &Extensions) -> IpAddr {
    let client = request.get::<ClientAddress>();
    client.map_or(IpAddr::from([0; 4]), |it| it.0)
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientAddress(pub(super) IpAddr);

pub(crate) fn header_text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    Some(headers.get(name)?.to_str().unwrap_or_default())
}

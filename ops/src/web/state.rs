//! State of the HTTP handlers: caller authentication, WebSocket tickets and rate limits.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode};
use parking_lot::Mutex;
use recovery::{Credential, network_of};
use types::access::{AuthenticatedClient, Caller};
use types::{Instant, Rate, TokenBucket};

use super::context::Context;
use super::idempotency::IdempotencyCache;
use super::problem::Problem;

/// Maximum number of addresses with their own rate limiter. Further addresses share one.
const MAX_TRACKED_ADDRESSES: usize = 4_096;

/// State shared by all HTTP handlers.
pub(super) struct HttpState {
    pub(super) context: Arc<Context>,
    pub(super) idempotency: IdempotencyCache,
    /// Serializes the delays before pages at large offsets. The number of waiters is bounded by the connection limit.
    pub(super) deep_pages: tokio::sync::Mutex<()>,
    /// The rate limiters, by client address and by whether they limit logins.
    rates: Mutex<BTreeMap<(Option<IpAddr>, bool), TokenBucket>>,
    /// The unused WebSocket tickets, each with its holder's ID and expiry time.
    pub(super) tickets: Mutex<BTreeMap<String, (String, Instant)>>,
}

impl HttpState {
    pub(super) fn new(context: &Arc<Context>) -> Self {
        Self {
            context: Arc::clone(context),
            idempotency: IdempotencyCache::default(),
            deep_pages: tokio::sync::Mutex::default(),
            rates: Mutex::default(),
            tickets: Mutex::default(),
        }
    }

    /// Authenticates `request`. The caller's name includes the source address.
    pub(super) fn caller(&self, request: &Request) -> Result<Caller, Problem> {
        let caller = self.holder(request)?.caller;
        Ok(Caller {
            name: format!("{} from {}", caller.name, address(request)),
            ..caller
        })
    }

    pub(super) fn holder(&self, request: &Request) -> Result<AuthenticatedClient, Problem> {
        let shown =
            header_text(request.headers(), "authorization").and_then(|value| value.split_once(' '));
        let secret = shown.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
        secret.and_then(|(_, secret)| self.context.port.bearer(secret.trim())).ok_or_else(|| {
            let detail = "send 'Authorization: Bearer KEY' with a login token or a key from the shell command 'create api-key'";
            Problem::new(StatusCode::UNAUTHORIZED, "unauthenticated", detail)
        })
    }

    /// Looks up the holder of a WebSocket `credential`. A ticket is consumed.
    pub(super) fn redeem(&self, credential: &Credential) -> Option<AuthenticatedClient> {
        match credential {
            Credential::Key(secret) => self.context.port.bearer(secret),
            Credential::Ticket(ticket) => {
                let issued = self.tickets.lock().remove(ticket);
                let (id, _) = issued.filter(|(_, end)| self.context.clock.now() < *end)?;
                self.context.port.holder(&id)
            }
        }
    }

    pub(super) fn check_rate_limit(
        &self,
        address: IpAddr,
        is_login: bool,
        per_second: u32,
    ) -> Result<(), Problem> {
        if !is_login && self.context.settings().hub.limits.trusts(address) {
            return Ok(());
        }
        let (mut rates, now) = (self.rates.lock(), self.context.clock.now());
        if rates.len() >= MAX_TRACKED_ADDRESSES {
            rates.retain(|_, bucket| !bucket.is_full(now));
        }
        let own = (Some(network_of(address)), is_login);
        let key = if rates.len() < MAX_TRACKED_ADDRESSES || rates.contains_key(&own) {
            own
        } else {
            (None, is_login)
        };
        let rate = Rate::per_second(per_second, per_second.saturating_mul(2));
        let bucket = rates.entry(key).or_default();
        bucket.try_take(rate, now).map_err(|wait| {
            let detail =
                format!("rate limit exceeded: {per_second} requests per second per address");
            let mut problem = Problem::rate_limited(&detail);
            problem.retry_after_s = Some(wait.as_secs() + 1);
            problem
        })
    }
}

pub(super) fn address(request: &Request) -> IpAddr {
    request
        .extensions()
        .get()
        .map_or(IpAddr::from([0; 4]), |ClientAddress(address)| *address)
}

/// The source address of a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClientAddress(pub(super) IpAddr);

pub(super) fn header_text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers
        .get(name)
        .map(|value| value.to_str().unwrap_or_default())
}

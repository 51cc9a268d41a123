//! State of the HTTP handlers: caller authentication, WebSocket tickets and rate limits.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode};
use parking_lot::Mutex;
use recovery::{Credential, per_address_limit_key};
use types::access::{AuthenticatedClient, Caller};
use types::{Instant, Rate, TokenBucket};

use super::context::ServerContext;
use super::idempotency::IdempotencyCache;
use super::problem::ProblemDetails;

/// Maximum number of addresses with their own rate limiter. Further addresses share one.
const MAX_PER_IP_RATE_LIMITERS: usize = 4_096;

pub(super) struct HttpState {
    pub(super) context: Arc<ServerContext>,
    pub(super) idempotency_cache: IdempotencyCache,
    /// Lock that makes requests for pages at large offsets wait out their delays one at a time. The connection limit
    /// bounds the number of waiters.
    pub(super) large_offset_page_throttle: tokio::sync::Mutex<()>,
    /// The rate limiters, by client address and by whether they limit logins.
    rate_limiters: Mutex<BTreeMap<(Option<IpAddr>, bool), TokenBucket>>,
    /// The unused WebSocket tickets, each with the ID of the client that obtained it and its expiry time.
    pub(super) unused_websocket_tickets: Mutex<BTreeMap<String, (String, Instant)>>,
}

impl HttpState {
    pub(super) fn new(context: &Arc<ServerContext>) -> Self {
        Self {
            context: Arc::clone(context),
            idempotency_cache: IdempotencyCache::default(),
            large_offset_page_throttle: tokio::sync::Mutex::default(),
            rate_limiters: Mutex::default(),
            unused_websocket_tickets: Mutex::default(),
        }
    }

    /// Authenticates `request`. The caller's name includes the source address.
    pub(super) fn authenticate_caller(&self, request: &Request) -> Result<Caller, ProblemDetails> {
        let caller = self.authenticate_client(request)?.caller;
        Ok(Caller {
            name: format!("{} from {}", caller.name, client_address(request)),
            ..caller
        })
    }

    pub(super) fn authenticate_client(
        &self,
        request: &Request,
    ) -> Result<AuthenticatedClient, ProblemDetails> {
        let shown =
            header_text(request.headers(), "authorization").and_then(|value| value.split_once(' '));
        let secret = shown.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
        secret.and_then(|(_, secret)| self.context.node_services.authenticate_bearer(secret.trim())).ok_or_else(|| {
            let detail = "send 'Authorization: Bearer KEY' with a login token or a key from the shell command 'create api-key'";
            ProblemDetails::new(StatusCode::UNAUTHORIZED, "unauthenticated", detail)
        })
    }

    /// Looks up the client that owns a WebSocket `credential`. A ticket is consumed.
    pub(super) fn authenticate_ws_credential(
        &self,
        credential: &Credential,
    ) -> Option<AuthenticatedClient> {
        match credential {
            Credential::Key(secret) => self.context.node_services.authenticate_bearer(secret),
            Credential::Ticket(ticket) => {
                let issued = self.unused_websocket_tickets.lock().remove(ticket);
                let (id, _) = issued.filter(|(_, end)| self.context.clock.now() < *end)?;
                self.context.node_services.client_by_credential_id(&id)
            }
        }
    }

    pub(super) fn check_rate_limit(
        &self,
        address: IpAddr,
        is_login: bool,
        per_second: u32,
    ) -> Result<(), ProblemDetails> {
        if !is_login
            && self
                .context
                .settings()
                .hub
                .limits
                .is_exempt_from_limits(address)
        {
            return Ok(());
        }
        let (mut rates, now) = (self.rate_limiters.lock(), self.context.clock.now());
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

pub(super) fn client_address(request: &Request) -> IpAddr {
    let client = request.extensions().get::<ClientAddress>();
    client.map_or(IpAddr::from([0; 4]), |it| it.0)
}

#[derive(Clone, Copy, Debug)]
pub(super) struct ClientAddress(pub(super) IpAddr);

pub(super) fn header_text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    Some(headers.get(name)?.to_str().unwrap_or_default())
}

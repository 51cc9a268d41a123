//! Executes a request with an `Idempotency-Key` at most once.
//!
//! A client that lost the reply to a switchover can retry without moving the active role back. Status codes
//! follow draft-ietf-httpapi-idempotency-key-header.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use types::Instant;

use crate::problem::ProblemDetails;

pub(crate) const MAX_IDEMPOTENCY_KEY_LEN: usize = 128;
const CACHE_TTL: Duration = Duration::from_mins(10);
const MAX_CACHED_PER_CALLER: usize = 256;
const MAX_CACHED_REQUESTS: usize = 2_048;
/// Maximum number of requests executing at once. They outlive their connections, so the connection limit does not bound
/// them.
const MAX_REQUESTS_IN_PROGRESS: usize = 16;
const MAX_CACHED_REPLY_BYTES: usize = 16 << 10;

/// Identifies a cached request: the name of the user or API key, and the value of the `Idempotency-Key` header.
pub(crate) type CacheKey = (String, String);

#[derive(Debug, Default)]
pub(crate) struct IdempotencyCache {
    requests: Mutex<BTreeMap<CacheKey, CachedRequest>>,
    in_progress: Mutex<JoinSet<()>>,
}

#[derive(Debug)]
struct CachedRequest {
    digest: Vec<u8>,
    expires_at: Instant,
    outcome: CachedOutcome,
}

#[derive(Debug)]
enum CachedOutcome {
    InProgress,
    Cached(StatusCode, HeaderMap, Bytes),
    ReplyTooLarge(StatusCode),
}

impl IdempotencyCache {
    /// Returns the immediate response to `request`: a cached reply or an error. On `None`, the caller executes the
    /// request and then calls `store_reply`.
    pub(crate) fn lookup_or_reserve(
        &self,
        key: &CacheKey,
        request: &[u8],
        now: Instant,
    ) -> Option<Response> {
        let refuse = |status, kind, detail: &str| {
            Some(ProblemDetails::new(status, kind, detail).into_response())
        };
        if !(1..=MAX_IDEMPOTENCY_KEY_LEN).contains(&key.1.len()) {
            let detail =
                format!("Idempotency-Key must be 1 to {MAX_IDEMPOTENCY_KEY_LEN} ASCII characters");
            return refuse(StatusCode::BAD_REQUEST, "invalid", &detail);
        }
        let digest = digest(&SHA256, request).as_ref().to_vec();
        let mut all = self.requests.lock();
        all.retain(|_, it| now < it.expires_at);
        let Some(known) = all.get(key) else {
            if all.len() >= MAX_CACHED_REQUESTS
                || all.keys().filter(|it| it.0 == key.0).count() >= MAX_CACHED_PER_CALLER
            {
                let detail = "too many requests with an Idempotency-Key in the last ten minutes";
                return Some(ProblemDetails::rate_limited(detail).into_response());
            }
            let outcomes = all.values().map(|it| &it.outcome);
            let open = outcomes.filter(|it| matches!(it, CachedOutcome::InProgress));
            if open.count() >= MAX_REQUESTS_IN_PROGRESS {
                let detail = "too many requests in progress: try again";
                return refuse(StatusCode::SERVICE_UNAVAILABLE, "unavailable", detail);
            }
            let entry = CachedRequest {
                digest,
                expires_at: now + CACHE_TTL,
                outcome: CachedOutcome::InProgress,
            };
            all.insert(key.clone(), entry);
            return None;
        };
        match &known.outcome {
            _ if known.digest != digest => refuse(
                StatusCode::UNPROCESSABLE_ENTITY,
                "key-reused",
                "this Idempotency-Key was used for a different request: use a new key for each",
            ),
            CachedOutcome::InProgress => refuse(
                StatusCode::CONFLICT,
                "under-way",
                "this request is still in progress: retry to get its outcome",
            ),
            CachedOutcome::ReplyTooLarge(status) => refuse(
                StatusCode::CONFLICT,
                "forgotten",
                &format!("this request returned {status}; its reply was too large to cache"),
            ),
            CachedOutcome::Cached(status, headers, body) => {
                Some((*status, headers.clone(), body.clone()).into_response())
            }
        }
    }

    /// Spawns `execution`, so that it continues if the client disconnects. The client can retry to get the outcome.
    pub(crate) fn spawn_detached_request(
        &self,
        execution: impl Future<Output = Response> + Send + 'static,
    ) -> oneshot::Receiver<Response> {
        let ((reply, replied), mut all) = (oneshot::channel(), self.in_progress.lock());
        while all.try_join_next().is_some() {}
        all.spawn(async { reply.send(execution.await).unwrap_or_default() });
        replied
    }

    /// Caches `reply`. If its status shows that the request was not executed, removes the key so that the request can
    /// be retried.
    pub(crate) async fn store_reply(&self, key: &CacheKey, reply: Response) -> Response {
        let (head, body) = reply.into_parts();
        let body = axum::body::to_bytes(body, usize::MAX).await;
        let body = body.unwrap_or_default();
        let mut all = self.requests.lock();
        if head.status.is_client_error() || head.status == StatusCode::SERVICE_UNAVAILABLE {
            all.remove(key);
        } else if let Some(cached) = all.get_mut(key) {
            cached.outcome = if body.len() > MAX_CACHED_REPLY_BYTES {
                CachedOutcome::ReplyTooLarge(head.status)
            } else {
                CachedOutcome::Cached(head.status, head.headers.clone(), body.clone())
            };
        }
        Response::from_parts(head, body.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cache_key(holder: &str, value: impl std::fmt::Display) -> CacheKey {
        (holder.to_owned(), value.to_string())
    }

    #[tokio::test]
    async fn idempotency_key_is_cached_until_the_request_is_rejected_or_expires() {
        let (cache, now) = (IdempotencyCache::default(), Instant::START);
        let ask = |holder, request: &[u8], now| {
            let reply = cache.lookup_or_reserve(&cache_key(holder, 1), request, now);
            reply.map(|it| it.status().as_u16())
        };
        assert_eq!(
            [ask("ann", b"go", now), ask("ann", b"go", now)],
            [None, Some(409)]
        );
        assert_eq!(
            [ask("ann", b"stay", now), ask("bob", b"go", now)],
            [Some(422), None]
        );
        for (status, length, next) in [
            (409, 0, None),
            (504, 0, Some(504)),
            (200, MAX_CACHED_REPLY_BYTES + 1, Some(409)),
            (200, MAX_CACHED_REPLY_BYTES, Some(200)),
        ] {
            let reply = (StatusCode::from_u16(status).unwrap(), vec![0; length]);
            cache
                .store_reply(&cache_key("ann", 1), reply.into_response())
                .await;
            assert_eq!(ask("ann", b"go", now), next);
        }
        assert_eq!(ask("ann", b"go", now + CACHE_TTL), None);
    }

    #[tokio::test]
    async fn cached_requests_per_user_and_requests_in_progress_are_limited() {
        let cache = IdempotencyCache::default();
        let is_taken = |key: &CacheKey| cache.lookup_or_reserve(key, b"", Instant::START).is_none();
        for key in (0..MAX_CACHED_PER_CALLER).map(|it| cache_key("ann", it)) {
            assert!(is_taken(&key));
            cache.store_reply(&key, Response::default()).await;
        }
        assert!(!is_taken(&cache_key("ann", "more")) && !is_taken(&cache_key("bob", "")));
        let open = (0..MAX_CACHED_PER_CALLER).filter(|it| is_taken(&cache_key("bob", it)));
        assert_eq!(open.count(), MAX_REQUESTS_IN_PROGRESS);
    }
}

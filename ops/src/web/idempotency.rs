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

use super::problem::Problem;

pub(super) const LONGEST_KEY: usize = 128;
/// For how long an order is known.
const MEMORY: Duration = Duration::from_mins(10);
/// Orders that are, of one user and of all.
const MAX_PER_CALLER: usize = 256;
const MAX_TOTAL: usize = 2_048;
/// Orders that are followed at a time: no connection bounds them.
const MAX_IN_PROGRESS: usize = 16;
/// Bytes of a reply that is kept.
const LARGEST: usize = 16 << 10;

/// The name of the user or API key, and the header's value.
pub(super) type Key = (String, String);

#[derive(Debug, Default)]
pub(super) struct IdempotencyCache {
    known: Mutex<BTreeMap<Key, CachedRequest>>,
    under_way: Mutex<JoinSet<()>>,
}

#[derive(Debug)]
struct CachedRequest {
    digest: Vec<u8>,
    until: Instant,
    outcome: Outcome,
}

#[derive(Debug)]
enum Outcome {
    Open,
    Kept(StatusCode, HeaderMap, Bytes),
    TooLong(StatusCode),
}

impl IdempotencyCache {
    /// What `request` is answered at once; `None` if it is to be followed, and then [ended](Self::end).
    pub(super) fn begin(&self, key: &Key, request: &[u8], now: Instant) -> Option<Response> {
        let refuse =
            |status, kind, detail: &str| Some(Problem::new(status, kind, detail).into_response());
        if !(1..=LONGEST_KEY).contains(&key.1.len()) {
            let detail = format!("Idempotency-Key must be 1 to {LONGEST_KEY} ASCII characters");
            return refuse(StatusCode::BAD_REQUEST, "invalid", &detail);
        }
        let digest = digest(&SHA256, request).as_ref().to_vec();
        let mut all = self.known.lock();
        all.retain(|_, it| now < it.until);
        let Some(known) = all.get(key) else {
            if all.len() >= MAX_TOTAL
                || all.keys().filter(|it| it.0 == key.0).count() >= MAX_PER_CALLER
            {
                return refuse(
                    StatusCode::TOO_MANY_REQUESTS,
                    "rate",
                    "too many requests with an Idempotency-Key in the last ten minutes",
                );
            }
            let open = all
                .values()
                .filter(|it| matches!(it.outcome, Outcome::Open));
            if open.count() >= MAX_IN_PROGRESS {
                return refuse(
                    StatusCode::SERVICE_UNAVAILABLE,
                    "unavailable",
                    "too many requests in progress: try again",
                );
            }
            let (until, outcome) = (now + MEMORY, Outcome::Open);
            all.insert(
                key.clone(),
                CachedRequest {
                    digest,
                    until,
                    outcome,
                },
            );
            return None;
        };
        match &known.outcome {
            _ if known.digest != digest => refuse(
                StatusCode::UNPROCESSABLE_ENTITY,
                "key-reused",
                "this Idempotency-Key was used for a different request: use a new key for each",
            ),
            Outcome::Open => refuse(
                StatusCode::CONFLICT,
                "under-way",
                "this request is still in progress: retry to get its outcome",
            ),
            Outcome::TooLong(status) => refuse(
                StatusCode::CONFLICT,
                "forgotten",
                &format!("this request returned {status}; its reply was too large to cache"),
            ),
            Outcome::Kept(status, headers, body) => {
                Some((*status, headers.clone(), body.clone()).into_response())
            }
        }
    }

    /// `order` goes on when its caller hangs up, who will ask what has come of it.
    pub(super) fn run_to_completion(
        &self,
        order: impl Future<Output = Response> + Send + 'static,
    ) -> oneshot::Receiver<Response> {
        let ((reply, replied), mut all) = (oneshot::channel(), self.under_way.lock());
        while all.try_join_next().is_some() {}
        all.spawn(async { reply.send(order.await).unwrap_or_default() });
        replied
    }

    /// Keeps `reply`, unless it says that nothing was done: then the order may come again.
    pub(super) async fn end(&self, key: &Key, reply: Response) -> Response {
        let (head, body) = reply.into_parts();
        let body = axum::body::to_bytes(body, usize::MAX)
            .await
            .unwrap_or_default();
        let mut all = self.known.lock();
        if head.status.is_client_error() || head.status == StatusCode::SERVICE_UNAVAILABLE {
            all.remove(key);
        } else if let Some(order) = all.get_mut(key) {
            order.outcome = if body.len() > LARGEST {
                Outcome::TooLong(head.status)
            } else {
                Outcome::Kept(head.status, head.headers.clone(), body.clone())
            };
        }
        Response::from_parts(head, body.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(holder: &str, value: impl std::fmt::Display) -> Key {
        (holder.to_owned(), value.to_string())
    }

    #[tokio::test]
    async fn an_order_is_known_from_its_beginning_until_it_is_refused_or_old() {
        let (orders, now) = (IdempotencyCache::default(), Instant::START);
        let ask = |holder, request: &[u8], now| {
            let reply = orders.begin(&key(holder, 1), request, now);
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
            (200, LARGEST + 1, Some(409)),
            (200, LARGEST, Some(200)),
        ] {
            let reply = (StatusCode::from_u16(status).unwrap(), vec![0; length]);
            orders.end(&key("ann", 1), reply.into_response()).await;
            assert_eq!(ask("ann", b"go", now), next);
        }
        assert_eq!(ask("ann", b"go", now + MEMORY), None);
    }

    #[tokio::test]
    async fn one_user_cannot_take_the_room_of_all() {
        let orders = IdempotencyCache::default();
        let is_taken = |key: &Key| orders.begin(key, b"", Instant::START).is_none();
        for key in (0..MAX_PER_CALLER).map(|it| key("ann", it)) {
            assert!(is_taken(&key));
            orders.end(&key, Response::default()).await;
        }
        assert!(!is_taken(&key("ann", "more")) && !is_taken(&key("bob", "")));
        let open = (0..MAX_PER_CALLER).filter(|it| is_taken(&key("bob", it)));
        assert_eq!(open.count(), MAX_IN_PROGRESS);
    }
}

//! Reconnects and recovers the session. If recovery fails, starts a new session and reports that.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use tokio_rustls::TlsConnector;

use crate::connection::{Connection, Disconnected};

/// The initial and the maximum delay of the exponential reconnect backoff.
const BACKOFF_RANGE: (Duration, Duration) = (Duration::from_millis(125), Duration::from_secs(5));

/// An event or a session state change, returned by [`Client::next`].
#[derive(Clone, Debug, PartialEq)]
pub enum News {
    /// A server message of kind `event`. Each is delivered exactly once, in order.
    Event(Value),
    /// A new session has started. Discard state derived from an earlier session, which may have missed events.
    Begun {
        /// Name of the node that serves the session.
        node: String,
    },
    /// The session was recovered. All missed events were delivered before this item.
    Recovered {
        /// Name of the node that serves the session after the recovery.
        node: String,
        /// Number of missed messages that were replayed.
        replayed: u64,
    },
}

/// A permanent client error that ends the WebSocket session: retrying will not help.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum Ended {
    /// The first connection attempt failed.
    #[error("{url} cannot be reached: {why}")]
    Unreachable {
        /// The URL that could not be reached.
        url: String,
        /// The connection error.
        why: String,
    },
    /// The router rejected the API key or a subscription. Holds the whole response.
    #[error("the router refused the request: {0}")]
    Refused(Value),
    /// The router closed the session, for example because the key expired or another client took it over. Holds the
    /// close code and reason.
    #[error("the router has ended the session: {1} ({0})")]
    Closed(u16, String),
}

/// A WebSocket client whose session recovers after connection loss and node failure.
pub struct Client {
    /// The URLs of the known nodes. The first is the one in use.
    endpoints: VecDeque<String>,
    api_key: String,
    subscriptions: Value,
    tls: TlsConnector,
    connection: Option<Connection>,
    /// Requests still to be sent on the connection.
    pending_requests: VecDeque<Value>,
    recovery_token: Option<String>,
    last_seq: u64,
    /// Number of consecutive failed connection attempts; `None` until a node has been reached.
    failures: Option<u32>,
    /// The delay before the next connection attempt, as requested by the router.
    retry_after: Duration,
}

impl Client {
    /// Creates a client for the node at `url`, with an API key and the `subscriptions` of a `subscribe` request. It
    /// connects on the first call of `next`.
    pub fn new(url: &str, key: &str, subscriptions: Value, tls: rustls::ClientConfig) -> Self {
        Self {
            endpoints: [url.to_owned()].into(),
            api_key: key.to_owned(),
            subscriptions,
            tls: Arc::new(tls).into(),
            connection: None,
            pending_requests: VecDeque::new(),
            recovery_token: None,
            last_seq: 0,
            failures: None,
            retry_after: Duration::ZERO,
        }
    }

    /// Waits for the next event or session state change, and reconnects after any recoverable failure. Cancel safe: no
    /// event is lost.
    pub async fn next(&mut self) -> Result<News, Ended> {
        loop {
            let Some(connection) = &mut self.connection else {
                self.connect().await?;
                continue;
            };
            let received = match self.pending_requests.front() {
                Some(request) => connection.send(request).await.map(|()| None),
                None => connection.receive().await.map(Some),
            };
            match received {
                Ok(None) => drop(self.pending_requests.pop_front()),
                Ok(Some(message)) => {
                    if let Some(news) = self.handle_message(message)? {
                        return Ok(news);
                    }
                }
                Err(Disconnected(Some((
                    code @ (1002 | 1003 | 1007..=1009 | 4401 | 4403 | 4409),
                    reason,
                )))) => {
                    return Err(Ended::Closed(code, reason));
                }
                Err(Disconnected(_)) => {
                    // Either node can resume the session, so try the other endpoint first.
                    self.connection = None;
                    self.endpoints.rotate_left(1);
                }
            }
        }
    }

    async fn connect(&mut self) -> Result<(), Ended> {
        let retries = self.failures.and_then(|it| it.checked_sub(1));
        let back_off = retries.map(|it| (BACKOFF_RANGE.0 * (1 << it.min(8))).min(BACKOFF_RANGE.1));
        tokio::time::sleep(back_off.unwrap_or_default().max(self.retry_after)).await;
        let url = self.endpoints.front().cloned().unwrap_or_default();
        let opened = Connection::open(&url, &self.tls).await;
        match (opened, self.failures) {
            (Ok(connection), _) => self.connection = Some(connection),
            (Err(why), None) => return Err(Ended::Unreachable { url, why }),
            (Err(_), Some(_)) => self.endpoints.rotate_left(1),
        }
        (self.failures, self.retry_after) = (Some(self.failures.unwrap_or(0) + 1), Duration::ZERO);
        match &self.recovery_token {
            Some(token) => {
                let request = json!({ "type": "recover_session", "recovery_token": token, "last_seq_id": self.last_seq, "api_key": self.api_key });
                self.pending_requests = [request].into();
            }
            None => self.start_new_session(),
        }
        Ok(())
    }

    fn start_new_session(&mut self) {
        (self.recovery_token, self.last_seq) = (None, 0);
        let subscribe = json!({ "type": "subscribe", "subscriptions": self.subscriptions });
        self.pending_requests = [
            json!({ "type": "auth", "api_key": self.api_key }),
            json!({ "type": "enable_session_recovery" }),
            subscribe,
        ]
        .into();
    }

    /// Stores the recovery token and the recovery endpoints of `message`, if it has any.
    fn store_recovery_info(&mut self, message: &Value) {
        if let Some(token) = message.get("recovery_token").and_then(Value::as_str) {
            self.recovery_token = Some(token.to_owned());
        }
        let named = message.get("recovery_endpoints").and_then(Value::as_array);
        for url in named.into_iter().flatten().filter_map(Value::as_str) {
            if self.endpoints.iter().all(|known| known != url) {
                self.endpoints.push_back(url.to_owned());
            }
        }
    }

    /// Makes the endpoint named in a `goaway` notice the next to try. The next known endpoint may be an alias of the
    /// same node.
    fn prefer_goaway_endpoint(&mut self, notice: &Value) {
        let named = notice.pointer("/recovery_endpoints/0");
        let named = named.and_then(Value::as_str);
        let mut others = self.endpoints.iter().skip(1);
        if let Some(index) = others.position(|it| Some(it.as_str()) == named) {
            self.endpoints.swap(1, index + 1);
        }
    }

    fn handle_message(&mut self, message: Value) -> Result<Option<News>, Ended> {
        let text = |name| message.get(name).and_then(Value::as_str).unwrap_or("");
        let number = |name| message.get(name).and_then(Value::as_u64);
        match number("seq_id") {
            Some(seq) if seq <= self.last_seq => return Ok(None),
            Some(seq) if seq > self.last_seq + 1 => {
                self.connection = None;
                return Ok(None);
            }
            seq => self.last_seq = seq.unwrap_or(self.last_seq),
        }
        self.store_recovery_info(&message);
        let (node, has_failed) = (text("node").to_owned(), !text("error").is_empty());
        let news = match (text("kind"), text("type"), has_failed) {
            ("event", "superseded", _) => None,
            ("event", ..) => return Ok(Some(News::Event(message))),
            (_, "auth", false) => Some(News::Begun { node }),
            // The connection dropped before the server received the subscriptions, so send them again.
            (_, "recover_session", false)
                if ["recovered_subscriptions", "dropped_subscriptions"]
                    .iter()
                    .all(|it| message.get(it) == Some(&json!([]))) =>
            {
                self.pending_requests
                    .push_back(json!({ "type": "subscribe", "subscriptions": self.subscriptions }));
                Some(News::Begun { node })
            }
            (_, "recover_session", false) => Some(News::Recovered {
                node,
                replayed: number("buffered_messages_count").unwrap_or(0),
            }),
            (_, "auth" | "subscribe", true) => return Err(Ended::Refused(message)),
            (_, "recover_session", true) => {
                match number("retry_after_ms") {
                    Some(time) => {
                        (self.connection, self.retry_after) = (None, Duration::from_millis(time));
                    }
                    None => self.start_new_session(),
                }
                None
            }
            (_, "goaway", _) => {
                self.retry_after = Duration::from_millis(number("reconnect_in_ms").unwrap_or(0));
                self.prefer_goaway_endpoint(&message);
                None
            }
            _ => None,
        };
        Ok(news.inspect(|_| self.failures = Some(0)))
    }
}

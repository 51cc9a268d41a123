//! Parses client requests. Parsing never fails: an invalid request carries its error, so that errors are
//! reported in the protocol's order of checks.

use core::fmt;

use serde_json::{Map, Value};

use crate::channel::Topic;
use crate::encoder::TokenDigest;
use crate::error::RequestError;
use crate::feed::Bookmark;

/// The highest sequence number: the largest integer that JavaScript represents exactly.
pub(crate) const MAX_SEQ: u64 = (1 << 53) - 1;
/// Maximum length of the request fields that a response echoes: `id` and `type`.
const MAX_ECHOED_FIELD_LEN: usize = 200;

pub(crate) const ENABLE_RECOVERY_TYPE: &str = "enable_session_recovery";
pub(crate) const RECOVER_SESSION_TYPE: &str = "recover_session";

/// A parsed request from a WebSocket client.
#[derive(Debug)]
pub struct Request {
    pub(crate) header: RequestHeader,
    pub(crate) body: Result<RequestBody, RequestError>,
    credential: Option<Credential>,
}

/// The envelope fields of a request: its `type` and `id`, which the response echoes, and its `client_seq`.
#[derive(Clone, Debug)]
pub(crate) struct RequestHeader {
    pub(crate) kind: String,
    pub(crate) id: Option<Value>,
    pub(crate) client_seq: Option<u64>,
}

/// A credential presented by a client.
#[derive(Clone, Eq, PartialEq)]
pub enum Credential {
    /// An API key, or the token of a login.
    Key(String),
    /// A single-use ticket that was issued in exchange for a key or login.
    Ticket(String),
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credential(..)")
    }
}

#[derive(Debug)]
pub(crate) enum RequestBody {
    Auth,
    EnableRecovery,
    DisableRecovery,
    Recover(RecoveryParams),
    Subscribe(Vec<SubscriptionRequest>),
    /// Ends the listed subscriptions, or all if `None`.
    Unsubscribe(Option<Vec<SubscriptionRequest>>),
    ListSubscriptions,
    Snapshot(Topic),
    Ping,
    Ack(u64),
    Logout,
}

/// The parameters of `recover_session`: the session's token and the last sequence number that the client received.
#[derive(Clone, Debug, Eq, PartialEq, serde::Serialize, serde::Deserialize)]
pub(crate) struct RecoveryParams {
    pub(crate) token: TokenDigest,
    pub(crate) last_seq: u64,
    /// Whether the client accepts a reported gap instead of a failed recovery.
    pub(crate) may_resync: bool,
}

/// One entry in the `subscriptions` list of a subscribe or unsubscribe request.
#[derive(Debug)]
pub(crate) struct SubscriptionRequest {
    pub(crate) topic: Topic,
    pub(crate) skips_snapshot: bool,
    pub(crate) resume_from: Option<Bookmark>,
}

impl Request {
    /// Parses a text frame.
    pub fn parse(text: &str) -> Self {
        let mut request = Self {
            header: RequestHeader {
                kind: "error".to_owned(),
                id: None,
                client_seq: None,
            },
            body: Ok(RequestBody::Ping),
            credential: None,
        };
        request.body = match serde_json::from_str(text) {
            Ok(Value::Object(fields)) => request.parse_body(&fields),
            Ok(_) => Err(request.payload_error("not a JSON object")),
            Err(_) => Err(request.payload_error("not valid JSON")),
        };
        request
    }

    /// The credential in the request, which the I/O driver must verify.
    pub const fn credential(&self) -> Option<&Credential> {
        self.credential.as_ref()
    }

    fn parse_body(&mut self, fields: &Map<String, Value>) -> Result<RequestBody, RequestError> {
        let text = |name| fields.get(name).and_then(Value::as_str);
        let is_short = |text: &str| text.len() <= MAX_ECHOED_FIELD_LEN;
        let id = fields.get("id").filter(|id| !id.is_null());
        let is_valid = |id: &&Value| id.is_number() || id.as_str().is_some_and(is_short);
        self.header.id = id.filter(is_valid).cloned();
        let kind = text("type").filter(|kind| is_short(kind));
        kind.ok_or_else(|| self.payload_error("type is missing"))?
            .clone_into(&mut self.header.kind);
        if id.is_some() && self.header.id.is_none() {
            return Err(self.payload_error("id must be a number or a short string"));
        }
        if fields.contains_key("client_seq") {
            self.header.client_seq = Some(self.parse_integer_field(fields, "client_seq", 1)?);
        }
        Ok(match kind.unwrap_or_default() {
            "auth" => self.parse_credential(fields).map(|()| RequestBody::Auth)?,
            ENABLE_RECOVERY_TYPE => RequestBody::EnableRecovery,
            "disable_session_recovery" => RequestBody::DisableRecovery,
            RECOVER_SESSION_TYPE => {
                let resumption = self.parse_recovery_params(fields)?;
                self.parse_credential(fields)
                    .map(|()| RequestBody::Recover(resumption))?
            }
            "subscribe" => RequestBody::Subscribe(parse_subscriptions(fields)?),
            "unsubscribe" if fields.get("all") == Some(&Value::Bool(true)) => {
                RequestBody::Unsubscribe(None)
            }
            "unsubscribe" => RequestBody::Unsubscribe(Some(parse_subscriptions(fields)?)),
            "list_subscriptions" => RequestBody::ListSubscriptions,
            "snapshot" => {
                let entry = fields.get("subscription").unwrap_or(&Value::Null);
                RequestBody::Snapshot(Topic::parse_subscription(0, entry)?)
            }
            "ping" => RequestBody::Ping,
            "ack" => RequestBody::Ack(self.parse_integer_field(fields, "last_seq_id", 0)?),
            "logout" => RequestBody::Logout,
            _ => return Err(self.payload_error("unknown message type")),
        })
    }

    fn parse_credential(&mut self, fields: &Map<String, Value>) -> Result<(), RequestError> {
        let text = |name| fields.get(name).and_then(Value::as_str).map(str::to_owned);
        let key = text("api_key").map(Credential::Key);
        let credential = key.or_else(|| text("ticket").map(Credential::Ticket));
        let missing = || self.payload_error("api_key must be a string");
        self.credential = Some(credential.ok_or_else(missing)?);
        Ok(())
    }

    fn parse_recovery_params(
        &self,
        fields: &Map<String, Value>,
    ) -> Result<RecoveryParams, RequestError> {
        let token = fields.get("recovery_token").and_then(Value::as_str);
        let token = token.filter(|token| is_uuid(token));
        let token = token.ok_or_else(|| self.payload_error("recovery_token must be a UUID"))?;
        Ok(RecoveryParams {
            token: TokenDigest::from_token(&token.to_ascii_lowercase()),
            last_seq: self.parse_integer_field(fields, "last_seq_id", 0)?,
            may_resync: match fields.get("on_gap").map(Value::as_str) {
                None | Some(Some("error")) => false,
                Some(Some("resync")) => true,
                Some(_) => return Err(self.payload_error("on_gap must be error or resync")),
            },
        })
    }

    fn parse_integer_field(
        &self,
        fields: &Map<String, Value>,
        name: &str,
        least: u64,
    ) -> Result<u64, RequestError> {
        let number = fields.get(name).and_then(Value::as_u64);
        let why = || format!("{name} must be a whole number from {least} to 2^53-1");
        number
            .filter(|it| (least..=MAX_SEQ).contains(it))
            .ok_or_else(|| self.payload_error(&why()))
    }

    fn payload_error(&self, why: &str) -> RequestError {
        match self.header.kind.as_str() {
            ENABLE_RECOVERY_TYPE | RECOVER_SESSION_TYPE => RequestError::Payload(why.to_owned()),
            kind => RequestError::Malformed(kind.to_owned(), why.to_owned()),
        }
    }
}

fn parse_subscriptions(
    fields: &Map<String, Value>,
) -> Result<Vec<SubscriptionRequest>, RequestError> {
    let list = fields.get("subscriptions").and_then(Value::as_array);
    let list = list.filter(|list| !list.is_empty()).ok_or_else(|| {
        RequestError::BadSubscription(0, "subscriptions must be a non-empty list".to_owned())
    })?;
    let parse = |(index, entry): (usize, &Value)| {
        let topic = Topic::parse_subscription(index, entry)?;
        let wrong = |why: &str| RequestError::BadSubscription(index, why.to_owned());
        let since = entry.get("since").map(|given| {
            Bookmark::parse(given).ok_or_else(|| wrong("since must be the position of an event"))
        });
        if since.is_some() && !topic.channel.carries_event_log() {
            return Err(wrong("this channel has no log to resume from"));
        }
        Ok(SubscriptionRequest {
            topic,
            skips_snapshot: entry.pointer("/options/skip_snapshot") == Some(&Value::Bool(true)),
            resume_from: since.transpose()?,
        })
    };
    list.iter().enumerate().map(parse).collect()
}

/// Whether `text` has the UUID string format of RFC 9562 §4.
fn is_uuid(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && text.bytes().all(|it| it == b'-' || it.is_ascii_hexdigit())
}

//! Request errors and WebSocket close codes. The texts are part of the protocol and must not change.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::Channel;

/// Why a WebSocket request fails.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub(crate) enum RequestError {
    /// Invalid payload of `enable_session_recovery` or `recover_session`, with the reason.
    Payload(String),
    /// Invalid payload of any other request, with the request type and the reason.
    Malformed(String, String),
    Unauthenticated,
    RateLimited(Duration),
    AlreadyAuthorized,
    HasSubscriptions,
    NotPristine,
    KeyNotVerified,
    TokenUnknown,
    TokenInUse,
    SeqAhead,
    Gap,
    NotAuthorized,
    SecondAuth,
    BadKey,
    Forbidden(usize),
    KeyUsage,
    /// An invalid subscription, with its index in the request and the reason.
    BadSubscription(usize, String),
    BadQuery(usize, Channel, String),
    TooManySubscriptions,
    Full,
    Disabled,
    /// A duplicate request was executed earlier, but its response is no longer stored.
    Forgotten,
}

/// The retry delay reported to a client whose token is in use by another recovery.
const TOKEN_IN_USE_RETRY_AFTER: Duration = Duration::from_millis(250);

impl RequestError {
    /// The protocol's error code and default message for this error.
    #[rustfmt::skip]
    pub(crate) const fn code_and_message(&self) -> (&'static str, &'static str) {
        match self {
            Self::Payload(_) | Self::Malformed(..) => ("PAYLOAD_VALIDATION_ERROR", "PAYLOAD_VALIDATION_ERROR"),
            Self::Unauthenticated => ("AUTHENTICATION_FAILED", "AUTHENTICATION_FAILED"),
            Self::RateLimited(_) => ("RATE_LIMITED", "Rate limit exceeded"),
            Self::AlreadyAuthorized => ("RECOVERY_ALREADY_AUTHORIZED", "Cannot recover session on an already authorized connection"),
            Self::HasSubscriptions => ("RECOVERY_HAS_SUBSCRIPTIONS", "Cannot recover session on a connection with existing subscriptions"),
            Self::NotPristine => ("RECOVERY_NOT_PRISTINE", "Cannot recover session on a connection that has already exchanged messages"),
            Self::KeyNotVerified => ("API_KEY_VERIFICATION_FAILED", "API_KEY_VERIFICATION_FAILED"),
            Self::TokenUnknown => ("RECOVERY_TOKEN_UNKNOWN", "Recovery token not found or expired"),
            Self::TokenInUse => ("RECOVERY_IN_USE", "Recovery token is already in use"),
            Self::SeqAhead => ("RECOVERY_SEQ_AHEAD", "Client last_seq_id exceeds detached session state"),
            Self::Gap => ("RECOVERY_GAP", "Recovery gap expired from resend cache"),
            Self::NotAuthorized => ("NOT_AUTHORIZED", "Not Authorized"),
            Self::SecondAuth => ("ALREADY_AUTHORIZED", "Session already authorized"),
            Self::BadKey => ("API_KEY_VERIFICATION_FAILED", "Failed to validate api key"),
            Self::Forbidden(_) => ("FORBIDDEN", "FORBIDDEN"),
            Self::KeyUsage => ("KEY_USAGE_EXCEEDED", "KEY_USAGE_EXCEEDED"),
            Self::BadSubscription(..) => ("INVALID_SUBSCRIPTION", "Invalid subscription parameters"),
            Self::BadQuery(..) => ("INVALID_QUERY", "Invalid query"),
            Self::TooManySubscriptions => ("SUBSCRIPTION_LIMIT", "Subscription limit exceeded"),
            Self::Full => ("SESSION_LIMIT", "Session limit exceeded"),
            Self::Disabled => ("RECOVERY_DISABLED", "Session recovery is disabled"),
            Self::Forgotten => ("RESPONSE_FORGOTTEN", "The request was followed, and its response is not kept"),
        }
    }

    pub(crate) fn json_response_fields(&self) -> Value {
        let (code, text) = self.code_and_message();
        let after = |time: Duration| json!({ "retryable": true, "retry_after_ms": time.as_nanos().div_ceil(1_000_000) });
        let at = |index: &usize, why: &str| json!([{ "index": index, "message": why }]);
        let more = match self {
            Self::Payload(why) => json!({ "details": [{ "message": why }] }),
            Self::Malformed(kind, why) => {
                json!({ "error": format!("invalid {kind} payload {why}") })
            }
            Self::RateLimited(time) => after(*time),
            Self::TokenInUse => after(TOKEN_IN_USE_RETRY_AFTER),
            Self::Forbidden(index) => json!({ "details": at(index, "it takes config-read") }),
            Self::BadSubscription(index, why) => json!({ "details": at(index, why) }),
            Self::BadQuery(index, channel, why) => {
                json!({ "error": format!("{text} for {} channel", channel.as_str()), "details": at(index, why) })
            }
            Self::Unauthenticated
            | Self::AlreadyAuthorized
            | Self::HasSubscriptions
            | Self::NotPristine
            | Self::KeyNotVerified
            | Self::TokenUnknown
            | Self::SeqAhead
            | Self::Gap
            | Self::NotAuthorized
            | Self::SecondAuth
            | Self::BadKey
            | Self::KeyUsage
            | Self::TooManySubscriptions
            | Self::Full
            | Self::Disabled
            | Self::Forgotten => Value::Null,
        };
        let common = json!({ "success": false, "error": text, "code": code, "retryable": false });
        crate::encoder::merge_objects(common, more)
    }
}

/// The code and reason with which the server closes a WebSocket connection.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct CloseReason {
    /// The WebSocket close code (RFC 6455 §7.4).
    pub code: u16,
    /// The human-readable close reason.
    pub reason: &'static str,
}

impl CloseReason {
    pub(crate) const NORMAL: Self = Self::new(1000, "bye");
    pub(crate) const PING_TIMEOUT: Self = Self::new(1001, "no answer to pings");
    /// The client violated the WebSocket framing protocol.
    pub const PROTOCOL_ERROR: Self = Self::new(1002, "protocol error");
    /// The client sent a binary frame.
    pub const BINARY_FRAME: Self = Self::new(1003, "binary");
    /// A text frame is not valid UTF-8.
    pub const NOT_UTF8: Self = Self::new(1007, "bad UTF-8");
    pub(crate) const POLICY_VIOLATION: Self = Self::new(1008, "policy");
    /// A message is longer than [`crate::MAX_REQUEST_BYTES`].
    pub const TOO_BIG: Self = Self::new(1009, "too big");
    pub(crate) const REPLAY_FAILED: Self = Self::new(1011, "replay failed");
    pub(crate) const SERVICE_RESTART: Self = Self::new(1012, "service restart");
    pub(crate) const SERVER_FULL: Self = Self::new(1013, "try again later");
    pub(crate) const AUTH_TIMEOUT: Self = Self::new(4401, "auth timeout");
    pub(crate) const CREDENTIAL_EXPIRED: Self = Self::new(4401, "credential expired");
    pub(crate) const KEY_REVOKED: Self = Self::new(4403, "key revoked");
    pub(crate) const SLOW_CONSUMER: Self = Self::new(4408, "slow consumer");
    pub(crate) const SESSION_TAKEN_OVER: Self = Self::new(4409, "taken over");
    pub(crate) const RATE_LIMITED: Self = Self::new(4429, "rate limited");

    const fn new(code: u16, reason: &'static str) -> Self {
        Self { code, reason }
    }

    /// Whether closing a connection with the WebSocket close `code` also ends its session. This includes 1011 (replay
    /// failed), which means that the resend cache is corrupt.
    pub(crate) const fn ends_session(code: u16) -> bool {
        matches!(code, 1000 | 1002 | 1003 | 1007..=1009 | 1011 | 4401 | 4403)
    }
}

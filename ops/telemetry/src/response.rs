//! Classifies a collector's response by the OTLP specification's rules for failures and throttling.

use std::time::{Duration, SystemTime};

use hyper::{HeaderMap, StatusCode};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use percent_encoding::percent_decode_str;
use prost::Message as _;
use tonic_types::{RpcStatusExt as _, Status};

/// The length of a gRPC message's compression flag and size.
const GRPC_PREFIX: usize = 5;

/// The result of an export request.
#[derive(Debug, Eq, PartialEq)]
pub(crate) enum Outcome {
    /// Accepted, except for this many items. The collector's message may be empty.
    Accepted(u64, String),
    /// Must not be sent again.
    Rejected(String),
    /// May be sent again, no sooner than the collector asks.
    Retry(String, Option<Duration>),
}

/// Classifies an OTLP/HTTP response that arrived at `now`.
pub(crate) fn of_http(
    status: StatusCode,
    headers: &HeaderMap,
    body: &[u8],
    now: SystemTime,
) -> Outcome {
    let has_type =
        |wanted: &str| text(headers, "content-type").is_some_and(|it| it.starts_with(wanted));
    if status.is_success() {
        return accepted(body);
    }
    let message = if has_type("text/plain") || has_type("application/json") {
        String::from_utf8_lossy(body).into_owned()
    } else {
        Status::decode(body).unwrap_or_default().message
    };
    let reason = explain(format!("received HTTP status {status}"), &message);
    match status.as_u16() {
        429 | 502..=504 => Outcome::Retry(reason, retry_after(headers, now)),
        _ => Outcome::Rejected(reason),
    }
}

/// Classifies an OTLP/gRPC response. `headers` includes the trailers.
pub(crate) fn of_grpc(
    status: StatusCode,
    headers: &HeaderMap,
    body: &[u8],
    now: SystemTime,
) -> Outcome {
    // `tonic::Status::from_header_map` panics on details that are not Base64.
    let code = match text(headers, "grpc-status").and_then(|it| it.parse::<u32>().ok()) {
        Some(0) => return accepted(body.get(GRPC_PREFIX..).unwrap_or_default()),
        Some(code) => code,
        None if status.is_success() => {
            return Outcome::Retry("the response is not gRPC".to_owned(), None);
        }
        None => return of_http(status, headers, body, now),
    };
    let message = percent_decode_str(text(headers, "grpc-message").unwrap_or_default());
    let message = message.decode_utf8_lossy();
    let reason = explain(format!("received gRPC status {code}"), &message);
    let delay = retry_info(headers);
    match (code, delay) {
        // RESOURCE_EXHAUSTED (8) without RetryInfo usually means that the request is too large.
        (1 | 4 | 10 | 11 | 14 | 15, _) | (8, Some(_)) => Outcome::Retry(reason, delay),
        _ => Outcome::Rejected(reason),
    }
}

/// The responses of all three signals have the same encoding.
fn accepted(body: &[u8]) -> Outcome {
    let response = ExportTraceServiceResponse::decode(body).unwrap_or_default();
    let partial = response.partial_success.unwrap_or_default();
    let rejected = partial.rejected_spans.try_into().unwrap_or(0);
    Outcome::Accepted(rejected, partial.error_message)
}

fn explain(status: String, message: &str) -> String {
    match message.trim() {
        "" => status,
        message => format!("{status}: {message}"),
    }
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// Seconds or a date (RFC 9110 §10.2.3).
fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let value = text(headers, "retry-after")?;
    if let Ok(seconds) = value.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = httpdate::parse_http_date(value).ok()?;
    date.duration_since(now).ok()
}

fn retry_info(headers: &HeaderMap) -> Option<Duration> {
    let details = text(headers, "grpc-status-details-bin")?.trim_end_matches('=');
    let details = data_encoding::BASE64_NOPAD.decode(details.as_bytes());
    let status = Status::decode(details.ok()?.as_slice()).ok()?;
    let info = status.get_details_retry_info()?;
    Some(info.retry_delay.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;

    fn headers(all: &[(&str, &str)]) -> HeaderMap {
        let mut map = HeaderMap::new();
        for (name, value) in all {
            map.insert(
                name.parse::<hyper::header::HeaderName>().unwrap(),
                value.parse().unwrap(),
            );
        }
        map
    }

    #[test]
    fn only_four_http_statuses_are_retried() {
        let retried = (200..600).filter(|code| {
            let status = StatusCode::from_u16(*code).unwrap();
            matches!(
                of_http(status, &headers(&[]), &[], UNIX_EPOCH),
                Outcome::Retry(..)
            )
        });
        assert_eq!(retried.collect::<Vec<_>>(), [429, 502, 503, 504]);
    }

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        for (value, seconds) in [
            ("7", Some(7)),
            ("Thu, 01 Jan 1970 00:00:09 GMT", Some(9)),
            ("-1", None),
        ] {
            let delay = retry_after(&headers(&[("retry-after", value)]), UNIX_EPOCH);
            assert_eq!(delay, seconds.map(Duration::from_secs));
        }
    }

    #[test]
    fn malformed_grpc_details_are_ignored() {
        for details in ["", "!", "AAAA", "////"] {
            let all = headers(&[
                ("grpc-status", "8"),
                ("grpc-message", "too%20large"),
                ("grpc-status-details-bin", details),
            ]);
            let expected = Outcome::Rejected("received gRPC status 8: too large".to_owned());
            assert_eq!(of_grpc(StatusCode::OK, &all, &[], UNIX_EPOCH), expected);
        }
    }
}

//! Classifies a collector's response by the OTLP specification's rules for failures and throttling.

use std::time::{Duration, SystemTime};

use hyper::{HeaderMap, StatusCode};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use percent_encoding::percent_decode_str;
use prost::Message as _;
use tonic_types::{RpcStatusExt as _, Status};

/// The length of a gRPC message's compression flag and size.
const GRPC_PREFIX_BYTES: usize = 5;

#[derive(Debug, Eq, PartialEq)]
pub(crate) enum ExportOutcome {
    /// The collector accepted the request, except for this many items. Its message may be empty.
    Accepted(u64, String),
    /// The collector rejected the request for this reason, and it must not be sent again.
    Rejected(String),
    /// The request failed for this reason and may be sent again, after the delay that the collector requested, if any.
    Retry(String, Option<Duration>),
}

/// Classifies an OTLP/HTTP response that arrived at `now`.
pub(crate) fn classify_http(
    status: StatusCode,
    headers: &HeaderMap,
    body: &[u8],
    now: SystemTime,
) -> ExportOutcome {
    let has_type = |wanted: &str| {
        header_text(headers, "content-type").is_some_and(|it| it.starts_with(wanted))
    };
    if status.is_success() {
        return decode_success(body);
    }
    let message = if has_type("text/plain") || has_type("application/json") {
        String::from_utf8_lossy(body).into_owned()
    } else {
        Status::decode(body).unwrap_or_default().message
    };
    let reason = join_status_and_message(format!("received HTTP status {status}"), &message);
    match status.as_u16() {
        429 | 502..=504 => ExportOutcome::Retry(reason, retry_after(headers, now)),
        _ => ExportOutcome::Rejected(reason),
    }
}

/// Classifies an OTLP/gRPC response. `headers` includes the trailers.
pub(crate) fn classify_grpc(
    status: StatusCode,
    headers: &HeaderMap,
    body: &[u8],
    now: SystemTime,
) -> ExportOutcome {
    // `tonic::Status::from_header_map` panics on details that are not Base64.
    let code = match header_text(headers, "grpc-status").and_then(|it| it.parse::<u32>().ok()) {
        Some(0) => return decode_success(body.get(GRPC_PREFIX_BYTES..).unwrap_or_default()),
        Some(code) => code,
        None if status.is_success() => {
            return ExportOutcome::Retry("the response is not gRPC".to_owned(), None);
        }
        None => return classify_http(status, headers, body, now),
    };
    let message = percent_decode_str(header_text(headers, "grpc-message").unwrap_or_default());
    let message = message.decode_utf8_lossy();
    let reason = join_status_and_message(format!("received gRPC status {code}"), &message);
    let delay = grpc_retry_delay(headers);
    match (code, delay) {
        // RESOURCE_EXHAUSTED (8) without RetryInfo usually means that the request is too large.
        (1 | 4 | 10 | 11 | 14 | 15, _) | (8, Some(_)) => ExportOutcome::Retry(reason, delay),
        _ => ExportOutcome::Rejected(reason),
    }
}

/// Decodes the body of a successful export response, which may report rejected items. All three signals use the same
/// encoding.
fn decode_success(body: &[u8]) -> ExportOutcome {
    let response = ExportTraceServiceResponse::decode(body).unwrap_or_default();
    let partial = response.partial_success.unwrap_or_default();
    let rejected = partial.rejected_spans.try_into().unwrap_or(0);
    ExportOutcome::Accepted(rejected, partial.error_message)
}

fn join_status_and_message(status: String, message: &str) -> String {
    match message.trim() {
        "" => status,
        message => format!("{status}: {message}"),
    }
}

fn header_text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// Parses the `Retry-After` header, which holds seconds or a date (RFC 9110 §10.2.3).
fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let value = header_text(headers, "retry-after")?;
    if let Ok(seconds) = value.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = httpdate::parse_http_date(value).ok()?;
    date.duration_since(now).ok()
}

fn grpc_retry_delay(headers: &HeaderMap) -> Option<Duration> {
    let details = header_text(headers, "grpc-status-details-bin")?.trim_end_matches('=');
    let details = data_encoding::BASE64_NOPAD.decode(details.as_bytes());
    let status = Status::decode(details.ok()?.as_slice()).ok()?;
    let info = status.get_details_retry_info()?;
    Some(info.retry_delay.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;

    fn header_map(all: &[(&str, &str)]) -> HeaderMap {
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
    fn only_http_statuses_429_502_503_and_504_are_retried() {
        let retried = (200..600).filter(|code| {
            let status = StatusCode::from_u16(*code).unwrap();
            matches!(
                classify_http(status, &header_map(&[]), &[], UNIX_EPOCH),
                ExportOutcome::Retry(..)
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
            let delay = retry_after(&header_map(&[("retry-after", value)]), UNIX_EPOCH);
            assert_eq!(delay, seconds.map(Duration::from_secs));
        }
    }

    #[test]
    fn malformed_grpc_details_are_ignored() {
        for details in ["", "!", "AAAA", "////"] {
            let all = header_map(&[
                ("grpc-status", "8"),
                ("grpc-message", "too%20large"),
                ("grpc-status-details-bin", details),
            ]);
            let expected = ExportOutcome::Rejected("received gRPC status 8: too large".to_owned());
            assert_eq!(
                classify_grpc(StatusCode::OK, &all, &[], UNIX_EPOCH),
                expected
            );
        }
    }
}

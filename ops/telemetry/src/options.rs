//! Export options, and the precedence of the configuration over the environment.

use std::collections::BTreeMap;
use std::time::Duration;

use hyper::HeaderMap;
use hyper::header::{HeaderName, HeaderValue};

use crate::Signal;

const DEFAULT_EXPORT_TIMEOUT: Duration = Duration::from_secs(5);
const DEFAULT_CA_FILE: &str = "/etc/ssl/certs/ca-certificates.crt";

/// OTLP exporter options from one source, the configuration or the environment. A `None` field falls back to the next
/// source.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct ExportOptions {
    /// Whether the OTLP signal (traces, logs or metrics) is exported.
    pub is_enabled: Option<bool>,
    /// The collector's URL.
    pub endpoint: Option<Endpoint>,
    /// Whether to use OTLP/gRPC instead of OTLP/HTTP.
    pub is_grpc: Option<bool>,
    /// Whether to compress requests.
    pub gzip: Option<bool>,
    /// The timeout of one export request.
    pub timeout: Option<Duration>,
    /// The PEM file of trusted CA certificates.
    pub ca_file: Option<String>,
    /// The PEM file of the client's certificate chain.
    pub certificate_file: Option<String>,
    /// The PEM file of the client's key.
    pub key_file: Option<String>,
    /// Additional request headers; see [`ExportOptions::add_header`].
    pub headers: HeaderMap,
}

/// A collector's URL.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Endpoint {
    /// A base URL, to which OTLP/HTTP appends the signal's path.
    Base(String),
    /// A complete URL, which OTLP/HTTP uses unchanged.
    Exact(String),
}

/// The URL and connection settings of the OTLP collector for one signal.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Collector {
    pub(crate) url: String,
    pub(crate) is_grpc: bool,
    pub(crate) gzip: bool,
    pub(crate) timeout: Duration,
    pub(crate) ca_file: String,
    /// The files of the client's certificate and key.
    pub(crate) client_cert_and_key: Option<(String, String)>,
    pub(crate) headers: HeaderMap,
}

/// The destination of each exported signal.
pub type Collectors = BTreeMap<Signal, Collector>;

impl ExportOptions {
    /// Adds a header, whose value `Debug` hides. Returns `None` if it is invalid or reserved.
    pub fn add_header(&mut self, name: &str, value: &str) -> Option<()> {
        if types::otlp::is_reserved_header(name) {
            return None;
        }
        let mut value = HeaderValue::from_str(value).ok()?;
        value.set_sensitive(true);
        let name = HeaderName::from_bytes(name.as_bytes()).ok()?;
        self.headers.try_insert(name, value).ok().map(drop)
    }

    /// Takes each unset option from `fallback`.
    pub(crate) fn with_fallback(self, fallback: Self) -> Self {
        let mut headers = fallback.headers;
        headers.extend(self.headers);
        // Take the key from the same source as the certificate.
        let (certificate_file, key_file) = match self.certificate_file {
            Some(file) => (Some(file), self.key_file),
            None => (fallback.certificate_file, fallback.key_file),
        };
        Self {
            is_enabled: self.is_enabled.or(fallback.is_enabled),
            endpoint: self.endpoint.or(fallback.endpoint),
            is_grpc: self.is_grpc.or(fallback.is_grpc),
            gzip: self.gzip.or(fallback.gzip),
            timeout: self.timeout.or(fallback.timeout),
            ca_file: self.ca_file.or(fallback.ca_file),
            certificate_file,
            key_file,
            headers,
        }
    }

    /// Builds the collector settings for `signal`, with defaults for unset options. Returns `None` if export is
    /// disabled or there is no endpoint.
    pub(crate) fn into_collector(self, signal: Signal) -> Option<Collector> {
        let is_grpc = self.is_grpc.unwrap_or(false);
        let url = match self.endpoint.filter(|_| self.is_enabled != Some(false))? {
            Endpoint::Base(url) | Endpoint::Exact(url) if is_grpc => {
                let service = match signal {
                    Signal::Traces => "trace.v1.TraceService",
                    Signal::Logs => "logs.v1.LogsService",
                    Signal::Metrics => "metrics.v1.MetricsService",
                };
                let base = url.trim_end_matches('/');
                format!("{base}/opentelemetry.proto.collector.{service}/Export")
            }
            Endpoint::Base(url) => format!("{}/v1/{}", url.trim_end_matches('/'), signal.as_str()),
            Endpoint::Exact(url) => url,
        };
        Some(Collector {
            url,
            is_grpc,
            gzip: self.gzip.unwrap_or(false),
            timeout: self.timeout.unwrap_or(DEFAULT_EXPORT_TIMEOUT),
            ca_file: self.ca_file.unwrap_or_else(|| DEFAULT_CA_FILE.to_owned()),
            client_cert_and_key: self
                .certificate_file
                .map(|file| (file.clone(), self.key_file.unwrap_or(file))),
            headers: self.headers,
        })
    }
}

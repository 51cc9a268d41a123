//! Validated settings of the OpenTelemetry export.

use core::time::Duration;

use super::Secret;

/// An OpenTelemetry collector. An omitted setting is `None`, so that an `OTEL_*` variable can supply it.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Collector {
    /// The base URL.
    pub endpoint: String,
    /// HTTP or gRPC.
    pub protocol: Option<OtlpProtocol>,
    /// The compression of requests.
    pub compression: Option<OtlpCompression>,
    /// The time limit of a request.
    pub timeout: Option<Duration>,
    /// Whether to send metrics.
    pub metrics: Option<bool>,
    /// Whether to send spans.
    pub traces: Option<bool>,
    /// Whether to send log records.
    pub logs: Option<bool>,
    /// The interval between metric exports.
    pub interval: Option<Duration>,
    /// The PEM file of trusted CA certificates.
    pub ca_file: Option<String>,
    /// The PEM file of the client's certificate chain.
    pub certificate_file: Option<String>,
    /// The PEM file of the client's key.
    pub key_file: Option<String>,
    /// Request headers.
    pub headers: Vec<(String, Secret)>,
    /// Resource attributes.
    pub attributes: Vec<(String, String)>,
}

/// The transport of OTLP.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum OtlpProtocol {
    /// Protobuf in a POST.
    Http,
    /// gRPC.
    Grpc,
}

/// The compression of OTLP requests.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum OtlpCompression {
    /// Uncompressed.
    None,
    /// gzip.
    Gzip,
}

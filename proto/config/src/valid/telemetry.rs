//! Validated settings of the OpenTelemetry export.

use core::time::Duration;

use super::Secret;

/// An OpenTelemetry collector. An omitted setting is `None`, so that an `OTEL_*` variable can supply it.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Collector {
    /// The collector's base URL.
    pub endpoint: String,
    /// The OTLP transport: HTTP or gRPC.
    pub protocol: Option<OtlpProtocol>,
    /// The compression of export requests.
    pub compression: Option<OtlpCompression>,
    /// The timeout of an export request.
    pub timeout: Option<Duration>,
    /// Whether to send metrics.
    pub export_metrics: Option<bool>,
    /// Whether to send spans.
    pub export_traces: Option<bool>,
    /// Whether to send log records.
    pub export_logs: Option<bool>,
    /// The interval between metric exports.
    pub metrics_interval: Option<Duration>,
    /// The PEM file of trusted CA certificates.
    pub ca_file: Option<String>,
    /// The PEM file of the client's certificate chain.
    pub certificate_file: Option<String>,
    /// The PEM file with the client certificate's private key.
    pub key_file: Option<String>,
    /// The headers that are added to every export request.
    pub headers: Vec<(String, Secret)>,
    /// The resource attributes that are added to all exported telemetry.
    pub attributes: Vec<(String, String)>,
}

/// The transport of OTLP.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum OtlpProtocol {
    /// OTLP as protobuf in an HTTP POST.
    Http,
    /// OTLP over gRPC.
    Grpc,
}

/// The compression of OTLP requests.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum OtlpCompression {
    /// Requests are not compressed.
    None,
    /// Requests are compressed with gzip.
    Gzip,
}

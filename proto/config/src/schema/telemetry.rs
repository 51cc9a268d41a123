//! The OpenTelemetry export.

use core::time::Duration;

use super::declare::{choice, flag, leaf, number};
use super::{DESCRIPTION, Kind};
use crate::valid::Secret;

section! {
    /// An OpenTelemetry collector. An omitted setting is `None`, so that an `OTEL_*` variable can supply it.
    #[non_exhaustive]
    pub struct Collector(block);

    /// Each node sends its metrics, traces and events to a collector.
    OPENTELEMETRY = container("opentelemetry") {
        /// The collector, such as http://192.0.2.50:4318; HTTP appends /v1/metrics, /v1/traces or /v1/logs.
        ENDPOINT = leaf("endpoint", Kind::Url).required() => endpoint: String;
        /// How OTLP is carried.
        PROTOCOL = choice::<OtlpProtocol>("protocol").default("http") => protocol: Option<OtlpProtocol>;
        /// Compression of requests.
        COMPRESSION = choice::<OtlpCompression>("compression").default("none") => compression: Option<OtlpCompression>;
        /// Time after which an unanswered request is retried.
        TIMEOUT = number("timeout", 1, 60).default("5").unit("s") => timeout: Option<Duration>;
        /// Whether to send metrics.
        EXPORT_METRICS = flag("export-metrics").default("true") => export_metrics: Option<bool>;
        /// Whether to send traces.
        EXPORT_TRACES = flag("export-traces").default("true") => export_traces: Option<bool>;
        /// Whether to send events and session records.
        EXPORT_LOGS = flag("export-logs").default("true") => export_logs: Option<bool>;
        /// Interval between metric exports.
        METRICS_INTERVAL = number("metrics-interval", 1, 3_600).default("15").unit("s")
            => metrics_interval: Option<Duration>;
        /// The file on each node with the CA certificates trusted for an https collector.
        CA_FILE = leaf("ca-file", Kind::Text).default("/etc/ssl/certs/ca-certificates.crt") => ca_file: Option<String>;
        /// The PEM file on each node with the certificate chain to present to an https collector.
        CERTIFICATE_FILE = leaf("client-certificate-file", Kind::Text) => certificate_file: Option<String>;
        /// The PEM file with the client certificate's key, if the certificate's file lacks it.
        KEY_FILE = leaf("client-key-file", Kind::Text) => key_file: Option<String>;
        HEADER;
        ATTRIBUTE;
    }

    derived {
        /// The headers that are added to every export request.
        headers: Vec<(String, Secret)> = block.pairs(&HEADER, &HEADER_SECRET)?;
        /// The resource attributes that are added to all exported telemetry.
        attributes: Vec<(String, String)> = block.pairs(&ATTRIBUTE, &ATTRIBUTE_VALUE)?;
    }
}

keywords! {
    /// The compression of OTLP requests.
    pub enum OtlpCompression {
        /// Requests are not compressed.
        None = "none",
        /// Requests are compressed with gzip.
        Gzip = "gzip",
    }
}

keywords! {
    /// The transport of OTLP.
    pub enum OtlpProtocol {
        /// OTLP as protobuf in an HTTP POST.
        Http = "http",
        /// OTLP over gRPC.
        Grpc = "grpc",
    }
}

branches! {
    /// An HTTP header or gRPC metadata entry of every request.
    HEADER = list("header") {
        /// The header's name, such as authorization.
        HEADER_NAME = leaf("name", Kind::Name);
        DESCRIPTION;
        /// The header's value, which is never shown. Quote it if it has spaces.
        HEADER_SECRET = leaf("secret", Kind::Credential).required();
    }

    /// An attribute of all telemetry. It replaces a built-in one of the same name.
    ATTRIBUTE = list("resource-attribute") {
        /// The attribute's name, such as deployment.environment.name.
        ATTRIBUTE_NAME = leaf("name", Kind::DottedName);
        DESCRIPTION;
        /// The attribute's value.
        ATTRIBUTE_VALUE = leaf("value", Kind::Text).required();
    }
}

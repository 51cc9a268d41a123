//! Schema of the OpenTelemetry export.

use super::{Branch, DESCRIPTION, Item, Kind, Leaf};
use crate::keyword::keywords;
use crate::valid::{OtlpCompression, OtlpProtocol};

/// The base URL of the OpenTelemetry collector.
pub static ENDPOINT: Leaf = Leaf::new("endpoint", Kind::Url, "The collector, such as http://192.0.2.50:4318; HTTP appends /v1/metrics, /v1/traces or /v1/logs.").required();

/// The OTLP transport: HTTP or gRPC.
pub static PROTOCOL: Leaf = Leaf::new(
    "protocol",
    Kind::Choice(keywords::<OtlpProtocol>),
    "How OTLP is carried.",
)
.default("http");

/// The compression of OTLP export requests.
pub static COMPRESSION: Leaf = Leaf::new(
    "compression",
    Kind::Choice(keywords::<OtlpCompression>),
    "Compression of requests.",
)
.default("none");

/// The timeout after which an unanswered OTLP export request is retried.
pub static TIMEOUT: Leaf = Leaf::new(
    "timeout",
    Kind::number(1, 60),
    "Time after which an unanswered request is retried.",
)
.default_with_unit("5", "s");

/// Whether metrics are exported.
pub static EXPORT_METRICS: Leaf = signal_enabled_leaf("export-metrics", "Whether to send metrics.");
/// Whether traces are exported.
pub static EXPORT_TRACES: Leaf = signal_enabled_leaf("export-traces", "Whether to send traces.");
/// Whether events and session records are exported as logs.
pub static EXPORT_LOGS: Leaf =
    signal_enabled_leaf("export-logs", "Whether to send events and session records.");

const fn signal_enabled_leaf(name: &'static str, help: &'static str) -> Leaf {
    Leaf::new(name, Kind::Flag, help).default("true")
}

/// The interval between metric exports.
pub static METRICS_INTERVAL: Leaf = Leaf::new(
    "metrics-interval",
    Kind::number(1, 3_600),
    "Interval between metric exports.",
)
.default_with_unit("15", "s");

/// The file with the CA certificates that are trusted for an HTTPS OTLP collector.
pub static CA_FILE: Leaf = Leaf::new(
    "ca-file",
    Kind::Text,
    "The file on each node with the CA certificates trusted for an https collector.",
)
.default("/etc/ssl/certs/ca-certificates.crt");

/// The file with the client certificate that a node presents to an HTTPS OTLP collector.
pub static CERTIFICATE_FILE: Leaf = Leaf::new(
    "client-certificate-file",
    Kind::Text,
    "The PEM file on each node with the certificate chain to present to an https collector.",
);

/// The file with the private key of the OTLP client certificate.
pub static KEY_FILE: Leaf = Leaf::new(
    "client-key-file",
    Kind::Text,
    "The PEM file with the client certificate's key, if the certificate's file lacks it.",
);

/// Key of a `header` entry: the header name.
pub static HEADER_NAME: Leaf = Leaf::new(
    "name",
    Kind::Name,
    "The header's name, such as authorization.",
);

/// The secret value of a header in OTLP export requests.
pub static HEADER_SECRET: Leaf = Leaf::new(
    "secret",
    Kind::Credential,
    "The header's value, which is never shown. Quote it if it has spaces.",
)
.required();

/// An HTTP header or gRPC metadata entry that is added to every OTLP export request.
pub static HEADER: Branch = Branch::list(
    "header",
    &[&HEADER_NAME],
    &[Item::Leaf(&DESCRIPTION), Item::Leaf(&HEADER_SECRET)],
    "An HTTP header or gRPC metadata entry of every request.",
);

/// Key of a `resource-attribute` entry: the attribute name.
pub static ATTRIBUTE_NAME: Leaf = Leaf::new(
    "name",
    Kind::DottedName,
    "The attribute's name, such as deployment.environment.name.",
);

/// The value of an OpenTelemetry resource attribute.
pub static ATTRIBUTE_VALUE: Leaf =
    Leaf::new("value", Kind::Text, "The attribute's value.").required();

/// An OpenTelemetry resource attribute that is added to all exported telemetry.
pub static ATTRIBUTE: Branch = Branch::list(
    "resource-attribute",
    &[&ATTRIBUTE_NAME],
    &[Item::Leaf(&DESCRIPTION), Item::Leaf(&ATTRIBUTE_VALUE)],
    "An attribute of all telemetry. It replaces a built-in one of the same name.",
);

/// The `opentelemetry` container: export to an OTLP collector.
pub static OPENTELEMETRY: Branch = Branch::container(
    "opentelemetry",
    &[
        Item::Leaf(&ENDPOINT),
        Item::Leaf(&PROTOCOL),
        Item::Leaf(&COMPRESSION),
        Item::Leaf(&TIMEOUT),
        Item::Leaf(&EXPORT_METRICS),
        Item::Leaf(&EXPORT_TRACES),
        Item::Leaf(&EXPORT_LOGS),
        Item::Leaf(&METRICS_INTERVAL),
        Item::Leaf(&CA_FILE),
        Item::Leaf(&CERTIFICATE_FILE),
        Item::Leaf(&KEY_FILE),
        Item::Branch(&HEADER),
        Item::Branch(&ATTRIBUTE),
    ],
    "Each node sends its metrics, traces and events to a collector.",
);

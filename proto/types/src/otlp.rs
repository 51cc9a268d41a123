//! OTLP rules that both the configuration and the exporter enforce.

/// Whether the HTTP header `name` is reserved for the OTLP transport, so that an operator must not set it.
pub fn is_reserved_header(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    name.starts_with("content-")
        || name.starts_with("grpc-")
        || [
            "accept-encoding",
            "connection",
            "expect",
            "host",
            "keep-alive",
            "te",
            "transfer-encoding",
            "upgrade",
        ]
        .contains(&name.as_str())
}

//! Validates the OpenTelemetry export.

use std::collections::BTreeSet;

use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::router::SYSTEM;
use crate::schema::telemetry::{
    ATTRIBUTE, CERTIFICATE_FILE, ENDPOINT, HEADER, KEY_FILE, OPENTELEMETRY,
};

/// The maximum number of OTLP request headers, and separately of resource attributes.
const MAX_HEADERS_OR_ATTRIBUTES: usize = 32;

pub(super) fn check_telemetry(router: &Block, findings: &mut Findings) {
    let Some(block) = router.child_or_self(&SYSTEM).block(&OPENTELEMETRY) else {
        return;
    };
    if let Some(endpoint) = block.get_if_valid::<String>(&ENDPOINT) {
        check_endpoint(block, &endpoint, findings);
    }
    if block.has(&KEY_FILE) && !block.has(&CERTIFICATE_FILE) {
        let reason = "the key has no certificate";
        let next_step = "add client-certificate-file";
        findings.error(block.leaf_problem(&KEY_FILE, reason, next_step));
    }
    for list in [&HEADER, &ATTRIBUTE] {
        if let Some(entry) = block.blocks(list).nth(MAX_HEADERS_OR_ATTRIBUTES) {
            let reason = format!("the list has more than {MAX_HEADERS_OR_ATTRIBUTES} entries");
            findings.error(entry.block_problem(reason, "delete some"));
        }
    }
    let mut names = BTreeSet::new();
    for header in block.blocks(&HEADER) {
        if types::otlp::is_reserved_header(header.key()) {
            findings.error(header.block_problem("the exporter controls this header", "delete it"));
        } else if !names.insert(header.key().to_ascii_lowercase()) {
            let reason = "another header differs only in letter case";
            findings.error(header.block_problem(reason, "delete one of them"));
        }
    }
    for attribute in block.blocks(&ATTRIBUTE) {
        if attribute.key().starts_with("tandem.") || attribute.key() == "service.instance.id" {
            let reason = "the name is reserved for identifying the node";
            findings.error(attribute.block_problem(reason, "choose another name"));
        }
    }
}

fn check_endpoint(block: &Block, endpoint: &str, findings: &mut Findings) {
    for suffix in ["/v1/metrics", "/v1/traces", "/v1/logs"] {
        if let Some(base) = endpoint.trim_end_matches('/').strip_suffix(suffix) {
            let reason = format!("the exporter appends {suffix}");
            let next_step = format!("type {base}");
            findings.error(block.leaf_problem(&ENDPOINT, reason, next_step));
        }
    }
    if endpoint.starts_with("http://") {
        if block.has(&CERTIFICATE_FILE) {
            let reason = "a client certificate needs TLS";
            findings.error(block.leaf_problem(&ENDPOINT, reason, "use https"));
        } else if block.block(&HEADER).is_some() {
            let reason = "the headers are sent unencrypted";
            findings.add_warning(block.leaf_problem(&ENDPOINT, reason, "use https"));
        }
    }
}

#[cfg(test)]
mod tests {
    fn site_with_otlp_lines(lines: &[&str]) -> String {
        let prefix = "\nconfig authority router pair system opentelemetry ";
        [
            include_str!("../../examples/site.conf"),
            &lines.join(prefix),
        ]
        .join(prefix)
    }

    #[test]
    fn otlp_endpoint_may_have_a_path() {
        for line in [
            "endpoint http://192.0.2.50:4318",
            "endpoint http://192.0.2.50:4318/",
            "endpoint https://[2001:db8::1]/api/v1/otlp",
        ] {
            crate::check(&site_with_otlp_lines(&[line])).unwrap();
        }
    }

    #[test]
    fn invalid_opentelemetry_settings_are_rejected() {
        let https = "endpoint https://192.0.2.50/otlp";
        let cases: [(&[&str], &str); 8] = [
            (&["endpoint https://192.0.2.50/v1/logs"], "appends"),
            (&["endpoint https://192.0.2.50/a?b"], "URL"),
            (&["endpoint https://me@192.0.2.50/"], "URL"),
            (
                &["endpoint http://192.0.2.50", "client-certificate-file /c"],
                "TLS",
            ),
            (&[https, "client-key-file /k"], "no certificate"),
            (&[https, "header Content-Type secret x"], "controls"),
            (
                &[https, "header a secret x", "header A secret y"],
                "letter case",
            ),
            (
                &[https, "resource-attribute service.instance.id value x"],
                "reserved",
            ),
        ];
        for (lines, expected) in cases {
            let problems = format!("{:?}", crate::check(&site_with_otlp_lines(lines)).err());
            assert!(problems.contains(expected), "{lines:?}: {problems}");
        }
    }
}

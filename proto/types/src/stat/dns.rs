//! Metrics of the DNS forwarder.

use super::{MetricFamilyInfo, counter, gauge};

#[rustfmt::skip]
pub(super) static DNS_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "dns",
    title: "DNS Forwarder Stats",
    label_names: &[],
    metrics: &[
        counter("answers/failed", "answers", "UDP answers with an error other than NXDOMAIN."),
        counter("answers/local", "answers", "UDP answers from the cache, from records or for DHCP clients."),
        counter("answers/total", "answers", "UDP answers sent to clients."),
        gauge("connections/open", "connections", "Open TCP connections of clients."),
        counter("connections/total", "connections", "TCP connections accepted from clients."),
        counter("daemon-failures", "failures", "Exits, hangs and failed starts of dnsmasq."),
        counter("queries/forwarded", "queries", "UDP queries sent to other servers, including retries and probes."),
        gauge("queries/pending", "queries", "UDP queries of clients that wait for an answer."),
        counter("queries/total", "queries", "Well-formed UDP queries received from clients."),
    ],
};

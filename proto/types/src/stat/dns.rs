//! Metrics of the DNS forwarder.

use super::declare::metrics;

metrics! {
    DnsMetric {
        AnswersFailed = counter("answers/failed", "answers", "UDP answers with an error other than NXDOMAIN.");
        AnswersLocal = counter("answers/local", "answers", "UDP answers from the cache, from records or for DHCP clients.");
        AnswersRebinding = counter("answers/rebinding", "answers", "Answers refused because they give a public name a private address.");
        AnswersTotal = counter("answers/total", "answers", "UDP answers sent to clients.");
        ConnectionsOpen = gauge("connections/open", "connections", "Open TCP connections of clients.");
        ConnectionsTotal = counter("connections/total", "connections", "TCP connections accepted from clients.");
        DaemonFailures = counter("daemon-failures", "failures", "Exits, hangs and failed starts of dnsmasq.");
        QueriesBlocked = counter("queries/blocked", "queries", "Queries for a name on a block list.");
        QueriesForwarded = counter("queries/forwarded", "queries", "UDP queries sent to other servers, including retries and probes.");
        QueriesPending = gauge("queries/pending", "queries", "UDP queries of clients that wait for an answer.");
        QueriesTotal = counter("queries/total", "queries", "Well-formed UDP queries received from clients.");
    }
}

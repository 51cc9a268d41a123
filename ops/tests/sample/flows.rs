//! The sample node's flow diagnostics: service `web` denies tenant `guest`.

use ops::{DropFilter, FlowsPort, NameFilter, ReplyFuture, SessionFilter, TracedFlow};
use proto::ops::{
    DeleteSessionsReply, FirewallEntry, FirewallReply, FirewallSet, RecentDropsReply, RuleHits,
    ServiceHits, ServicesReply, SessionRecordsReply, TenantHits, TenantsReply, TraceReply,
};

pub(super) fn ready<'a, T: Send + 'a>(reply: T) -> ReplyFuture<'a, T> {
    Box::pin(std::future::ready(Ok(reply)))
}

/// The kind, name, action, source, destination and transport are separated by `|`.
fn entry(texts: &str, hits: Option<u64>) -> FirewallEntry {
    let mut texts = texts.split('|').map(str::to_owned);
    let mut next = || texts.next().unwrap_or_default();
    FirewallEntry {
        kind: next(),
        name: next(),
        action: next(),
        source: next(),
        destination: next(),
        transport: next(),
        hits,
        ..FirewallEntry::default()
    }
}

impl FlowsPort for super::SampleNode {
    fn trace(
        &self,
        flow: TracedFlow,
        candidate: Option<String>,
        _: Vec<String>,
    ) -> ReplyFuture<'_, TraceReply> {
        ready(TraceReply {
            verdict: "drop".to_owned(),
            reason: Some("access-denied".to_owned()),
            explanation: "Service web refuses tenant guest.".to_owned(),
            is_candidate: candidate.is_some(),
            protocol: flow.key.protocol.to_string(),
            source: flow.key.src.to_string(),
            destination: flow.key.dst.to_string(),
            ingress: "lan".to_owned(),
            tenant: Some("guest".to_owned()),
            service: Some("web".to_owned()),
            rule: Some("deny guest".to_owned()),
            ..TraceReply::default()
        })
    }

    fn recent_drops(&self, _: DropFilter) -> ReplyFuture<'_, RecentDropsReply> {
        ready(RecentDropsReply::default())
    }

    fn services(&self, _: NameFilter) -> ReplyFuture<'_, ServicesReply> {
        let web = ServiceHits {
            name: "web".to_owned(),
            addresses: vec!["203.0.113.10/32".to_owned()],
            denied: 3,
            rules: vec![RuleHits {
                rule: "deny guest".to_owned(),
                hits: 3,
            }],
            ..ServiceHits::default()
        };
        ready(ServicesReply {
            services: vec![web],
            total: 1,
            ..ServicesReply::default()
        })
    }

    fn firewall(&self, _: usize) -> ReplyFuture<'_, FirewallReply> {
        let limited = FirewallEntry {
            rate_limited: Some(4),
            options: vec!["log".to_owned(), "rate-limit 5/s".to_owned()],
            description: Some("mail".to_owned()),
            ..entry(
                "rule|10|allow|tenant staff; 192.0.2.11|relays|tcp; port 25",
                Some(7),
            )
        };
        let forward = FirewallEntry {
            targets: vec!["192.0.2.80:8443".to_owned()],
            ..entry("port-forward|web|allow|any|203.0.113.1/32|tcp 443", Some(2))
        };
        let relays = FirewallSet {
            name: "relays".to_owned(),
            kind: "address-set".to_owned(),
            values: vec!["mail.example.com".to_owned()],
            value_count: 20,
            fetched: Some(0),
            error: Some("no answer".to_owned()),
            ..FirewallSet::default()
        };
        ready(FirewallReply {
            rules: vec![limited],
            router_policy: vec![entry("default|default|reject|any|router|any", None)],
            service_policy: vec![forward, entry("default|default|drop|any|any|any", None)],
            sets: vec![relays],
            assertions: vec![entry(
                "assertion|apart|never|tenant guest|subnet:lan|any",
                None,
            )],
            omitted: 3,
            ..FirewallReply::default()
        })
    }

    fn tenants(&self, _: NameFilter) -> ReplyFuture<'_, TenantsReply> {
        let guest = TenantHits {
            name: "guest".to_owned(),
            interfaces: vec!["lan".to_owned()],
            denied: 3,
            ..TenantHits::default()
        };
        ready(TenantsReply {
            tenants: vec![guest],
            total: 1,
            ..TenantsReply::default()
        })
    }

    fn session_records(&self) -> ReplyFuture<'_, SessionRecordsReply> {
        ready(SessionRecordsReply::default())
    }

    fn delete_sessions(&self, _: SessionFilter) -> ReplyFuture<'_, DeleteSessionsReply> {
        ready(DeleteSessionsReply::default())
    }
}

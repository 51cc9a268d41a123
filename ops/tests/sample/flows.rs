//! The sample node's flow diagnostics: service `web` denies tenant `guest`.

use ops::{ApiError, TracedFlow};
use proto::ops::{
    DeleteSessionsReply, DeleteSessionsRequest, FirewallEntry, FirewallReply, FirewallSet,
    NatEntry, NatReply, RecentDropsReply, RuleHits, ServiceHits, ServicesReply,
    SessionRecordsReply, ShowFirewallRequest, ShowNatRequest, ShowRecentDropsRequest,
    ShowServicesRequest, ShowSessionRecordsRequest, ShowTenantsRequest, TenantHits, TenantsReply,
    TraceReply, TraceRequest,
};

use super::MockHandlers;

/// Builds a firewall entry from `texts`: its kind, name, action, source, destination and transport, separated by `|`.
fn firewall_entry(texts: &str, hits: Option<u64>) -> FirewallEntry {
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

pub(super) fn add_handlers(calls: &mut MockHandlers) {
    calls.register(|it: TraceRequest, _| flow_trace_reply(&it));
    calls.register(|_: ShowRecentDropsRequest, _| Ok(RecentDropsReply::default()));
    calls.register(|_: ShowServicesRequest, _| Ok(services_reply()));
    calls.register(|_: ShowFirewallRequest, _| Ok(firewall_reply()));
    calls.register(|_: ShowNatRequest, _| Ok(nat_reply()));
    calls.register(|_: ShowTenantsRequest, _| Ok(tenants_reply()));
    calls.register(|_: ShowSessionRecordsRequest, _| Ok(SessionRecordsReply::default()));
    calls.register(|_: DeleteSessionsRequest, _| Ok(DeleteSessionsReply::default()));
}

fn flow_trace_reply(request: &TraceRequest) -> Result<TraceReply, ApiError> {
    let flow = TracedFlow::try_from(request).map_err(ApiError::invalid)?;
    Ok(TraceReply {
        verdict: "drop".to_owned(),
        reason: Some("access-denied".to_owned()),
        explanation: "Service web refuses tenant guest.".to_owned(),
        is_candidate: request.candidate.is_some(),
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

fn services_reply() -> ServicesReply {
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
    ServicesReply {
        services: vec![web],
        total: 1,
        ..ServicesReply::default()
    }
}

fn nat_reply() -> NatReply {
    let forward = NatEntry {
        kind: "port-forward".to_owned(),
        name: "web".to_owned(),
        source: "any".to_owned(),
        destination: "203.0.113.1/32".to_owned(),
        transport: "tcp 443".to_owned(),
        translation: "192.0.2.80:8443".to_owned(),
    };
    NatReply {
        destination_nat: vec![forward],
        ..NatReply::default()
    }
}

fn firewall_reply() -> FirewallReply {
    let limited = FirewallEntry {
        rate_limited: Some(4),
        options: vec!["log".to_owned(), "rate-limit 5/s".to_owned()],
        description: Some("mail".to_owned()),
        ..firewall_entry(
            "rule|10|allow|tenant staff; 192.0.2.11|relays|tcp; port 25",
            Some(7),
        )
    };
    let forward = FirewallEntry {
        targets: vec!["192.0.2.80:8443".to_owned()],
        ..firewall_entry("port-forward|web|allow|any|203.0.113.1/32|tcp 443", Some(2))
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
    FirewallReply {
        rules: vec![limited],
        router_policy: vec![firewall_entry(
            "default|default|reject|any|router|any",
            None,
        )],
        service_policy: vec![
            forward,
            firewall_entry("default|default|drop|any|any|any", None),
        ],
        sets: vec![relays],
        assertions: vec![firewall_entry(
            "assertion|apart|never|tenant guest|subnet:lan|any",
            None,
        )],
        omitted: 3,
        ..FirewallReply::default()
    }
}

fn tenants_reply() -> TenantsReply {
    let guest = TenantHits {
        name: "guest".to_owned(),
        interfaces: vec!["lan".to_owned()],
        denied: 3,
        ..TenantHits::default()
    };
    TenantsReply {
        tenants: vec![guest],
        total: 1,
        ..TenantsReply::default()
    }
}

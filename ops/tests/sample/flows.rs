//! The sample node's flow diagnostics: service `web` denies tenant `guest`.

use ops::{Answer, DropFilter, FlowsPort, NameFilter, SessionFilter, TracedFlow};
use proto::ops::{
    DeleteSessionsReply, RecentDropsReply, RuleHits, ServiceHits, ServicesReply,
    SessionRecordsReply, TenantHits, TenantsReply, TraceReply,
};

pub(super) fn ready<'a, T: Send + 'a>(reply: T) -> Answer<'a, T> {
    Box::pin(std::future::ready(Ok(reply)))
}

impl FlowsPort for super::Sample {
    fn trace(
        &self,
        flow: TracedFlow,
        candidate: Option<String>,
        _: Vec<String>,
    ) -> Answer<'_, TraceReply> {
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

    fn recent_drops(&self, _: DropFilter) -> Answer<'_, RecentDropsReply> {
        ready(RecentDropsReply::default())
    }

    fn services(&self, _: NameFilter) -> Answer<'_, ServicesReply> {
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

    fn tenants(&self, _: NameFilter) -> Answer<'_, TenantsReply> {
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

    fn session_records(&self) -> Answer<'_, SessionRecordsReply> {
        ready(SessionRecordsReply::default())
    }

    fn delete_sessions(&self, _: SessionFilter) -> Answer<'_, DeleteSessionsReply> {
        ready(DeleteSessionsReply::default())
    }
}

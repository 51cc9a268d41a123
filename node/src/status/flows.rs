//! `show drops`, `show service`, `show tenant` and `show sessions records`.

use config::valid::{AccessPolicy, Permission, ProtocolPortMatch, Service, TransportProtocol};
use ops::{ApiError, DropFilter, ServiceOrTenantFilter};
use proto::ops::{
    DropsReply, RecentDrop, RecentDropsReply, RuleHits, ServiceHits, ServicesReply,
    SessionRecordsReply, ShowDropsRequest, ShowRecentDropsRequest, ShowServicesRequest,
    ShowSessionRecordsRequest, ShowTenantsRequest, TenantHits, TenantsReply,
};
use types::{DropReason, Name};

use super::{NodeView, Query};

impl Query for ShowRecentDropsRequest {
    async fn answer(self, ctx: &NodeView) -> Result<RecentDropsReply, ApiError> {
        let filter = DropFilter::try_from(&self).map_err(ApiError::invalid)?;
        let mut all = ctx.data_plane.flows().recent_drops();
        // Hide multicast drops by default: every link has a steady stream of broadcasts and membership reports.
        match filter.reason {
            Some(reason) => all.retain(|it| it.reason == reason),
            None => all.retain(|it| it.reason != DropReason::Multicast),
        }
        if let Some(ip) = filter.address {
            all.retain(|it| [it.key.src.ip, it.key.dst.ip].contains(&ip));
        }
        let mut names = std::collections::BTreeMap::new();
        let drops = all.iter().take(filter.limit).map(|it| RecentDrop {
            last_unix_ms: it.unix_ms,
            packets: it.packets,
            reason: it.reason.to_string(),
            interface: names
                .entry(it.ingress)
                .or_insert_with(|| ctx.interface_name(it.ingress))
                .clone(),
            protocol: it.key.protocol.to_string(),
            source: it.key.src.to_string(),
            destination: it.key.dst.to_string(),
            tenant: it.tenant.as_ref().map(Name::to_string),
            service: it.service.as_ref().map(Name::to_string),
            rule: it.rule.as_ref().map(Name::to_string),
        });
        Ok(RecentDropsReply {
            drops: drops.collect(),
            total: all.len() as u64,
            ..RecentDropsReply::default()
        })
    }
}

impl Query for ShowServicesRequest {
    async fn answer(self, ctx: &NodeView) -> Result<ServicesReply, ApiError> {
        let filter = &ServiceOrTenantFilter::new(self.limit, self.name);
        let (valid, flows) = (ctx.valid_config(), ctx.data_plane.flows());
        let (policy, hits) = (flows.policy(), flows.policy_hits());
        let row = |(name, service): (&str, &Service)| {
            let rules = policy.access_rules(&service.name);
            let sum = |allows: bool| -> u64 {
                let matching = rules.iter().filter(|it| it.allows == allows);
                matching.map(|it| hits.rule_hits(it)).sum()
            };
            let names = service.destination_interfaces.iter();
            let interfaces = names.map(|it| format!("interface {it}"));
            let addresses = service.addresses.iter().map(ToString::to_string);
            let subnets = service.subnets.iter().map(ToString::to_string);
            let senders = service.multicast_senders.iter();
            let rule_hits = rules.iter().map(|it| RuleHits {
                rule: it.text.to_string(),
                hits: hits.rule_hits(it),
            });
            ServiceHits {
                name: name.to_owned(),
                addresses: addresses.chain(subnets).chain(interfaces).collect(),
                transports: service.transports.iter().map(transport_text).collect(),
                allowed: sum(true),
                denied: sum(false),
                multicast_senders: senders.map(access_policy_text).collect(),
                rules: rule_hits.collect(),
            }
        };
        let services = valid.authority().services.iter();
        let all = filter_by_name("service", services.map(|it| (it.name.as_str(), it)), filter)?;
        Ok(ServicesReply {
            total: all.len() as u64,
            services: all.into_iter().take(filter.limit).map(row).collect(),
            ..ServicesReply::default()
        })
    }
}

fn access_policy_text(rule: &AccessPolicy) -> String {
    let permission = match rule.permission {
        Permission::Allow => "allow",
        Permission::Deny => "deny",
    };
    let tenant = rule.source.tenant.iter().map(ToString::to_string);
    let prefix = rule.source.prefix.map(|it| it.to_string());
    let source: Vec<_> = tenant.chain(prefix).collect();
    format!("{permission} {}", source.join("@"))
}

impl Query for ShowTenantsRequest {
    async fn answer(self, ctx: &NodeView) -> Result<TenantsReply, ApiError> {
        let filter = &ServiceOrTenantFilter::new(self.limit, self.name);
        let (valid, hits) = (ctx.valid_config(), ctx.data_plane.flows().policy_hits());
        let located = ctx.identity.find_router_and_node(&valid);
        let nodes = located.iter().map(|(_, node)| *node);
        let interfaces: Vec<_> = nodes.flat_map(plan::network_interfaces).collect();
        let tenants = valid.authority().tenants.iter();
        let tenants = tenants.map(|it| (it.name.as_str(), Some(it)));
        let all = filter_by_name("tenant", tenants.chain([("<global>", None)]), filter)?;
        let rows = all.iter().take(filter.limit).map(|&(name, tenant)| {
            let key = tenant.map(|it| &it.name);
            let counts = hits.tenant_hits(key);
            let members = tenant.into_iter().flat_map(|it| &it.members);
            let prefixes = members.flat_map(|it| &it.prefixes);
            let own = interfaces.iter().filter(|it| it.tenant.as_ref() == key);
            TenantHits {
                name: name.to_owned(),
                interfaces: own.map(|it| it.name.to_string()).collect(),
                members: prefixes.map(ToString::to_string).collect(),
                allowed: counts.allowed_sessions,
                denied: counts.denied_packets,
            }
        });
        Ok(TenantsReply {
            tenants: rows.collect(),
            total: all.len() as u64,
            ..TenantsReply::default()
        })
    }
}

impl Query for ShowSessionRecordsRequest {
    async fn answer(self, ctx: &NodeView) -> Result<SessionRecordsReply, ApiError> {
        Ok(answer_session_records(ctx))
    }
}

pub(crate) fn answer_session_records(ctx: &NodeView) -> SessionRecordsReply {
    let losses = ctx.data_plane.flows().dropped_flow_record_counts();
    SessionRecordsReply {
        overflowed: losses.dropped_queue_full,
        suppressed: losses.rate_limited_denials,
        collectors: ctx.features.session_records.collectors(),
        ..SessionRecordsReply::default()
    }
}

/// Returns the items of `all` that match the name in `filter`, sorted by name. An unknown name is an error.
fn filter_by_name<'a, T>(
    kind: &str,
    all: impl Iterator<Item = (&'a str, T)>,
    filter: &ServiceOrTenantFilter,
) -> Result<Vec<(&'a str, T)>, ApiError> {
    let wanted = filter.name.as_deref();
    let matching = all.filter(|(name, _)| wanted.is_none_or(|it| it == *name));
    let mut all: Vec<_> = matching.collect();
    all.sort_by_key(|(name, _)| *name);
    match wanted {
        Some(name) if all.is_empty() => {
            Err(ApiError::refused(format!("there is no {kind} '{name}'")))
        }
        Some(_) | None => Ok(all),
    }
}

fn transport_text(transport: &ProtocolPortMatch) -> String {
    let protocol = match transport.protocol {
        TransportProtocol::Tcp => "tcp".to_owned(),
        TransportProtocol::Udp => "udp".to_owned(),
        TransportProtocol::Icmp => "icmp".to_owned(),
        TransportProtocol::Other(number) => number.to_string(),
    };
    let ports = transport.ports.iter().map(|it| {
        if it.first == it.last {
            format!(" {}", it.first)
        } else {
            format!(" {}-{}", it.first, it.last)
        }
    });
    [protocol].into_iter().chain(ports).collect()
}

impl Query for ShowDropsRequest {
    async fn answer(self, ctx: &NodeView) -> Result<DropsReply, ApiError> {
        let drops = ctx.data_plane.status().drops().into_iter();
        let counts = drops.map(|it| (it.reason, it.count));
        Ok(DropsReply {
            unknown_vlans: super::faults::vlans::unknown_vlan_rows(ctx),
            ..ops::view::drops_reply(counts)
        })
    }
}

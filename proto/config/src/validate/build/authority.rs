//! Tenants, services, policies, session-types.

use core::time::Duration;

use ipnet::Ipv6Net;

use super::{access, monitoring, peer};
use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::authority::{
    ACCESS_POLICY, ACCESS_SOURCE, ALLOW_OR_DENY, AUTHORITY_NAME, END_PORT, IDLE_TIMEOUT,
    IP_PROTOCOL, MIDSTREAM_TCP_HANDLING, NAME, PORT_RANGE, PROTOCOL, PROTOCOL_AND_PORTS,
    PROTOCOL_NUMBER, SERVICE, SERVICE_ADDRESS, SERVICE_DEFAULT_ACCESS, SERVICE_ENABLED,
    SERVICE_POLICY, SERVICE_POLICY_REF, SERVICE_SOURCE_NAT, SESSION_TYPE, START_PORT, TENANT,
    TENANT_MEMBER, TENANT_MEMBER_NEIGHBORHOOD, TENANT_NAME, TENANT_SOURCE_PREFIX,
    UNESTABLISHED_IDLE_TIMEOUT,
};
use crate::schema::multicast::SENDER_ACCESS_POLICY;
use crate::schema::peer::SECURITY_POLICY;
use crate::schema::{DESCRIPTION, DefaultIdleTimeouts, ICMP_TIMEOUTS, TCP_TIMEOUTS, UDP_TIMEOUTS};
use crate::valid::{
    AccessPolicy, Authority, DefaultAccess, IdleTimeouts, Permission, PortRange, ProtocolPortMatch,
    Service, ServicePolicy, SessionType, SessionTypes, Tenant, TenantMember, TransportProtocol,
    TransportStateEnforcement,
};
use crate::value::Value;

pub(super) fn build_authority(block: &Block) -> Result<Authority, Problem> {
    let policies = block.map_blocks(&SERVICE_POLICY, build_service_policy)?;
    let (mut services, mut disabled_services) = (Vec::new(), Vec::new());
    for service in block.blocks(&SERVICE) {
        if service.get(&SERVICE_ENABLED)? {
            services.push(build_service(service, &policies)?);
        } else {
            disabled_services.push(build_service(service, &policies)?);
        }
    }
    Ok(Authority {
        name: block.get(&AUTHORITY_NAME)?,
        tenants: block.map_blocks(&TENANT, build_tenant)?,
        services,
        disabled_services,
        firewall: super::firewall::build_firewall(block)?,
        session_types: SessionTypes {
            tcp: idle_timeouts_from_defaults(&TCP_TIMEOUTS),
            udp: idle_timeouts_from_defaults(&UDP_TIMEOUTS),
            icmp: idle_timeouts_from_defaults(&ICMP_TIMEOUTS),
            configured_types: block.map_blocks(&SESSION_TYPE, build_session_type)?,
        },
        service_policies: policies,
        security_policies: block.map_blocks(&SECURITY_POLICY, peer::build_security_policy)?,
        session_recovery: peer::build_session_recovery(block)?,
        alarm_suppression_rules: monitoring::build_alarm_suppression_rules(block)?,
        metrics_reports: super::api::build_reports(block)?,
        session_records: super::session_records::session_records(block)?,
        user_access: access::build_access(block)?,
    })
}

/// Applies `build` to every item, and stops at the first error.
pub(super) fn try_map_to_vec<I, T>(
    items: impl Iterator<Item = I>,
    build: impl Fn(I) -> Result<T, Problem>,
) -> Result<Vec<T>, Problem> {
    items.map(build).collect()
}

fn build_tenant(block: &Block) -> Result<Tenant, Problem> {
    let member = |member: &Block| {
        Ok(TenantMember {
            neighborhood: member.get(&TENANT_MEMBER_NEIGHBORHOOD)?,
            prefixes: member.get_all(&TENANT_SOURCE_PREFIX)?,
        })
    };
    Ok(Tenant {
        name: block.get(&TENANT_NAME)?,
        members: block.map_blocks(&TENANT_MEMBER, member)?,
    })
}

fn build_service_policy(block: &Block) -> Result<ServicePolicy, Problem> {
    Ok(ServicePolicy {
        name: block.get(&NAME)?,
        transport_state_enforcement: block.get(&MIDSTREAM_TCP_HANDLING)?,
        path_policy: peer::path_policy(block)?,
    })
}

fn build_service(block: &Block, policies: &[ServicePolicy]) -> Result<Service, Problem> {
    let service_policy: Option<types::Name> = block.find(&SERVICE_POLICY_REF)?;
    let enforcement = match &service_policy {
        Some(name) => policies
            .iter()
            .find(|service_policy| service_policy.name == *name)
            .map(|service_policy| service_policy.transport_state_enforcement),
        None => default_transport_state_enforcement(),
    };
    let (default_access, access_policies) = build_access(block)?;
    Ok(Service {
        name: block.get(&NAME)?,
        default_access,
        addresses: block.get_all(&SERVICE_ADDRESS)?,
        subnets: block.subnet_references(&SERVICE_ADDRESS),
        destination_interfaces: block.get_all(&crate::schema::nat::PORT_FORWARD_INTERFACE)?,
        source_affinity: block.get(&crate::schema::service_path::SOURCE_AFFINITY)?,
        transports: build_transports(block)?,
        access_policies,
        multicast_senders: block.map_blocks(&SENDER_ACCESS_POLICY, build_access_policy)?,
        source_nat: block.get(&SERVICE_SOURCE_NAT)?,
        security_policy: block.find(&crate::schema::peer::SERVICE_SECURITY_POLICY)?,
        uses_peer_encryption: block.get(&crate::schema::peer::PEER_ENCRYPTION)?,
        transport_state_enforcement: enforcement
            .ok_or_else(|| block.missing_leaf_problem(&SERVICE_POLICY_REF))?,
        service_policy,
    })
}

/// Builds the scope and the access policy of `service`.
///
/// An import that was stored before cluster version 18 states `scope rules` as a denial of `0.0.0.0/0` with a fixed
/// description. That entry outranked allowed tenants, which therefore keep to IPv6.
fn build_access(service: &Block) -> Result<(DefaultAccess, Vec<AccessPolicy>), Problem> {
    const STORED_IMPORT: &str = "only firewall rules allow this service";
    let mut entries = service.map_blocks(&ACCESS_POLICY, build_access_policy)?;
    let stored = service.blocks(&ACCESS_POLICY).position(|it| {
        it.key() == "0.0.0.0/0"
            && it.get_if_valid(&ALLOW_OR_DENY) == Some(Permission::Deny)
            && it.value_texts(&DESCRIPTION).eq([STORED_IMPORT])
    });
    let Some(position) = stored.filter(|_| !service.has(&SERVICE_DEFAULT_ACCESS)) else {
        return Ok((service.get(&SERVICE_DEFAULT_ACCESS)?, entries));
    };
    entries.remove(position);
    for entry in &mut entries {
        if entry.permission == Permission::Allow {
            entry.source.prefix.get_or_insert(Ipv6Net::default().into());
        }
    }
    Ok((DefaultAccess::Rules, entries))
}

pub(super) fn build_access_policy(block: &Block) -> Result<AccessPolicy, Problem> {
    Ok(AccessPolicy {
        source: block.get(&ACCESS_SOURCE)?,
        permission: block.get(&ALLOW_OR_DENY)?,
    })
}

fn default_transport_state_enforcement() -> Option<TransportStateEnforcement> {
    Value::read(MIDSTREAM_TCP_HANDLING.default_value()?)
}

pub(super) fn build_transports(block: &Block) -> Result<Vec<ProtocolPortMatch>, Problem> {
    let mut all = block.map_blocks(&PROTOCOL_AND_PORTS, build_transport)?;
    for entry in block.blocks(&IP_PROTOCOL) {
        all.push(ProtocolPortMatch {
            protocol: TransportProtocol::Other(entry.get(&PROTOCOL_NUMBER)?),
            ports: Vec::new(),
        });
    }
    Ok(all)
}

fn build_transport(block: &Block) -> Result<ProtocolPortMatch, Problem> {
    let range = |range: &Block| {
        let first = range.get(&START_PORT)?;
        let last = range.find(&END_PORT)?.unwrap_or(first);
        Ok(PortRange { first, last })
    };
    Ok(ProtocolPortMatch {
        protocol: block.get(&PROTOCOL)?,
        ports: block.map_blocks(&PORT_RANGE, range)?,
    })
}

fn build_session_type(block: &Block) -> Result<SessionType, Problem> {
    Ok(SessionType {
        name: block.get(&NAME)?,
        timeouts: IdleTimeouts {
            idle: block.get_millis(&IDLE_TIMEOUT)?,
            unestablished_idle: block.get_millis(&UNESTABLISHED_IDLE_TIMEOUT)?,
        },
        transports: build_transports(block)?,
    })
}

const fn idle_timeouts_from_defaults(of: &DefaultIdleTimeouts) -> IdleTimeouts {
    IdleTimeouts {
        idle: Duration::from_millis(of.established_timeout_ms),
        unestablished_idle: Duration::from_millis(of.unestablished_timeout_ms),
    }
}

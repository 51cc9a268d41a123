//! Tenants, services, policies, session-types.

use core::time::Duration;

use super::{access, monitoring, peer};
use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::authority::{
    ACCESS_POLICY, ACCESS_SOURCE, AUTHORITY_NAME, END_PORT, IDLE_TIMEOUT, INITIAL_TIMEOUT,
    IP_PROTOCOL, MEMBER_ADDRESS, MEMBER_NEIGHBORHOOD, NAME, PERMISSION, PORT_RANGE, PROTOCOL,
    PROTOCOL_NUMBER, SERVICE, SERVICE_ADDRESS, SERVICE_ENABLED, SERVICE_POLICY, SERVICE_POLICY_REF,
    SERVICE_SCOPE, SERVICE_SOURCE_NAT, SESSION_TYPE, START_PORT, TENANT, TENANT_MEMBER,
    TENANT_NAME, TRANSPORT, TRANSPORT_STATE_ENFORCEMENT,
};
use crate::schema::multicast::SENDER_POLICY;
use crate::schema::peer::SECURITY;
use crate::schema::{ICMP_TIMEOUTS, ProtocolTimeouts, TCP_TIMEOUTS, UDP_TIMEOUTS};
use crate::valid::{
    AccessPolicy, Authority, PortRange, Service, ServicePolicy, SessionType, SessionTypes, Tenant,
    TenantMember, Timeouts, Transport, TransportProtocol, TransportStateEnforcement,
};
use crate::value::Value;

pub(super) fn build_authority(block: &Block) -> Result<Authority, Problem> {
    let policies = block.map_blocks(&SERVICE_POLICY, build_service_policy)?;
    let mut services = Vec::new();
    for service in block.blocks(&SERVICE) {
        if service.get(&SERVICE_ENABLED)? {
            services.push(build_service(service, &policies)?);
        }
    }
    Ok(Authority {
        name: block.get(&AUTHORITY_NAME)?,
        tenants: block.map_blocks(&TENANT, build_tenant)?,
        services,
        firewall: super::firewall::build_firewall(block)?,
        session_types: SessionTypes {
            tcp: protocol_timeouts(&TCP_TIMEOUTS),
            udp: protocol_timeouts(&UDP_TIMEOUTS),
            icmp: protocol_timeouts(&ICMP_TIMEOUTS),
            overrides: block.map_blocks(&SESSION_TYPE, build_session_type)?,
        },
        service_policies: policies,
        security_policies: block.map_blocks(&SECURITY, peer::build_security)?,
        session_recovery: peer::build_session_recovery(block)?,
        alarm_shelves: monitoring::build_alarm_shelves(block)?,
        reports: super::api::build_reports(block)?,
        session_records: super::session_records::session_records(block)?,
        access: access::build_access(block)?,
    })
}

/// Applies `build` to every item, and stops at the first error.
pub(super) fn build_all<I, T>(
    items: impl Iterator<Item = I>,
    build: impl Fn(I) -> Result<T, Problem>,
) -> Result<Vec<T>, Problem> {
    items.map(build).collect()
}

fn build_tenant(block: &Block) -> Result<Tenant, Problem> {
    let member = |member: &Block| {
        Ok(TenantMember {
            neighborhood: member.get(&MEMBER_NEIGHBORHOOD)?,
            prefixes: member.get_all(&MEMBER_ADDRESS)?,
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
        transport_state_enforcement: block.get(&TRANSPORT_STATE_ENFORCEMENT)?,
        path_policy: peer::path_policy(block)?,
    })
}

fn build_service(block: &Block, policies: &[ServicePolicy]) -> Result<Service, Problem> {
    let policy: Option<types::Name> = block.find(&SERVICE_POLICY_REF)?;
    let enforcement = match &policy {
        Some(name) => policies
            .iter()
            .find(|policy| policy.name == *name)
            .map(|policy| policy.transport_state_enforcement),
        None => default_transport_state_enforcement(),
    };
    Ok(Service {
        name: block.get(&NAME)?,
        scope: block.get(&SERVICE_SCOPE)?,
        addresses: block.get_all(&SERVICE_ADDRESS)?,
        interfaces: block.get_all(&crate::schema::nat::INTERFACE_ADDRESS)?,
        source_affinity: block.get(&crate::schema::service_path::SOURCE_AFFINITY)?,
        transports: build_transports(block)?,
        access: block.map_blocks(&ACCESS_POLICY, build_access_policy)?,
        multicast_senders: block.map_blocks(&SENDER_POLICY, build_access_policy)?,
        source_nat: block.get(&SERVICE_SOURCE_NAT)?,
        security: block.find(&crate::schema::peer::SERVICE_SECURITY)?,
        transport_state_enforcement: enforcement
            .ok_or_else(|| block.missing_leaf_problem(&SERVICE_POLICY_REF))?,
        policy,
    })
}

pub(super) fn build_access_policy(block: &Block) -> Result<AccessPolicy, Problem> {
    Ok(AccessPolicy {
        source: block.get(&ACCESS_SOURCE)?,
        permission: block.get(&PERMISSION)?,
    })
}

/// The schema default of `transport-state-enforcement`.
fn default_transport_state_enforcement() -> Option<TransportStateEnforcement> {
    Value::read(TRANSPORT_STATE_ENFORCEMENT.default_value()?)
}

pub(super) fn build_transports(block: &Block) -> Result<Vec<Transport>, Problem> {
    let mut all = block.map_blocks(&TRANSPORT, build_transport)?;
    for entry in block.blocks(&IP_PROTOCOL) {
        all.push(Transport {
            protocol: TransportProtocol::Other(entry.get(&PROTOCOL_NUMBER)?),
            ports: Vec::new(),
        });
    }
    Ok(all)
}

fn build_transport(block: &Block) -> Result<Transport, Problem> {
    let range = |range: &Block| {
        let first = range.get(&START_PORT)?;
        let last = range.find(&END_PORT)?.unwrap_or(first);
        Ok(PortRange { first, last })
    };
    Ok(Transport {
        protocol: block.get(&PROTOCOL)?,
        ports: block.map_blocks(&PORT_RANGE, range)?,
    })
}

fn build_session_type(block: &Block) -> Result<SessionType, Problem> {
    Ok(SessionType {
        name: block.get(&NAME)?,
        timeouts: Timeouts {
            idle: block.get_millis(&IDLE_TIMEOUT)?,
            initial: block.get_millis(&INITIAL_TIMEOUT)?,
        },
        transports: build_transports(block)?,
    })
}

const fn protocol_timeouts(of: &ProtocolTimeouts) -> Timeouts {
    Timeouts {
        idle: Duration::from_millis(of.timeout_ms),
        initial: Duration::from_millis(of.initial_timeout_ms),
    }
}

//! Adjacencies, securities and service-policies, compiled for one node.

use std::sync::Arc;

use config::valid::{
    Adjacency, Authority, LostSessionDetection, Node, PathFailoverMode, PeerSecurityPolicy, Router,
    Service,
};
use forwarding::model::site_networks::is_internet_wide;
use session::policy::{RangeSet, Transport};
use types::Name;
use wire::svr::MetadataKey;
use wire::svr::payload::Secret;

/// Compiles the SVR plan of `node`: its peer paths, session recovery mode and payload secrets.
pub(super) fn compile(authority: &Authority, router: &Router, node: &Node) -> svr::Plan {
    let policies = authority.security_policies.iter();
    let securities: Vec<_> = policies.map(security_policy).collect();
    // The adjacencies are all that a lease changes here, which `incremental` relies on.
    let adjacencies = router.adjacencies.iter();
    let adjacencies = adjacencies.filter(|it| it.via.node == node.name);
    let path = |from: &Adjacency| {
        let security = securities
            .iter()
            .find(|it| it.name == from.security_policy)?;
        let security = super::peer_trust::path_security(router, &from.peer, security);
        Some(Arc::new(path_plan(from, security)))
    };
    let secrets = |it: &Service| {
        let secrets = payload_encryption_secrets(authority, it.security_policy.as_ref()?);
        Some((it.name.clone(), secrets))
    };
    let names_of = |is_wanted: &dyn Fn(&Service) -> bool| {
        let services = authority.services.iter();
        let wanted = services.filter(|it| it.security_policy.is_none() && is_wanted(it));
        wanted.map(|it| it.name.clone()).collect()
    };
    svr::Plan {
        peering_name: router.name_known_to_peers.clone(),
        router_name: router.name.clone(),
        lost_session_detection: match authority.session_recovery {
            LostSessionDetection::Disabled => svr::LostSessionDetection::Disabled,
            LostSessionDetection::PacketBased => svr::LostSessionDetection::PacketBased,
            LostSessionDetection::InactivityBased(timeout) => {
                svr::LostSessionDetection::InactivityBased(timeout)
            }
        },
        paths: adjacencies.filter_map(path).collect(),
        encryption_secrets_by_service: authority.services.iter().filter_map(secrets).collect(),
        tunnelled_services: names_of(&|it| is_tunnelled(authority, it)),
        key_pair_services: names_of(&|it| is_encrypted_for_key_pairs(router, it)),
        trust: super::peer_trust::compile(authority, router),
    }
}

/// Whether `router` encrypts `service` for at least one of its peers.
pub fn is_encrypted(authority: &Authority, router: &Router, service: &Service) -> bool {
    service.security_policy.is_some()
        || is_encrypted_for_key_pairs(router, service)
        || is_tunnelled(authority, service)
}

fn is_encrypted_for_key_pairs(router: &Router, service: &Service) -> bool {
    service.uses_peer_encryption && router.peers.iter().any(|it| !it.public_keys.is_empty())
}

/// Whether `service` is encrypted for all peers, because it takes a part of a service that has a `security`.
pub(super) fn is_tunnelled(authority: &Authority, service: &Service) -> bool {
    let transports_of = |service: &Service| {
        let transports = super::policy::compile_transports(&service.transports);
        let sets = transports.iter().map(Transport::to_range_set);
        sets.reduce(|all, it| all.union(&it))
            .unwrap_or_else(RangeSet::all)
    };
    let covers = |wider: &Service| {
        let mut prefixes = wider.addresses.iter().filter(|it| !is_internet_wide(**it));
        prefixes.any(|prefix| service.addresses.iter().any(|it| prefix.contains(it)))
            && transports_of(wider).intersects(&transports_of(service))
    };
    let all = authority
        .services
        .iter()
        .chain(&authority.disabled_services);
    service.uses_peer_encryption
        && !authority.security_policies.is_empty()
        && all.filter(|it| it.security_policy.is_some()).any(covers)
}

/// Compiles the preferences by which `service` chooses among the SVR paths to `peers`.
pub(super) fn path_preference(
    authority: &Authority,
    service: &Service,
    peers: &[Name],
) -> svr::PathPreference {
    let mut policies = authority.service_policies.iter();
    let policy = policies.find(|it| Some(&it.name) == service.service_policy.as_ref());
    let policy = policy.map(|it| &it.path_policy);
    svr::PathPreference {
        peers: peers.to_vec(),
        path_label_costs: policy.map_or_default(|it| it.cost_by_path_label.clone()),
        sla: policy
            .and_then(|it| it.quality_limits)
            .map(|limits| svr::Sla {
                max_latency: limits.latency,
                max_jitter: limits.jitter,
                max_loss_basis_points: limits.loss_basis_points,
                allows_noncompliant_fallback: limits.use_degraded_as_fallback,
            }),
        resiliency: match policy.map(|it| it.failover_mode) {
            None | Some(PathFailoverMode::None) => svr::PathFailoverMode::None,
            Some(PathFailoverMode::Failover) => svr::PathFailoverMode::Failover,
            Some(PathFailoverMode::RevertibleFailover) => svr::PathFailoverMode::RevertibleFailover,
            Some(PathFailoverMode::PacketDuplication) => svr::PathFailoverMode::PacketDuplication,
        },
    }
}

/// The payload encryption secrets of the security `policy`. Without any, its services use the keys of their path.
fn payload_encryption_secrets(authority: &Authority, policy: &Name) -> Arc<[Secret]> {
    let policies = authority.security_policies.iter();
    let named = policies.filter(|it| it.name == *policy);
    let keys = named.flat_map(|it| &it.pre_shared_keys);
    keys.map(|(_, secret)| Secret::new(&secret.0)).collect()
}

fn security_policy(from: &PeerSecurityPolicy) -> Arc<svr::SecurityPolicy> {
    let keys = from.pre_shared_keys.iter();
    let keys = keys.map(|(id, secret)| (*id, MetadataKey::derive(&secret.0)));
    Arc::new(svr::SecurityPolicy {
        name: from.name.clone(),
        authentication_keys: keys.collect(),
        signatures_expire: from.has_timestamped_signatures,
        encrypts_attributes: from.encrypts_metadata,
    })
}

fn path_plan(from: &Adjacency, security: Arc<svr::SecurityPolicy>) -> svr::PathPlan {
    svr::PathPlan {
        peer: from.peer.clone(),
        interface: from.via.giid,
        interface_name: from.via.interface.clone(),
        local_ip: from.local,
        remote_ip: from.remote,
        peer_interface: from.peer_interface.clone(),
        connectivity: from.connectivity,
        gateway: from.gateway,
        path_label: from.path_label.clone(),
        cost: from.cost,
        responder_ports: from.peer_port_range.clone(),
        max_sessions: from.max_sessions as usize,
        nat_keepalive_interval: Some(from.nat_keepalive).filter(|it| !it.is_zero()),
        timers: svr::PathTimers {
            desired_min_tx: from.bfd.desired_tx_interval,
            required_min_rx: from.bfd.required_min_rx_interval,
            detect_mult: from.bfd.multiplier,
            hold_down: from.recovery_hold_down,
            test_interval: from.quality_test_interval,
            probes_per_test: from.probes_per_quality_test,
        },
        security,
    }
}

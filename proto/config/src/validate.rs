//! Turns a candidate into a [`Valid`]: adds derived settings, checks each value, checks values against each
//! other, and builds the typed tree.
//!
//! The checks only report, so all errors appear at once. The tree is built only if there are none.

mod access;
mod address;
mod broadcast_relay;
mod delegation;
mod device;
mod dhcp;
mod dns;
mod expand;
mod firewall;
mod forward_entry;
mod gateway;
mod generated;
mod global_id;
mod group;
mod host;
mod host_interface;
mod host_service;
mod masked_url;
mod mdns;
mod monitoring;
mod multicast;
mod nat;
mod nat_rule;
mod node;
mod pair;
pub(crate) mod peer;
mod peer_keys;
mod port_forward;
mod protocols;
mod references;
mod remote_servers;
mod revert;
mod router_advertisement;
mod service;
mod service_path;
mod service_route;
mod session_records;
mod shaping;
mod size;
mod snmp;
mod static_route;
mod subnet_reference;
mod telemetry;
mod tenant;
mod tracking;
pub(crate) mod tunnel;
mod tunnel_ports;
mod uplink;
pub(crate) mod view;
mod vrrp;
mod wellformed;

use types::ClusterVersion;

pub(crate) use self::address::unusable_address_reason;
use crate::candidate::{Block, Candidate};
use crate::findings::Findings;
use crate::problem::{Problem, Problems};
use crate::schema::authority::AUTHORITY;
use crate::valid::{Authority, Router, Valid};

/// Parses and validates configuration text, and reports all errors at once.
///
/// Syntax errors are reported together with individually invalid values. Constraints between values are checked only if
/// the text parses, because a misspelling would otherwise cause many follow-on errors.
pub fn check(text: &str) -> Result<Valid, Vec<Problem>> {
    let (valid, problems) = parse_and_validate_with_counts(text);
    valid.ok_or_else(|| problems.into_listed())
}

/// Like `check`, but returns the configuration (if there is no error) together with all problems and their counts.
pub fn parse_and_validate_with_counts(text: &str) -> (Option<Valid>, Problems) {
    let (candidate, mut findings) = crate::grammar::parse_lenient(text);
    if !findings.has_error() {
        return candidate.validate_with_findings(Findings::default());
    }
    wellformed::check_well_formed(&candidate.config, &mut |problem| {
        // An item that seems to be missing may be on a line that failed to parse.
        if problem.value.is_some() && problem.at.is_some() {
            findings.error(problem);
        }
    });
    (None, findings.finish())
}

/// Reads a committed configuration. Violated rules are only warnings, because the text passed the rules of the
/// build that committed it. Fails only if the text cannot be parsed or a value cannot be represented.
pub fn load_committed(text: &str) -> Result<Valid, Vec<Problem>> {
    let (valid, problems) =
        crate::parse(text)?.validate_with_findings(Findings::with_errors_as_warnings());
    valid.ok_or_else(|| problems.into_listed())
}

impl Candidate {
    /// Validates the candidate. On failure, returns all errors and warnings in file order.
    pub fn validate(&self) -> Result<Valid, Vec<Problem>> {
        let (valid, problems) = self.validate_with_findings(Findings::default());
        valid.ok_or_else(|| problems.into_listed())
    }

    /// The newest cluster version that a validation rule requires for this configuration, and the setting that causes
    /// it.
    pub(crate) fn cluster_version_needed_by_rules(&self) -> Option<(String, ClusterVersion)> {
        let mut findings = Findings::default();
        let config = expand::with_derived_settings(&self.config, &mut findings);
        let authority = config.block(&AUTHORITY)?;
        check_cross_field_constraints(authority, &view::router_views(authority), &mut findings);
        findings.into_min_cluster_version()
    }

    fn validate_with_findings(&self, mut findings: Findings) -> (Option<Valid>, Problems) {
        for warning in &self.removed_settings {
            findings.add_warning(warning.clone());
        }
        let config = expand::with_derived_settings(&self.config, &mut findings);
        wellformed::check_well_formed(&config, &mut |problem| findings.error(problem));
        let Some(authority) = config.block(&AUTHORITY) else {
            findings.error(self.config.block_problem(
                "it holds no authority",
                "begin with config, and authority below it",
            ));
            return (None, findings.finish());
        };
        let routers = view::router_views(authority);
        // The other checks build these tables. A committed configuration has no errors, and gets them all.
        if size::check_table_size(authority, &routers, &mut findings) || !findings.has_error() {
            check_cross_field_constraints(authority, &routers, &mut findings);
        }
        let refused = findings.has_error();
        let problems = findings.finish();
        if refused {
            return (None, problems);
        }
        match build_valid(authority, &routers, problems.listed().to_vec()) {
            Ok(valid) => (Some(valid), problems),
            Err(problem) => (None, Problems::from(vec![problem])),
        }
    }
}

fn build_valid(
    authority: &Block,
    routers: &[view::Router<'_>],
    warnings: Vec<Problem>,
) -> Result<Valid, Problem> {
    let build_router = |view: &view::Router<'_>| {
        let mut router = Router::from_block(view.block, authority, view, routers)?;
        router.resolve_subnet_hosts();
        Ok(router)
    };
    Ok(Valid {
        authority: Authority::from_block(authority)?,
        routers: routers
            .iter()
            .map(build_router)
            .collect::<Result<_, Problem>>()?,
        warnings,
    })
}

/// Checks the constraints between the values of the whole configuration.
fn check_cross_field_constraints(
    authority: &Block,
    routers: &[view::Router<'_>],
    findings: &mut Findings,
) {
    tenant::check_tenants(authority, routers, findings);
    session_records::check_collectors(authority, findings);
    service::check_services(authority, findings);
    subnet_reference::check_subnet_references(authority, routers, findings);
    firewall::check_firewall(authority, routers, findings);
    host::check_hosts(authority, findings);
    masked_url::check_urls_are_complete(authority, findings);
    shaping::check_shaping(authority, routers, findings);
    multicast::check_multicast(authority, routers, findings);
    peer::check_security_policies(authority, findings);
    peer_keys::check_peer_keys(authority, routers, findings);
    access::check_access(authority, findings);
    monitoring::check_authority(authority, findings);
    for router in routers {
        monitoring::check_router(authority, router.block, findings);
        peer::check_peers(authority, routers, router, findings);
        telemetry::check_telemetry(router.block, findings);
        node::check_nodes(router, findings);
        device::check_devices(router, findings);
        global_id::check_global_ids(router, findings);
        address::check_addresses(router, findings);
        dhcp::check_dhcp_and_dns(router, findings);
        tunnel::check_tunnels(router, findings);
        uplink::check_uplinks(router, findings);
        delegation::check_delegated_subnets(router, findings);
        dns::check_dns_names(router, findings);
        pair::check_shared_interfaces(router, findings);
        host_interface::check_host_interfaces(router, findings);
        host_service::check_host_services(authority, router, findings);
        router_advertisement::check_ra_settings(router, findings);
        snmp::check_snmp(router, findings);
        remote_servers::check_remote_servers(authority, router, findings);
        mdns::check_mdns_relay(router, findings);
        broadcast_relay::check_broadcast_relays(router, findings);
        vrrp::check_vrrp(router, findings);
        group::check_groups(router, findings);
        service_route::check_service_routes(authority, router, findings);
        service_path::check_service_paths(authority, router, findings);
        let prefixes = nat::check_nat(authority, router, findings);
        nat_rule::check_nat_rules(router, findings);
        port_forward::check_port_forwards(authority, router, &prefixes, findings);
        static_route::check_static_routes(router, findings);
        protocols::check_protocols(router, findings);
    }
    device::check_macs(routers, findings);
}

//! Validates tenant members and their neighborhoods.

use std::collections::{BTreeMap, BTreeSet};

use ipnet::IpNet;

use super::view;
use super::view::Router;
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::authority::{
    TENANT, TENANT_MEMBER, TENANT_MEMBER_NEIGHBORHOOD, TENANT_SOURCE_PREFIX,
};
use crate::schema::interface::{INTERFACE_SECURITY_POLICY, INTERFACE_TENANT};
use crate::schema::peer::NEIGHBORHOOD;

pub(super) fn check_tenants(authority: &Block, routers: &[Router<'_>], findings: &mut Findings) {
    let tenants: BTreeSet<&str> = authority.blocks(&TENANT).map(Block::key).collect();
    let members = || {
        authority
            .blocks(&TENANT)
            .flat_map(|it| it.blocks(&TENANT_MEMBER))
    };
    let wanted: BTreeSet<&str> = members().map(Block::key).collect();
    let interfaces = || routers.iter().flat_map(Router::interfaces);
    let offered: BTreeSet<&str> = interfaces()
        .flat_map(|interface| interface.block.blocks(&NEIGHBORHOOD))
        .map(Block::key)
        .collect();

    for member in members().filter(|member| !offered.contains(member.key())) {
        let reason =
            "no network-interface is in this neighborhood, so the member matches no traffic";
        let next_step = "add neighborhood to the relevant network-interfaces";
        findings.error(member.leaf_problem(&TENANT_MEMBER_NEIGHBORHOOD, reason, next_step));
    }
    check_duplicate_tenant_prefixes(authority, findings);
    for interface in interfaces() {
        check_tenant_and_neighborhoods(interface, &tenants, &wanted, findings);
    }
}

fn check_duplicate_tenant_prefixes(authority: &Block, findings: &mut Findings) {
    let mut claims: BTreeMap<(&str, IpNet), &str> = BTreeMap::new();
    for tenant in authority.blocks(&TENANT) {
        for member in tenant.blocks(&TENANT_MEMBER) {
            for prefix in member.get_all_if_valid::<IpNet>(&TENANT_SOURCE_PREFIX) {
                let first = *claims.entry((member.key(), prefix)).or_insert(tenant.key());
                if first != tenant.key() {
                    let reason = format!("{prefix} is a member of tenant {first} already");
                    let next_step = "remove it from one of the two tenants";
                    findings.error(member.block_problem(reason, next_step));
                }
            }
        }
    }
}

fn check_tenant_and_neighborhoods(
    interface: &view::Interface<'_>,
    tenants: &BTreeSet<&str>,
    wanted: &BTreeSet<&str>,
    findings: &mut Findings,
) {
    let tenant = interface.block.first_value(&INTERFACE_TENANT);
    if let Some(tenant) = tenant
        && !tenants.contains(tenant.text.as_str())
    {
        findings.add_error_with(|| {
            let known = tenants.iter().copied();
            interface
                .block
                .unknown_reference(&INTERFACE_TENANT, "tenant", known)
        });
    }
    let has_peers = interface.block.has(&INTERFACE_SECURITY_POLICY);
    for neighborhood in interface.block.blocks(&NEIGHBORHOOD).filter(|_| !has_peers) {
        if tenant.is_some() {
            let reason = "it has no effect: the network-interface names its tenant itself";
            let next_step = "remove the neighborhood or the tenant";
            let problem = neighborhood.block_problem(reason, next_step);
            // The members would get the access of the interface's tenant, and not their own.
            if wanted.contains(neighborhood.key()) {
                findings.error(problem);
            } else {
                findings.add_warning(problem);
            }
        } else if !wanted.contains(neighborhood.key()) {
            let reason = "it has no effect: no tenant has a member in this neighborhood";
            let next_step = "add a member to a tenant, or remove the neighborhood";
            findings.add_warning(neighborhood.block_problem(reason, next_step));
        }
    }
}

//! Validates the settings of the SNMP agent.

use std::ops::RangeInclusive;

use super::view::Router;
use crate::candidate::Block;
use crate::findings::Findings;
use crate::keyword::parse_keyword;
use crate::schema::host_service::{HOST_SERVICE_ENABLED, host_service_entries};
use crate::schema::router::SYSTEM;
use crate::schema::snmp::{
    AUTHENTICATION_PASSWORD, COMMUNITY, CONTACT, LOCATION, PRIVACY_PASSWORD, SNMP, SNMP_USER,
};
use crate::schema::{Branch, Leaf};
use crate::valid::HostServiceType;

/// RFC 3414 §11.2 sets the minimum.
const PASSWORD_LENGTHS: RangeInclusive<usize> = 8..=255;
const COMMUNITY_LENGTHS: RangeInclusive<usize> = 1..=127;
/// The size of a `DisplayString` (RFC 2579).
const TEXT_LENGTHS: RangeInclusive<usize> = 0..=255;
const MAX_USER_NAME_LENGTH: usize = 32;
const MAX_USERS: usize = 32;

fn snmp_block(router: &Block) -> Option<&Block> {
    router.block(&SYSTEM)?.block(&SNMP)
}

fn snmp_host_services(interface: &Block) -> impl Iterator<Item = &Block> {
    let entries = host_service_entries(interface).map(|(_, it)| it);
    entries.filter(|it| parse_keyword(it.key()) == Some(HostServiceType::Snmp))
}

pub(super) fn check_snmp(router: &Router<'_>, findings: &mut Findings) {
    let interfaces = router.nodes.iter().flat_map(super::view::Node::interfaces);
    let offered = interfaces
        .flat_map(|it| snmp_host_services(it.block))
        .find(|it| it.is_true(&HOST_SERVICE_ENABLED));
    let settings = snmp_block(router.block);
    match (
        offered,
        settings.filter(|it| it.has(&COMMUNITY) || it.block(&SNMP_USER).is_some()),
    ) {
        (Some(entry), None) => findings.error(entry.block_problem(
            "SNMP has neither a community nor a user",
            "add a user or a v2c-community below the router's 'system snmp'",
        )),
        (None, Some(block)) => findings.add_warning(block.block_problem(
            "no interface offers SNMP, so it is off",
            "add host-service snmp with an access-policy to a network-interface",
        )),
        (Some(_), Some(_)) | (None, None) => {}
    }
    if let Some(block) = settings {
        check_values(block, findings);
    }
}

fn check_values(snmp: &Block, findings: &mut Findings) {
    check_length(snmp, &COMMUNITY, COMMUNITY_LENGTHS, findings);
    check_length(snmp, &CONTACT, TEXT_LENGTHS, findings);
    check_length(snmp, &LOCATION, TEXT_LENGTHS, findings);
    if snmp.value_texts(&COMMUNITY).any(|it| it == "COMMUNITY") {
        findings.error(snmp.leaf_problem(
            &COMMUNITY,
            "snmpd refuses this placeholder",
            "choose another community",
        ));
    }
    check_users(snmp, &SNMP_USER, findings);
}

pub(super) fn check_users(snmp: &Block, users: &'static Branch, findings: &mut Findings) {
    for user in snmp.blocks(users) {
        check_length(user, &AUTHENTICATION_PASSWORD, PASSWORD_LENGTHS, findings);
        check_length(user, &PRIVACY_PASSWORD, PASSWORD_LENGTHS, findings);
        if user.key().len() > MAX_USER_NAME_LENGTH || user.key().starts_with('-') {
            let next_step =
                format!("use up to {MAX_USER_NAME_LENGTH} characters, with no '-' at the start");
            findings.error(user.block_problem("it cannot be the name of an SNMP user", next_step));
        }
    }
    if let Some(user) = snmp.blocks(users).nth(MAX_USERS) {
        findings.error(user.block_problem(
            format!("there are more than {MAX_USERS} users"),
            "remove some",
        ));
    }
}

fn check_length(
    block: &Block,
    leaf: &'static Leaf,
    allowed: RangeInclusive<usize>,
    findings: &mut Findings,
) {
    if block
        .value_texts(leaf)
        .any(|it| !allowed.contains(&it.len()))
    {
        let next_step = format!("type {} to {} bytes", allowed.start(), allowed.end());
        findings.error(block.leaf_problem(leaf, "SNMP does not allow this length", next_step));
    }
}

//! Validates route policies and the references to them.

use ipnet::IpNet;

use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::routing::{REDISTRIBUTE, REDISTRIBUTE_POLICY};
use crate::schema::{InvalidValue, Leaf, bgp, ospf, policy};

const WELL_KNOWN_COMMUNITIES: [&str; 5] = [
    "no-export",
    "no-advertise",
    "local-AS",
    "blackhole",
    "graceful-shutdown",
];
/// The syntax of AS path expressions that every FRR version accepts. An expression that FRR refuses would make its
/// statement match nothing, even a `deny`.
const VALID_AS_PATH_PATTERN_REGEX: &str =
    r"^(?:[$^|(]|(?:[0-9._)]|\[\^?(?:[0-9](?:-[0-9])?)+\])[*+?]?)+$";
/// The maximum number of communities that a policy statement adds, because FRR limits the tokens of a command.
const MAX_COMMUNITIES: usize = 32;

pub(super) fn check_route_policies(routing: &Block, findings: &mut Findings) {
    let policies = routing.blocks(&policy::POLICY);
    for statement in policies.flat_map(|it| it.blocks(&policy::STATEMENT)) {
        check_prefixes(statement, findings);
        let set = statement.child_or_self(&policy::SET_ATTRIBUTES);
        check_each_value_with(statement, &policy::MATCH_AS_PATH, as_path_error, findings);
        check_each_value_with(
            statement,
            &policy::MATCH_COMMUNITY,
            community_error,
            findings,
        );
        check_each_value_with(set, &policy::ADD_COMMUNITY, community_error, findings);
        if [&policy::ADD_COMMUNITY, &policy::REMOVED_AS]
            .iter()
            .any(|it| set.leaf_values(it).count() > MAX_COMMUNITIES)
        {
            let reason = format!(
                "it adds more than {MAX_COMMUNITIES} communities, or removes as many autonomous systems"
            );
            findings.error(set.block_problem(reason, "remove some"));
        }
    }
    let mut refer = |block: &Block, leaf: &'static Leaf, refused: &[&'static Leaf]| {
        check_policy_reference(routing, block, leaf, refused, findings);
    };
    let matches = [&policy::MATCH_COMMUNITY, &policy::MATCH_AS_PATH];
    for block in routing.blocks(&bgp::BGP) {
        for neighbor in block.blocks(&bgp::NEIGHBOR) {
            refer(neighbor, &bgp::INBOUND_POLICY, &[]);
            refer(neighbor, &bgp::OUTBOUND_POLICY, &[]);
        }
        for entry in block.blocks(&REDISTRIBUTE) {
            refer(entry, &REDISTRIBUTE_POLICY, &matches);
        }
    }
    for block in routing.blocks(&ospf::OSPF) {
        let mut refused = vec![
            &policy::LOCAL_PREFERENCE,
            &policy::AS_PATH_PREPEND_COUNT,
            &policy::ADD_COMMUNITY,
            &policy::ROUTE_WEIGHT,
            &policy::REMOVED_AS,
        ];
        refused.extend(matches);
        for entry in block.blocks(&REDISTRIBUTE) {
            refer(entry, &REDISTRIBUTE_POLICY, &refused);
        }
        refused.push(&policy::MED);
        refer(block, &ospf::INBOUND_POLICY, &refused);
    }
}

/// Checks that the route policy which `leaf` names exists, and uses none of the `refused` leaves.
fn check_policy_reference(
    routing: &Block,
    block: &Block,
    leaf: &'static Leaf,
    refused: &[&'static Leaf],
    findings: &mut Findings,
) {
    let Some(name) = block.first_value(leaf) else {
        return;
    };
    let policies = || routing.blocks(&policy::POLICY);
    let Some(named) = policies().find(|it| it.key() == name.text) else {
        return findings.add_error_with(|| {
            block.unknown_reference(leaf, "policy", policies().map(Block::key))
        });
    };
    for &setting in refused {
        let uses =
            |it: &Block| it.has(setting) || it.child_or_self(&policy::SET_ATTRIBUTES).has(setting);
        if named.blocks(&policy::STATEMENT).any(uses) {
            let reason = format!(
                "the policy uses {}, which does not apply here",
                setting.name
            );
            let next_step = "name a policy without it";
            findings.error(block.leaf_problem(leaf, reason, next_step));
        }
    }
}

fn check_prefixes(statement: &Block, findings: &mut Findings) {
    for matched in statement.blocks(&policy::MATCH) {
        let Some(prefix) = matched.get_if_valid::<IpNet>(&policy::PREFIX) else {
            continue;
        };
        let (mut least, most) = (prefix.prefix_len(), prefix.max_prefix_len());
        for leaf in [&policy::MIN_PREFIX_LENGTH, &policy::MAX_PREFIX_LENGTH] {
            let length = matched.get_if_valid(leaf).unwrap_or(least);
            if (least..=most).contains(&length) {
                least = length;
            } else {
                let reason = format!("no prefix within {prefix} has this length");
                findings.error(matched.leaf_problem(
                    leaf,
                    reason,
                    format!("type a number from {least} to {most}"),
                ));
            }
        }
    }
}

fn check_each_value_with(
    block: &Block,
    leaf: &'static Leaf,
    fault: fn(&str) -> Option<InvalidValue>,
    findings: &mut Findings,
) {
    let words = block.leaf_values(leaf);
    for word in words.filter(|it| leaf.kind.check(&it.text).is_ok()) {
        if let Some(fault) = fault(&word.text) {
            findings.error(block.invalid_value_problem(leaf, word, fault));
        }
    }
}

fn community_error(text: &str) -> Option<InvalidValue> {
    let is_half = |half: &str| half.parse::<u16>().is_ok_and(|it| it.to_string() == half);
    // FRR 8 takes 0:0 for a wildcard.
    let halves = text.split_once(':');
    let is_numeric =
        text != "0:0" && halves.is_some_and(|(high, low)| is_half(high) && is_half(low));
    (!is_numeric && !WELL_KNOWN_COMMUNITIES.contains(&text)).then(|| {
        let names = WELL_KNOWN_COMMUNITIES.join(", ");
        let next_step = format!("type two numbers up to 65535, as in 64500:10, or one of {names}");
        InvalidValue::new("it is not a community", next_step)
    })
}

fn as_path_error(text: &str) -> Option<InvalidValue> {
    // Nested repetition takes exponential memory in the C library.
    let is_valid = text.len() <= 255
        && text.matches('(').count() <= 8
        && regex_lite::Regex::new(VALID_AS_PATH_PATTERN_REGEX).is_ok_and(|it| it.is_match(text));
    (!is_valid).then(|| InvalidValue::new("it is not an AS path expression", "type one such as _64511$: up to 255 characters and 8 groups, of digits and _^$.*+?|()[-]"))
}

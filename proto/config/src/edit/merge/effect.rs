//! What a change can do to the admitted flows, and which changes of two sides are independent.
//!
//! Changes are independent if each flow that the merge admits is decided there as in one of the sides. A setting that is
//! not listed here counts as policy that depends on all other policy.

use std::net::IpAddr;

use ipnet::IpNet;

use super::MergeSide;
use crate::candidate::Block;
use crate::edit::Path;
use crate::schema::{
    Branch, Leaf, access, alarm, api, authority, dns, firewall, metrics, nat, router,
    service_route, session_records, shaping, telemetry,
};

/// The branches that decide about no flow.
static NOT_POLICY: [&Branch; 15] = [
    &authority::SESSION_TYPE,
    &firewall::REACHABILITY_ASSERTION,
    &metrics::METRICS_PROFILE,
    &metrics::METRICS,
    &api::METRICS_REPORT,
    &session_records::SESSION_RECORDS,
    &session_records::IPFIX_COLLECTOR,
    &session_records::SYSLOG_COLLECTOR,
    &telemetry::OPENTELEMETRY,
    &alarm::ALARM_SUPPRESSION,
    &alarm::OVERLOAD_ALARM_THRESHOLDS,
    &access::ACCESS,
    &access::PASSWORD_POLICY,
    &dns::DNS,
    &shaping::SHAPING,
];
/// The lists whose entries act only through a reference to their name.
static DEFINITIONS: [&Branch; 4] = [
    &crate::schema::host::HOST,
    &firewall::ADDRESS_SET,
    &firewall::PORT_SET,
    &authority::SERVICE_POLICY,
];
/// The containers whose presence means nothing.
static GROUPS: [&Branch; 3] = [&authority::AUTHORITY, &firewall::FIREWALL, &router::SYSTEM];

/// More pairs of changed rules, or of their values, are taken to overlap without a comparison.
const MAX_COMPARED_PAIRS: usize = 1_000;

/// What one change can do to the admitted flows.
#[derive(Clone, Copy)]
pub(super) enum Effect<'a> {
    /// It admits nothing, whatever else changes: a new `drop` or `reject` rule, or a setting that is no policy.
    AdmitsNothing,
    /// A new `allow` rule. The first match decides, so it acts as on its own side if no earlier rule has changed.
    NewAllowRule(&'a Block),
    /// A firewall rule was moved, changed or deleted. That affects only the flows that match its old or new version.
    ChangedRule([Option<&'a Block>; 2]),
    /// A new service or its route. A flow selects one service, which then decides as on its own side.
    NewService,
    /// A new NAT rule. The first match decides.
    NewNatRule,
    Unknown,
}

pub(super) fn only_groups(branch: &Branch) -> bool {
    branch.is_one_of(&GROUPS)
}

fn is_policy(path: &Path) -> bool {
    let mut steps = path.steps().iter();
    !steps.any(|it| it.branch.is_one_of(&NOT_POLICY))
}

impl<'a> Effect<'a> {
    pub(super) const fn may_admit(self) -> bool {
        !matches!(self, Self::AdmitsNothing)
    }

    const fn unknown_if(is_policy: bool) -> Self {
        if is_policy {
            Self::Unknown
        } else {
            Self::AdmitsNothing
        }
    }

    pub(super) fn of_leaf(leaf: &Leaf, path: &Path) -> Self {
        let is_label = leaf.name == "description"
            || core::ptr::eq(leaf, &raw const authority::AUTHORITY_NAME)
            || core::ptr::eq(
                leaf,
                &raw const crate::schema::peer_keys::INVITATION_EXPIRES,
            );
        Self::unknown_if(is_policy(path) && !is_label)
    }

    pub(super) fn of_order(list: &Branch, parent: &Path) -> Self {
        let is_unordered = list.is_one_of(&NOT_POLICY)
            || list.is_one_of(&DEFINITIONS)
            || list.is_one_of(&[&authority::TENANT]);
        Self::unknown_if(is_policy(parent) && !is_unordered)
    }

    /// The effect of creating, deleting or replacing the whole `block`. `is_new` if one side alone creates it.
    pub(super) fn of_block(
        block: &Block,
        path: &Path,
        is_new: bool,
        base_authority: Option<&Block>,
    ) -> Self {
        if !is_new {
            return Self::unknown_if(is_policy(path));
        }
        let is_new_service = |name| {
            let name = core::slice::from_ref(name);
            base_authority.is_none_or(|it| it.entry(&authority::SERVICE, name).is_none())
        };
        let branch = block.branch;
        if branch.is_one_of(&[
            &authority::SERVICE,
            &crate::schema::port_forward::PORT_FORWARD,
        ]) || branch.is_one_of(&[&service_route::SERVICE_ROUTE])
            && block
                .first_value(&service_route::SERVICE_NAME)
                .is_some_and(is_new_service)
        {
            return Self::NewService;
        }
        let is_definition = branch.is_one_of(&DEFINITIONS)
            || branch.is_one_of(&[&authority::TENANT]) && block.children().next().is_none();
        Self::unknown_if(is_policy(path) && !is_definition)
    }

    pub(super) fn of_new_rule(rule: &'a Block) -> Self {
        if rule.branch.is_one_of(&[&nat::NAT_RULE]) {
            Self::NewNatRule
        } else if !rule.branch.is_one_of(&[&firewall::RULE]) {
            Self::Unknown
        } else if rule
            .value_texts(&firewall::RULE_ACTION)
            .any(|it| matches!(it, "drop" | "reject"))
        {
            Self::AdmitsNothing
        } else {
            Self::NewAllowRule(rule)
        }
    }

    pub(super) fn of_changed_rule(old: Option<&'a Block>, new: Option<&'a Block>) -> Self {
        match old.or(new) {
            Some(rule) if rule.branch.is_one_of(&[&firewall::RULE]) => {
                Self::ChangedRule([old, new])
            }
            Some(_) | None => Self::Unknown,
        }
    }

    /// The firewall rules outside of which the change affects no flow, if there are such.
    const fn rules(self) -> Option<[Option<&'a Block>; 2]> {
        match self {
            Self::NewAllowRule(rule) => Some([None, Some(rule)]),
            Self::ChangedRule(versions) => Some(versions),
            Self::AdmitsNothing | Self::NewService | Self::NewNatRule | Self::Unknown => None,
        }
    }

    fn is_independent_of(self, other: Self) -> bool {
        let Some((own, others)) = self.rules().zip(other.rules()) else {
            return false;
        };
        let is_apart = |rule: &Block| {
            others
                .into_iter()
                .flatten()
                .all(|it| are_disjoint(rule, it))
        };
        matches!(
            (self, other),
            (Self::NewAllowRule(_), Self::NewAllowRule(_))
        ) || own.into_iter().flatten().all(is_apart)
    }
}

/// Whether the changes of the two sides, applied together, admit only flows that one of the sides admits.
pub(super) fn are_independent(effects: &[(MergeSide, Effect<'_>)]) -> bool {
    let all = |is_kind: fn(&Effect<'_>) -> bool| effects.iter().all(|(_, it)| is_kind(it));
    let (ours, theirs): (Vec<_>, Vec<_>) = effects
        .iter()
        .copied()
        .partition(|it| it.0 == MergeSide::Ours);
    let is_apart = |own: Effect<'_>| theirs.iter().all(|it| own.is_independent_of(it.1));
    all(|it| matches!(it, Effect::NewAllowRule(_)))
        || all(|it| matches!(it, Effect::NewService))
        || all(|it| matches!(it, Effect::NewNatRule))
        || ours.len().saturating_mul(theirs.len()) <= MAX_COMPARED_PAIRS
            && ours.iter().all(|it| is_apart(it.1))
}

/// Whether the literal conditions of two firewall rules show that no flow matches both. Destinations show nothing,
/// because a translated flow has two.
fn are_disjoint(one: &Block, other: &Block) -> bool {
    let differ_in = |leaf: &'static Leaf, are_apart: fn(&str, &str) -> bool| {
        // A negated value only narrows a condition.
        let [own, others] = [one, other].map(|rule| {
            let values = rule.value_texts(leaf).filter(|it| !it.starts_with('!'));
            values.collect::<Vec<_>>()
        });
        (1..=MAX_COMPARED_PAIRS).contains(&own.len().saturating_mul(others.len()))
            && own
                .iter()
                .all(|own| others.iter().all(|it| are_apart(own, it)))
    };
    differ_in(&firewall::INGRESS_INTERFACE, |one, other| one != other)
        || differ_in(&firewall::SOURCE, are_disjoint_prefixes)
        || differ_in(&firewall::PROTOCOL, |one, other| {
            one != other
                && [one, other]
                    .iter()
                    .all(|it| matches!(*it, "tcp" | "udp" | "icmp"))
        })
}

fn are_disjoint_prefixes(one: &str, other: &str) -> bool {
    let parse = |text: &str| {
        let host = || text.parse::<IpAddr>().ok().map(IpNet::from);
        text.parse::<IpNet>().ok().or_else(host)
    };
    let prefixes = parse(one).zip(parse(other));
    prefixes.is_some_and(|(one, other)| !one.contains(&other) && !other.contains(&one))
}

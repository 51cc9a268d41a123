//! Schema of `firewall`, `address-set` and `port-set`.

use super::authority::NAME;
use super::{Branch, ConditionValueKind, DESCRIPTION, Item, Kind, Leaf};
use crate::keyword::{Keyword, keywords};
use crate::valid::{AssertionExpectation, RateLimitScope, RuleAction};

/// The maximum number of enabled firewall rules.
pub const MAX_RULES: usize = 20_000;
/// The maximum number of address-sets that have a host name or a URL.
pub const MAX_FETCHED_ADDRESS_SETS: usize = 64;
/// The maximum number of host names in all address-sets together.
pub const MAX_ADDRESS_SET_HOST_NAMES: usize = 1_000;
/// The maximum nesting depth of address-sets and port-sets.
pub const MAX_SET_NESTING_DEPTH: usize = 8;

impl Keyword for RuleAction {
    const WORDS: &[(&str, Self)] = &[
        ("allow", Self::Allow),
        ("drop", Self::Drop),
        ("reject", Self::Reject),
    ];
}

impl Keyword for RateLimitScope {
    const WORDS: &[(&str, Self)] = &[("rule", Self::Rule), ("source", Self::Source)];
}

impl Keyword for AssertionExpectation {
    const WORDS: &[(&str, Self)] = &[("never", Self::Never), ("always", Self::Always)];
}

const fn condition_leaf(name: &'static str, kind: ConditionValueKind, help: &'static str) -> Leaf {
    Leaf::new_affecting_sessions(name, Kind::Condition(kind), help).with_multiple_values()
}

/// A configured member of an address-set.
pub static ADDRESS_SET_MEMBER: Leaf = Leaf::new_affecting_sessions(
    "address",
    Kind::Member(ConditionValueKind::Addresses),
    "Members of the set; repeat the line for several.",
)
.with_multiple_values();

/// A DNS name in an address-set.
pub static ADDRESS_SET_HOST_NAME: Leaf = Leaf::new_affecting_sessions(
    "host-name",
    Kind::HostName,
    "A DNS name whose IPv4 and IPv6 addresses are members; repeat the line for several.",
)
.with_multiple_values();

/// The URL from which an address-set downloads further members.
pub static ADDRESS_SET_URL: Leaf = Leaf::new_affecting_sessions(
    "url",
    Kind::UrlWithQuery,
    "A list of further members to download, with one address, prefix or range on each line.",
);

/// The interval between two downloads of an address-set's URL.
pub static ADDRESS_SET_REFRESH_INTERVAL: Leaf = Leaf::new(
    "refresh-interval",
    Kind::number(5, 604_800),
    "The time between two downloads of the url.",
)
.default_with_unit("3600", "s");

/// A named set of addresses.
pub static ADDRESS_SET: Branch = Branch::list(
    "address-set",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&ADDRESS_SET_MEMBER),
        Item::Leaf(&ADDRESS_SET_HOST_NAME),
        Item::Leaf(&ADDRESS_SET_URL),
        Item::Leaf(&ADDRESS_SET_REFRESH_INTERVAL),
    ],
    "Addresses that firewall rules, assertions and other sets refer to by name.",
);

/// A member of a port-set.
pub static PORT_SET_MEMBER: Leaf = Leaf::new_affecting_sessions(
    "port",
    Kind::Member(ConditionValueKind::Ports),
    "Members of the set; repeat the line for several.",
)
.with_at_least_one_value();

/// A named set of ports.
pub static PORT_SET: Branch = Branch::list(
    "port-set",
    &[&NAME],
    &[Item::Leaf(&DESCRIPTION), Item::Leaf(&PORT_SET_MEMBER)],
    "TCP or UDP ports that firewall rules, assertions and other sets refer to by name.",
);

/// A firewall condition that matches the sender's tenant.
pub static TENANT: Leaf = condition_leaf(
    "tenant",
    ConditionValueKind::Tenant,
    "The sender's tenant, or a parent of it.",
);

/// A firewall condition that matches the network-interface on which a flow arrives.
pub static INGRESS_INTERFACE: Leaf = condition_leaf(
    "ingress-interface",
    ConditionValueKind::Interface,
    "The network-interface on which the flow arrives.",
);

/// A firewall condition that matches the network-interface by which a flow leaves.
pub static EGRESS_INTERFACE: Leaf = condition_leaf(
    "egress-interface",
    ConditionValueKind::Interface,
    "The network-interface by which the flow leaves. Flows to the router or to a peer have none.",
);

/// A firewall condition that matches the source address, before source NAT.
pub static SOURCE: Leaf = condition_leaf(
    "source",
    ConditionValueKind::Addresses,
    "The source address, before source NAT.",
);

/// A firewall condition that matches the destination address.
pub static DESTINATION: Leaf = condition_leaf(
    "destination",
    ConditionValueKind::Addresses,
    "The destination address after destination NAT. A drop or reject rule also matches the public one.",
);

/// A firewall condition that matches the IP protocol.
pub static PROTOCOL: Leaf = condition_leaf(
    "protocol",
    ConditionValueKind::Protocol,
    "The IP protocol; icmp includes ICMPv6.",
);

/// A firewall condition that matches the TCP or UDP source port.
pub static SOURCE_PORT: Leaf = condition_leaf(
    "source-port",
    ConditionValueKind::Ports,
    "The TCP or UDP source port.",
);

/// A firewall condition that matches the TCP or UDP destination port.
pub static DESTINATION_PORT: Leaf = condition_leaf(
    "destination-port",
    ConditionValueKind::Ports,
    "The TCP or UDP destination port; rules see it after destination NAT.",
);

/// A firewall condition that matches the ICMP or `ICMPv6` type.
pub static ICMP_TYPE: Leaf = condition_leaf(
    "icmp-type",
    ConditionValueKind::IcmpType,
    "The ICMP or ICMPv6 type. Only echo requests open sessions; replies and errors follow their session.",
);

/// Key of a firewall `rule` entry: its number, which sets the order of evaluation.
pub static RULE_NUMBER: Leaf = Leaf::new(
    "number",
    Kind::number(1, 999_999),
    "The rule's position; lower numbers are evaluated first.",
);

/// Whether a firewall rule is evaluated.
pub static RULE_ENABLED: Leaf =
    Leaf::new_affecting_sessions("enabled", Kind::Flag, "Whether the rule is evaluated.")
        .default("true");

/// The action of a firewall rule: allow, drop or reject.
pub static RULE_ACTION: Leaf = Leaf::new_affecting_sessions(
    "action",
    Kind::Choice(keywords::<RuleAction>),
    "What happens to a matching flow. reject also sends a TCP reset or an ICMP error.",
)
.required();

/// Whether a firewall rule logs each flow that it matches.
pub static RULE_LOG: Leaf = Leaf::new(
    "log",
    Kind::Flag,
    "Whether the node logs each flow that the rule decides.",
)
.default("false");

/// The maximum number of new sessions per second that a firewall rule admits.
pub static RATE_LIMIT: Leaf = Leaf::new(
    "rate-limit",
    Kind::number(1, 10_000_000),
    "New sessions per second among the matching flows. Such a rule admits nothing itself; later rules or the service decide.",
);

/// Whether a firewall rule's rate limit applies to the whole rule or to each source.
pub static RATE_LIMIT_SCOPE: Leaf = Leaf::new(
    "rate-limit-per",
    Kind::Choice(keywords::<RateLimitScope>),
    "Whether rate-limit applies to the whole rule, or to each IPv4 source address and IPv6 /64.",
)
.default("rule");

/// A numbered firewall rule, with its conditions and action.
pub static RULE: Branch = Branch::list(
    "rule",
    &[&RULE_NUMBER],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&RULE_ENABLED),
        Item::Leaf(&TENANT),
        Item::Leaf(&INGRESS_INTERFACE),
        Item::Leaf(&EGRESS_INTERFACE),
        Item::Leaf(&SOURCE),
        Item::Leaf(&DESTINATION),
        Item::Leaf(&PROTOCOL),
        Item::Leaf(&SOURCE_PORT),
        Item::Leaf(&DESTINATION_PORT),
        Item::Leaf(&ICMP_TYPE),
        Item::Leaf(&RULE_ACTION),
        Item::Leaf(&RULE_LOG),
        Item::Leaf(&RATE_LIMIT),
        Item::Leaf(&RATE_LIMIT_SCOPE),
        Item::Leaf(&super::shaping::RULE_PRIORITY),
        Item::Leaf(&super::shaping::RULE_DSCP),
    ],
    "A rule for transit traffic, peer sessions and traffic to the router. A flow must meet all its conditions; an omitted one matches everything.",
);

/// Whether a firewall assertion requires that none or all of its matching flows are allowed.
pub static ASSERTION_EXPECTATION: Leaf = Leaf::new(
    "reaches",
    Kind::Choice(keywords::<AssertionExpectation>),
    "Whether the policy must allow none (never) or all (always) of the matching flows.",
)
.required();

/// A firewall assertion: a requirement on which flows are allowed, which every commit must meet.
pub static REACHABILITY_ASSERTION: Branch = Branch::list(
    "assertion",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&TENANT),
        Item::Leaf(&INGRESS_INTERFACE),
        Item::Leaf(&EGRESS_INTERFACE),
        Item::Leaf(&SOURCE),
        Item::Leaf(&DESTINATION),
        Item::Leaf(&PROTOCOL),
        Item::Leaf(&SOURCE_PORT),
        Item::Leaf(&DESTINATION_PORT),
        Item::Leaf(&ICMP_TYPE),
        Item::Leaf(&ASSERTION_EXPECTATION),
    ],
    "A statement about who reaches what. A commit that breaks it is refused.",
);

/// The `firewall` container, which holds the ordered rules and the assertions.
pub static FIREWALL: Branch = Branch::container(
    "firewall",
    &[Item::Branch(&RULE), Item::Branch(&REACHABILITY_ASSERTION)],
    "Ordered rules. The first match decides; without one, the access policy of the service does.",
);

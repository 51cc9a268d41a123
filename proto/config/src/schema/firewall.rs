//! Schema of `firewall`, `address-set` and `port-set`.

use types::ClusterVersion;

use super::authority::NAME;
use super::{Branch, DESCRIPTION, Item, Kind, Leaf, TermKind};
use crate::keyword::{Keyword, words};
use crate::valid::{RateScope, Reaches, RuleAction};

/// The limit for enabled rules.
pub const MAX_RULES: usize = 20_000;
/// The limit for address-sets that have a host name or a URL.
pub const MAX_FETCHED_SETS: usize = 64;
/// The limit for the host names of all sets together.
pub const MAX_HOST_NAMES: usize = 1_000;
/// The limit for the nesting of sets.
pub const MAX_SET_DEPTH: usize = 8;

impl Keyword for RuleAction {
    const WORDS: &'static [(&'static str, Self)] = &[
        ("allow", Self::Allow),
        ("drop", Self::Drop),
        ("reject", Self::Reject),
    ];
}

impl Keyword for RateScope {
    const WORDS: &'static [(&'static str, Self)] =
        &[("rule", Self::Rule), ("source", Self::Source)];
}

impl Keyword for Reaches {
    const WORDS: &'static [(&'static str, Self)] =
        &[("never", Self::Never), ("always", Self::Always)];
}

const fn setting(name: &'static str, kind: Kind, help: &'static str) -> Leaf {
    Leaf::flow(name, kind, help).since(ClusterVersion::V17)
}

const fn condition(name: &'static str, kind: TermKind, help: &'static str) -> Leaf {
    setting(name, Kind::Condition(kind), help).list()
}

/// A configured member of an address-set.
pub static SET_ADDRESS: Leaf = setting(
    "address",
    Kind::Member(TermKind::Addresses),
    "Members of the set; repeat the line for several.",
)
.list();

/// A DNS name in an address-set.
pub static HOST_NAME: Leaf = setting(
    "host-name",
    Kind::HostName,
    "A DNS name whose IPv4 and IPv6 addresses are members; repeat the line for several.",
)
.list();

/// The source of a downloaded list.
pub static SET_URL: Leaf = setting(
    "url",
    Kind::UrlWithQuery,
    "A list of further members to download, with one address, prefix or range on each line.",
);

/// The time between downloads.
pub static REFRESH_INTERVAL: Leaf = Leaf::new(
    "refresh-interval",
    Kind::number(5, 604_800),
    "The time between two downloads of the url.",
)
.default("3600")
.unit("s")
.since(ClusterVersion::V17);

/// A named set of addresses.
pub static ADDRESS_SET: Branch = Branch::list(
    "address-set",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&SET_ADDRESS),
        Item::Leaf(&HOST_NAME),
        Item::Leaf(&SET_URL),
        Item::Leaf(&REFRESH_INTERVAL),
    ],
    "Addresses that firewall rules, assertions and other sets refer to by name.",
)
.since(ClusterVersion::V17);

/// A member of a port-set.
pub static SET_PORT: Leaf = setting(
    "port",
    Kind::Member(TermKind::Ports),
    "Members of the set; repeat the line for several.",
)
.at_least_one();

/// A named set of ports.
pub static PORT_SET: Branch = Branch::list(
    "port-set",
    &[&NAME],
    &[Item::Leaf(&DESCRIPTION), Item::Leaf(&SET_PORT)],
    "TCP or UDP ports that firewall rules, assertions and other sets refer to by name.",
)
.since(ClusterVersion::V17);

/// The tenant condition.
pub static TENANT: Leaf = condition(
    "tenant",
    TermKind::Tenant,
    "The sender's tenant, or a parent of it.",
);

/// The ingress condition.
pub static INGRESS_INTERFACE: Leaf = condition(
    "ingress-interface",
    TermKind::Interface,
    "The network-interface on which the flow arrives.",
);

/// The egress condition.
pub static EGRESS_INTERFACE: Leaf = condition(
    "egress-interface",
    TermKind::Interface,
    "The network-interface by which the flow leaves. Flows to the router or to a peer have none.",
);

/// The source address condition.
pub static SOURCE: Leaf = condition(
    "source",
    TermKind::Addresses,
    "The source address, before source NAT.",
);

/// The destination address condition.
pub static DESTINATION: Leaf = condition(
    "destination",
    TermKind::Addresses,
    "The destination address; rules see it after destination NAT.",
);

/// The protocol condition.
pub static PROTOCOL: Leaf = condition(
    "protocol",
    TermKind::Protocol,
    "The IP protocol; icmp includes ICMPv6.",
);

/// The source port condition.
pub static SOURCE_PORT: Leaf = condition(
    "source-port",
    TermKind::Ports,
    "The TCP or UDP source port.",
);

/// The destination port condition.
pub static DESTINATION_PORT: Leaf = condition(
    "destination-port",
    TermKind::Ports,
    "The TCP or UDP destination port; rules see it after destination NAT.",
);

/// The ICMP type condition.
pub static ICMP_TYPE: Leaf = condition(
    "icmp-type",
    TermKind::IcmpType,
    "The ICMP or ICMPv6 type. Only echo requests open sessions; replies and errors follow their session.",
);

/// Key of a rule.
pub static RULE_NUMBER: Leaf = Leaf::new(
    "number",
    Kind::number(1, 999_999),
    "The rule's position; lower numbers are evaluated first.",
)
.since(ClusterVersion::V17);

/// Whether a rule is evaluated.
pub static RULE_ENABLED: Leaf =
    setting("enabled", Kind::Flag, "Whether the rule is evaluated.").default("true");

/// What a rule does.
pub static ACTION: Leaf = setting(
    "action",
    Kind::Choice(words::<RuleAction>),
    "What happens to a matching flow. reject also sends a TCP reset or an ICMP error.",
)
.required();

/// Whether a rule logs.
pub static LOG: Leaf = Leaf::new(
    "log",
    Kind::Flag,
    "Whether the node logs each flow that the rule decides.",
)
.default("false")
.since(ClusterVersion::V17);

/// A rule's limit on new sessions.
pub static RATE_LIMIT: Leaf = Leaf::new(
    "rate-limit",
    Kind::number(1, 10_000_000),
    "New sessions per second that an allow rule admits; it drops the others.",
)
.since(ClusterVersion::V17);

/// What shares that limit.
pub static RATE_LIMIT_PER: Leaf = Leaf::new(
    "rate-limit-per",
    Kind::Choice(words::<RateScope>),
    "Whether rate-limit applies to the whole rule, or to each IPv4 source address and IPv6 /64.",
)
.default("rule")
.since(ClusterVersion::V17);

/// An ordered rule.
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
        Item::Leaf(&ACTION),
        Item::Leaf(&LOG),
        Item::Leaf(&RATE_LIMIT),
        Item::Leaf(&RATE_LIMIT_PER),
    ],
    "A rule for transit traffic, peer sessions and traffic to the router. A flow must meet all its conditions; an omitted one matches everything.",
)
.since(ClusterVersion::V17);

/// What an assertion requires.
pub static REACHES: Leaf = Leaf::new(
    "reaches",
    Kind::Choice(words::<Reaches>),
    "Whether the policy must allow none (never) or all (always) of the matching flows.",
)
.required()
.since(ClusterVersion::V17);

/// A statement about the policy.
pub static ASSERTION: Branch = Branch::list(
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
        Item::Leaf(&REACHES),
    ],
    "A statement about who reaches what. A commit that breaks it is refused.",
)
.since(ClusterVersion::V17);

/// The ordered rules and the assertions.
pub static FIREWALL: Branch = Branch::container(
    "firewall",
    &[Item::Branch(&RULE), Item::Branch(&ASSERTION)],
    "Ordered rules. The first match decides; without one, the access policy of the service does.",
)
.since(ClusterVersion::V17);

//! `firewall`, `address-set` and `port-set`.

use core::time::Duration;

use types::Name;
use types::shaping::{Marking, Priority};

use super::ChangeImpact::Flow;
use super::authority::NAME;
use super::declare::{choice, flag, leaf, number};
use super::dns::canonical_name;
use super::host::HOST;
use super::schedule::SCHEDULE;
use super::{Branch, ConditionValueKind, DESCRIPTION, Kind, Leaf};
use crate::candidate::Block;
use crate::problem::Problem;
use crate::valid::{AddressMatch, Host, IcmpType, IpProtocol, Negatable, PortMatch, Schedule};
use crate::value::Section;

/// The maximum number of enabled firewall rules.
pub const MAX_RULES: usize = 20_000;
/// The maximum number of address-sets that have a host name or a URL.
pub const MAX_FETCHED_ADDRESS_SETS: usize = 64;
/// The maximum number of host names in all address-sets together.
pub const MAX_ADDRESS_SET_HOST_NAMES: usize = 1_000;
/// The maximum nesting depth of address-sets and port-sets.
pub const MAX_SET_NESTING_DEPTH: usize = 8;

section! {
    /// The firewall's ordered rules and assertions, with the address-sets and port-sets that they refer to.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct Firewall(block);

    /// The firewall, and the hosts and sets that it names.
    FIREWALL_SETTINGS = group() {
        HOST => hosts: Vec<Host>;
        ADDRESS_SET => address_sets: Vec<AddressSet>;
        PORT_SET => port_sets: Vec<PortSet>;
        SCHEDULE => schedules: Vec<Schedule>;
        FIREWALL;
    }

    /// Ordered rules. The first match decides; without one, the access policy of the service does.
    FIREWALL = container("firewall") {
        RULE;
        REACHABILITY_ASSERTION => assertions: Vec<ReachabilityAssertion>;
    }

    derived {
        /// The enabled rules, in ascending order of their numbers.
        rules: Vec<FirewallRule> = enabled_rules(block.child_or_self(&FIREWALL), &RULE, |it: &FirewallRule| it.number)?;
    }
}

/// The enabled entries of a list of firewall or NAT rules, in ascending order.
pub(super) fn enabled_rules<T: Section>(
    parent: &Block,
    list: &'static Branch,
    number: fn(&T) -> u32,
) -> Result<Vec<T>, Problem> {
    let mut rules = parent.map_blocks_where(list, &RULE_ENABLED, true, T::read_section)?;
    rules.sort_by_key(number);
    Ok(rules)
}

section! {
    /// A numbered firewall rule, with its conditions and action.
    #[non_exhaustive]
    pub struct FirewallRule(block);

    /// A rule for transit traffic, peer sessions, traffic to the router and that of the nodes' Linux. A flow must meet
    /// all its conditions; an omitted one matches everything.
    RULE = list("rule") {
        /// The rule's position; lower numbers are evaluated first.
        RULE_NUMBER = number("number", 1, 999_999) => number: u32;
        DESCRIPTION => description: Option<String>;
        /// Whether the rule is evaluated.
        RULE_ENABLED = flag("enabled").default("true").disturbs(Flow);
        FLOW_CONDITIONS => conditions: FlowConditions;
        /// The service or port-forward that delivers the flow.
        RULE_SERVICE = leaf("service", Kind::Reference("service")).disturbs(Flow).since(types::ClusterVersion::V18)
            => service: Option<Name>;
        /// The times at which the rule is evaluated. Open sessions are decided again when they start and end.
        RULE_SCHEDULE = leaf("schedule", Kind::Reference("schedule")).disturbs(Flow).since(types::ClusterVersion::V18)
            => schedule: Option<Name>;
        /// What happens to a matching flow. reject also sends a TCP reset or an ICMP error.
        RULE_ACTION = choice::<RuleAction>("action").required().disturbs(Flow) => action: RuleAction;
        /// Whether the node logs each flow that the rule decides.
        RULE_LOG = flag("log").default("false") => log: bool;
        /// New sessions per second among the matching flows. Such a rule admits nothing itself; later rules or the
        /// service decide.
        RATE_LIMIT = number("rate-limit", 1, 10_000_000) => max_new_sessions_per_second: Option<u32>;
        /// Whether rate-limit applies to the whole rule, or to each IPv4 source address and IPv6 /64.
        RATE_LIMIT_SCOPE = choice::<RateLimitScope>("rate-limit-per").default("rule")
            => rate_limit_scope: RateLimitScope;
        /// The priority of an allow rule's sessions on a shaped uplink.
        RULE_PRIORITY = choice::<Priority>("priority").default("normal");
        /// The DSCP that an allow rule writes into both directions of its sessions; by default packets keep theirs.
        RULE_DSCP = leaf("dscp", Kind::NumberOr { min: 0, max: 63, words: &["ef", "le", "cs0",
            "cs1", "cs2", "cs3", "cs4", "cs5", "cs6", "cs7", "af11", "af12", "af13", "af21", "af22",
            "af23", "af31", "af32", "af33", "af41", "af42", "af43"] });
    }

    derived {
        /// The priority and DSCP of the sessions that the rule allows.
        marking: Marking = Marking::new(
            block.get(&RULE_PRIORITY)?,
            block.find::<String>(&RULE_DSCP)?.as_deref().and_then(parse_dscp),
        );
    }
}

keywords! {
    /// The action that a firewall rule takes on a matching flow.
    pub enum RuleAction {
        /// Allows the flow, unless a denial holds that the rule does not name.
        Allow = "allow",
        /// Drops the flow's packets silently.
        Drop = "drop",
        /// Drops the flow's packets, and sends a TCP reset or an ICMP error.
        Reject = "reject",
    }
}

keywords! {
    /// Whether a firewall rule's rate limit applies to the whole rule or to each source.
    pub enum RateLimitScope {
        /// One rate limit applies to all sources together.
        Rule = "rule",
        /// The rate limit applies separately to each IPv4 source address or IPv6 /64.
        Source = "source",
    }
}

section! {
    /// A firewall assertion: a requirement on which flows are allowed, which every commit must meet.
    #[non_exhaustive]
    pub struct ReachabilityAssertion(block);

    /// A statement about who reaches what. A commit that breaks it is refused.
    REACHABILITY_ASSERTION = list("assertion") {
        NAME => name: Name;
        DESCRIPTION => description: Option<String>;
        FLOW_CONDITIONS => conditions: FlowConditions;
        /// Whether the policy must allow none (never) or all (always) of the matching flows.
        ASSERTION_EXPECTATION = choice::<AssertionExpectation>("reaches").required()
            => expectation: AssertionExpectation;
    }
}

keywords! {
    /// Whether a firewall assertion requires that none or all of its flows are allowed.
    pub enum AssertionExpectation {
        /// None of the assertion's flows may be allowed.
        Never = "never",
        /// All of the assertion's flows must be allowed.
        Always = "always",
    }
}

section! {
    /// The conditions of a firewall rule or assertion. A flow matches a list if it matches none of the negated terms, and
    /// one of the plain terms if there are any. It must match every list.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct FlowConditions(block);

    /// The conditions of firewall rules, assertions and NAT rules.
    FLOW_CONDITIONS = group() {
        /// The sender's tenant, or a parent of it.
        TENANT = condition("tenant", ConditionValueKind::Tenant) => tenants: Vec<Negatable<Name>>;
        /// The network-interface on which the flow arrives.
        INGRESS_INTERFACE = condition("ingress-interface", ConditionValueKind::Interface)
            => ingress_interfaces: Vec<Negatable<Name>>;
        /// The network-interface by which the flow leaves. Flows to the router or to a peer have none.
        EGRESS_INTERFACE = condition("egress-interface", ConditionValueKind::Interface)
            => egress_interfaces: Vec<Negatable<Name>>;
        /// The source address, before source NAT.
        SOURCE = condition("source", ConditionValueKind::Addresses) => sources: Vec<Negatable<AddressMatch>>;
        /// The destination address after destination NAT. A drop or reject rule also matches the public one.
        DESTINATION = condition("destination", ConditionValueKind::Addresses)
            => destinations: Vec<Negatable<AddressMatch>>;
        /// The IP protocol; icmp includes ICMPv6.
        PROTOCOL = condition("protocol", ConditionValueKind::Protocol) => protocols: Vec<Negatable<IpProtocol>>;
        /// The TCP or UDP source port.
        SOURCE_PORT = condition("source-port", ConditionValueKind::Ports) => source_ports: Vec<Negatable<PortMatch>>;
        /// The TCP or UDP destination port; rules see it after destination NAT.
        DESTINATION_PORT = condition("destination-port", ConditionValueKind::Ports)
            => destination_ports: Vec<Negatable<PortMatch>>;
        /// The ICMP or ICMPv6 type. Only echo requests open sessions; replies and errors follow their session.
        ICMP_TYPE = condition("icmp-type", ConditionValueKind::IcmpType) => icmp_types: Vec<Negatable<IcmpType>>;
    }
}

const fn condition(name: &'static str, kind: ConditionValueKind) -> Leaf {
    leaf(name, Kind::Condition(kind))
        .repeatable()
        .disturbs(Flow)
}

section! {
    /// A named set of addresses.
    #[non_exhaustive]
    pub struct AddressSet(block);

    /// Addresses that firewall rules, assertions and other sets refer to by name.
    ADDRESS_SET = list("address-set") {
        NAME => name: Name;
        DESCRIPTION;
        /// Members of the set; repeat the line for several.
        ADDRESS_SET_MEMBER = leaf("address", Kind::Member(ConditionValueKind::Addresses)).repeatable().disturbs(Flow);
        /// Further members: the blocks that are never routed on the Internet, other than the private ones (bogons), or
        /// those of RFC 1918, RFC 6598 and fc00::/7 (private).
        ADDRESS_SET_BUILT_IN = choice::<BuiltInAddresses>("built-in").repeatable().disturbs(Flow)
            .since(types::ClusterVersion::V18);
        /// A DNS name whose IPv4 and IPv6 addresses are members; repeat the line for several.
        ADDRESS_SET_HOST_NAME = leaf("host-name", Kind::HostName).repeatable().disturbs(Flow);
        /// A list of further members to download, with one address, prefix or range on each line.
        ADDRESS_SET_URL = leaf("url", Kind::UrlWithQuery).disturbs(Flow) => url: Option<String>;
        /// The time between two downloads of the url.
        ADDRESS_SET_REFRESH_INTERVAL = number("refresh-interval", 5, 604_800).default("3600").unit("s")
            => refresh_interval: Duration;
    }

    derived {
        /// The typed and the built-in members.
        addresses: Vec<AddressMatch> = {
            let built_in = block.get_all::<BuiltInAddresses>(&ADDRESS_SET_BUILT_IN)?.into_iter();
            let built_in = built_in.flat_map(BuiltInAddresses::prefixes).map(AddressMatch::Prefix);
            block.get_all(&ADDRESS_SET_MEMBER)?.into_iter().chain(built_in).collect()
        };
        /// DNS names whose addresses are members, in lower case and without a trailing dot.
        host_names: Vec<String> =
            block.get_all::<String>(&ADDRESS_SET_HOST_NAME)?.iter().map(|it| canonical_name(it)).collect();
    }
}

keywords! {
    /// A list of address blocks that ships with Tandem.
    pub enum BuiltInAddresses {
        /// The special-purpose blocks of IANA that are not globally reachable, and the IPv6 space outside 2000::/3. The
        /// private blocks are left out, and so are IPv6 link-local and multicast addresses, which uplinks need.
        Bogons = "bogons",
        /// The blocks for private networks.
        Private = "private",
    }
}

impl BuiltInAddresses {
    /// The blocks of the list.
    pub fn prefixes(self) -> impl Iterator<Item = ipnet::IpNet> {
        let prefixes = match self {
            Self::Bogons => {
                "0.0.0.0/8 127.0.0.0/8 169.254.0.0/16 192.0.0.0/24 192.0.2.0/24 198.18.0.0/15 198.51.100.0/24 \
                 203.0.113.0/24 224.0.0.0/4 240.0.0.0/4 ::/96 100::/8 200::/7 400::/6 800::/5 1000::/4 2001:2::/48 \
                 2001:10::/28 2001:db8::/32 3ffe::/16 3fff::/20 4000::/2 8000::/2 c000::/3 e000::/4 f000::/5 f800::/6 \
                 fe00::/9 fec0::/10"
            }
            Self::Private => "10.0.0.0/8 100.64.0.0/10 172.16.0.0/12 192.168.0.0/16 fc00::/7",
        };
        prefixes.split(' ').flat_map(str::parse)
    }
}

section! {
    /// A named set of ports.
    #[non_exhaustive]
    pub struct PortSet(block);

    /// TCP or UDP ports that firewall rules, assertions and other sets refer to by name.
    PORT_SET = list("port-set") {
        NAME => name: Name;
        DESCRIPTION;
        /// Members of the set; repeat the line for several.
        PORT_SET_MEMBER = leaf("port", Kind::Member(ConditionValueKind::Ports)).at_least_one().disturbs(Flow)
            => ports: Vec<PortMatch>;
    }
}

/// Parses a number, or the name of a code point from RFC 2474, RFC 2597, RFC 3246 or RFC 8622.
fn parse_dscp(text: &str) -> Option<u8> {
    match text.as_bytes() {
        b"ef" => Some(46),
        b"le" => Some(1),
        [b'c', b's', class @ b'0'..=b'7'] => Some((class - b'0') * 8),
        [b'a', b'f', class @ b'1'..=b'4', precedence @ b'1'..=b'3'] => {
            Some((class - b'0') * 8 + (precedence - b'0') * 2)
        }
        _ => text.parse().ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dscp_names_have_their_standard_values() {
        let values = ["ef", "le", "cs0", "cs6", "af11", "af43", "63"].map(parse_dscp);
        assert_eq!(values, [46, 1, 0, 48, 10, 38, 63].map(Some));
    }
}

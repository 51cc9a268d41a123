//! Generates a random firewall rule list with its sets, and writes it as Tandem's configuration.

use std::fmt;
use std::net::IpAddr;

use ipnet::IpNet;
use lab::topology::pair_witness::ip_prefix;

use super::addresses::{DESTINATION_PORTS, Network, SOURCE_PORTS, all_hosts};
use super::random::Random;

const RULES_PER_LIST: u32 = 24;
/// The number of generated sets of addresses, of source ports and of destination ports. A set may contain earlier ones.
const NAMED_SETS_PER_MATCH_FIELD: usize = 4;

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum MatchField {
    Tenant,
    Ingress,
    Egress,
    Source,
    Destination,
    Protocol,
    SourcePort,
    DestinationPort,
    IcmpType,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    Allow,
    Drop,
    Reject,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum MatchValue {
    Tenant(&'static str),
    Interface(Network),
    Prefix(IpNet),
    Range(IpAddr, IpAddr),
    Subnets(Network),
    Router,
    Ports(u16, u16),
    Protocol(&'static str),
    IcmpType(&'static str),
    Set(String, Vec<MatchValue>),
}

#[derive(Clone, Debug)]
pub(super) struct MatchTerm {
    pub(super) is_negated: bool,
    pub(super) value: MatchValue,
}

#[derive(Clone, Debug)]
pub(super) struct Condition {
    pub(super) field: MatchField,
    pub(super) terms: Vec<MatchTerm>,
}

#[derive(Clone, Debug)]
pub(super) struct Rule {
    pub(super) number: u32,
    pub(super) conditions: Vec<Condition>,
    pub(super) action: Action,
}

#[derive(Default)]
pub(super) struct RuleList {
    /// The firewall rules, in order of evaluation.
    pub(super) rules: Vec<Rule>,
    /// The named address and port sets, each with the match field whose values it holds.
    sets: Vec<(MatchField, MatchValue)>,
}

impl MatchField {
    pub(super) const ALL: [Self; 9] = [
        Self::Tenant,
        Self::Ingress,
        Self::Egress,
        Self::Source,
        Self::Destination,
        Self::Protocol,
        Self::SourcePort,
        Self::DestinationPort,
        Self::IcmpType,
    ];

    pub(super) const fn is_port(self) -> bool {
        matches!(self, Self::SourcePort | Self::DestinationPort)
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Tenant => "tenant",
            Self::Ingress => "ingress-interface",
            Self::Egress => "egress-interface",
            Self::Source => "source",
            Self::Destination => "destination",
            Self::Protocol => "protocol",
            Self::SourcePort => "source-port",
            Self::DestinationPort => "destination-port",
            Self::IcmpType => "icmp-type",
        }
    }
}

impl MatchValue {
    /// The value itself, or the members of a set and of the sets within it.
    pub(super) fn expand_nested_sets(&self) -> Vec<Self> {
        if let Self::Set(_, members) = self {
            members.iter().flat_map(Self::expand_nested_sets).collect()
        } else {
            vec![self.clone()]
        }
    }
}

impl RuleList {
    pub(super) fn generate(random: &mut Random) -> Self {
        let mut list = Self::default();
        for (leaf, stem) in [
            (MatchField::Source, "hosts"),
            (MatchField::SourcePort, "clients"),
            (MatchField::DestinationPort, "servers"),
        ] {
            for number in 0..NAMED_SETS_PER_MATCH_FIELD {
                let count = 1 + random.below(3);
                let members = list.random_values(random, leaf, &[], count);
                let set = MatchValue::Set(format!("{stem}{number}"), members);
                list.sets.push((leaf, set));
            }
        }
        // Numbers of one to four digits, whose alphabetical order is not their numerical one.
        let rules = (1..=RULES_PER_LIST).map(|it| list.random_rule(random, 2 * it * it));
        list.rules = rules.collect();
        list
    }

    /// Generates the random rule `number`. Earlier rules have more conditions, so that they leave flows for the later
    /// ones.
    fn random_rule(&self, random: &mut Random, number: u32) -> Rule {
        let least = if number < RULES_PER_LIST * RULES_PER_LIST {
            3
        } else {
            1
        };
        let (count, mut leaves) = (least + random.below(3), Vec::<MatchField>::new());
        while leaves.len() < count {
            let field = random.pick(&MatchField::ALL);
            let conflicts =
                |a: MatchField, b: MatchField| a == b || a.is_port() && b == MatchField::IcmpType;
            let is_excluded = |it: &MatchField| conflicts(*it, field) || conflicts(field, *it);
            if !leaves.iter().any(is_excluded) {
                leaves.push(field);
            }
        }
        let conditions = leaves.iter().map(|&field| {
            let count = 1 + random.below(2);
            let values = self.random_values(random, field, &leaves, count);
            let terms = values.into_iter().map(|value| MatchTerm {
                is_negated: random.one_in(5),
                value,
            });
            Condition {
                field,
                terms: terms.collect(),
            }
        });
        Rule {
            number,
            conditions: conditions.collect(),
            action: random.pick(&[Action::Allow, Action::Drop, Action::Reject]),
        }
    }

    /// Generates up to `count` different values for the match field `leaf`, in a rule that matches on the fields
    /// `leaves`.
    fn random_values(
        &self,
        random: &mut Random,
        leaf: MatchField,
        leaves: &[MatchField],
        count: usize,
    ) -> Vec<MatchValue> {
        let kind = if leaf == MatchField::Destination {
            MatchField::Source
        } else {
            leaf
        };
        let sets: Vec<_> = self.sets.iter().filter(|it| it.0 == kind).collect();
        let mut values = Vec::new();
        for _ in 0..count {
            let value = if !sets.is_empty() && random.one_in(3) {
                random.pick(&sets).1.clone()
            } else {
                random_literal(random, leaf, leaves)
            };
            if !values.contains(&value) {
                values.push(value);
            }
        }
        values
    }
}

fn random_literal(random: &mut Random, leaf: MatchField, leaves: &[MatchField]) -> MatchValue {
    match leaf {
        MatchField::Tenant => {
            MatchValue::Tenant(random.pick(&["corp", "staff.corp", "servers.corp", "guest"]))
        }
        MatchField::Ingress | MatchField::Egress => {
            MatchValue::Interface(random.pick(&Network::DIRECTLY_CONNECTED))
        }
        MatchField::Destination if random.one_in(5) => MatchValue::Router,
        MatchField::Source | MatchField::Destination => random_address_value(random),
        MatchField::Protocol => MatchValue::Protocol(if leaves.contains(&MatchField::IcmpType) {
            random.pick(&["icmp", "icmpv6", "1"])
        } else if leaves.iter().any(|it| it.is_port()) {
            random.pick(&["tcp", "udp"])
        } else {
            random.pick(&["tcp", "udp", "icmp", "icmpv6", "1", "gre", "50"])
        }),
        MatchField::SourcePort => random_port_range(random, &SOURCE_PORTS),
        MatchField::DestinationPort => random_port_range(random, &DESTINATION_PORTS),
        MatchField::IcmpType => {
            MatchValue::IcmpType(random.pick(&["echo-request", "8", "128", "time-exceeded"]))
        }
    }
}

fn random_address_value(random: &mut Random) -> MatchValue {
    let is_v6 = random.one_in(2);
    let hosts = all_hosts(is_v6);
    let (one, other) = (random.pick(&hosts), random.pick(&hosts));
    match random.below(4) {
        0 => MatchValue::Subnets(random.pick(&Network::DIRECTLY_CONNECTED)),
        1 if one != other => MatchValue::Range(one.min(other), one.max(other)),
        _ => {
            let length = if is_v6 {
                random.pick(&[128, 127, 124, 123, 121, 64, 46, 0])
            } else {
                random.pick(&[32, 31, 28, 27, 25, 24, 8, 0])
            };
            MatchValue::Prefix(ip_prefix(one, length).trunc())
        }
    }
}

fn random_port_range(random: &mut Random, all: &[u16]) -> MatchValue {
    let one = random.pick(all);
    let other = if random.one_in(3) {
        one
    } else {
        random.pick(all)
    };
    MatchValue::Ports(one.min(other), one.max(other))
}

impl fmt::Display for MatchValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tenant(word) | Self::Protocol(word) | Self::IcmpType(word) => f.write_str(word),
            Self::Interface(network) => f.write_str(network.name()),
            Self::Prefix(prefix) => write!(f, "{prefix}"),
            Self::Range(first, last) => write!(f, "{first}-{last}"),
            Self::Subnets(network) => write!(f, "subnet:{}", network.name()),
            Self::Router => f.write_str("router"),
            Self::Ports(first, last) if first == last => write!(f, "{first}"),
            Self::Ports(first, last) => write!(f, "{first}-{last}"),
            Self::Set(name, _) => f.write_str(name),
        }
    }
}

/// Formats the rule list as Tandem's configuration, in reverse order, because the order of the text must not matter.
impl fmt::Display for RuleList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for rule in self.rules.iter().rev() {
            writeln!(f, "config authority firewall rule {}", rule.number)?;
            for Condition { field, terms } in &rule.conditions {
                for MatchTerm { is_negated, value } in terms {
                    let mark = if *is_negated { "!" } else { "" };
                    writeln!(f, "    {} {mark}{value}", field.name())?;
                }
            }
            let action = format!("{:?}", rule.action).to_lowercase();
            writeln!(f, "    action {action}\nexit")?;
        }
        for (field, set) in self.sets.iter().rev() {
            let kind = if field.is_port() { "port" } else { "address" };
            if let MatchValue::Set(name, members) = set {
                for member in members {
                    writeln!(f, "config authority {kind}-set {name} {kind} {member}")?;
                }
            }
        }
        Ok(())
    }
}

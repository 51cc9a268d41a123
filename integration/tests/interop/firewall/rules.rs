//! Draws a rule list with its sets, and writes it as Tandem's configuration.

use std::fmt;
use std::net::IpAddr;

use ipnet::IpNet;
use lab::topology::pair_witness::net;

use super::addresses::{DESTINATION_PORTS, Network, SOURCE_PORTS, all_hosts};
use super::random::Random;

const RULES: u32 = 24;
/// The number of sets of each kind. A set may contain the earlier ones.
const SETS: usize = 4;

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Leaf {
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
pub(super) enum Value {
    Tenant(&'static str),
    Interface(Network),
    Prefix(IpNet),
    Range(IpAddr, IpAddr),
    Subnets(Network),
    Router,
    Ports(u16, u16),
    Protocol(&'static str),
    IcmpType(&'static str),
    Set(String, Vec<Value>),
}

#[derive(Clone, Debug)]
pub(super) struct Term {
    pub(super) is_negated: bool,
    pub(super) value: Value,
}

#[derive(Clone, Debug)]
pub(super) struct Condition {
    pub(super) leaf: Leaf,
    pub(super) terms: Vec<Term>,
}

#[derive(Clone, Debug)]
pub(super) struct Rule {
    pub(super) number: u32,
    pub(super) conditions: Vec<Condition>,
    pub(super) action: Action,
}

#[derive(Default)]
pub(super) struct RuleList {
    /// In order of evaluation.
    pub(super) rules: Vec<Rule>,
    /// Each set, with the leaf whose values it holds.
    sets: Vec<(Leaf, Value)>,
}

impl Leaf {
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

impl Value {
    /// The value itself, or the members of a set and of the sets within it.
    pub(super) fn flattened(&self) -> Vec<Self> {
        if let Self::Set(_, members) = self {
            members.iter().flat_map(Self::flattened).collect()
        } else {
            vec![self.clone()]
        }
    }
}

impl RuleList {
    pub(super) fn draw(random: &mut Random) -> Self {
        let mut list = Self::default();
        for (leaf, stem) in [
            (Leaf::Source, "hosts"),
            (Leaf::SourcePort, "clients"),
            (Leaf::DestinationPort, "servers"),
        ] {
            for number in 0..SETS {
                let count = 1 + random.below(3);
                let members = list.values(random, leaf, &[], count);
                let set = Value::Set(format!("{stem}{number}"), members);
                list.sets.push((leaf, set));
            }
        }
        // Numbers of one to four digits, whose alphabetical order is not their numerical one.
        let rules = (1..=RULES).map(|it| list.rule(random, 2 * it * it));
        list.rules = rules.collect();
        list
    }

    /// Earlier rules have more conditions, so that they leave flows for the later ones.
    fn rule(&self, random: &mut Random, number: u32) -> Rule {
        let least = if number < RULES * RULES { 3 } else { 1 };
        let (count, mut leaves) = (least + random.below(3), Vec::<Leaf>::new());
        while leaves.len() < count {
            let leaf = random.pick(&Leaf::ALL);
            let conflicts = |a: Leaf, b: Leaf| a == b || a.is_port() && b == Leaf::IcmpType;
            let is_excluded = |it: &Leaf| conflicts(*it, leaf) || conflicts(leaf, *it);
            if !leaves.iter().any(is_excluded) {
                leaves.push(leaf);
            }
        }
        let conditions = leaves.iter().map(|&leaf| {
            let count = 1 + random.below(2);
            let values = self.values(random, leaf, &leaves, count);
            let terms = values.into_iter().map(|value| Term {
                is_negated: random.one_in(5),
                value,
            });
            Condition {
                leaf,
                terms: terms.collect(),
            }
        });
        Rule {
            number,
            conditions: conditions.collect(),
            action: random.pick(&[Action::Allow, Action::Drop, Action::Reject]),
        }
    }

    /// Up to `count` different values of `leaf`, for a rule with the conditions `leaves`.
    fn values(&self, random: &mut Random, leaf: Leaf, leaves: &[Leaf], count: usize) -> Vec<Value> {
        let kind = if leaf == Leaf::Destination {
            Leaf::Source
        } else {
            leaf
        };
        let sets: Vec<_> = self.sets.iter().filter(|it| it.0 == kind).collect();
        let mut values = Vec::new();
        for _ in 0..count {
            let value = if !sets.is_empty() && random.one_in(3) {
                random.pick(&sets).1.clone()
            } else {
                literal(random, leaf, leaves)
            };
            if !values.contains(&value) {
                values.push(value);
            }
        }
        values
    }
}

fn literal(random: &mut Random, leaf: Leaf, leaves: &[Leaf]) -> Value {
    match leaf {
        Leaf::Tenant => {
            Value::Tenant(random.pick(&["corp", "staff.corp", "servers.corp", "guest"]))
        }
        Leaf::Ingress | Leaf::Egress => Value::Interface(random.pick(&Network::CONNECTED)),
        Leaf::Destination if random.one_in(5) => Value::Router,
        Leaf::Source | Leaf::Destination => addresses(random),
        Leaf::Protocol => Value::Protocol(if leaves.contains(&Leaf::IcmpType) {
            random.pick(&["icmp", "icmpv6", "1"])
        } else if leaves.iter().any(|it| it.is_port()) {
            random.pick(&["tcp", "udp"])
        } else {
            random.pick(&["tcp", "udp", "icmp", "icmpv6", "1", "gre", "50"])
        }),
        Leaf::SourcePort => ports(random, &SOURCE_PORTS),
        Leaf::DestinationPort => ports(random, &DESTINATION_PORTS),
        Leaf::IcmpType => {
            Value::IcmpType(random.pick(&["echo-request", "8", "128", "time-exceeded"]))
        }
    }
}

fn addresses(random: &mut Random) -> Value {
    let is_v6 = random.one_in(2);
    let hosts = all_hosts(is_v6);
    let (one, other) = (random.pick(&hosts), random.pick(&hosts));
    match random.below(4) {
        0 => Value::Subnets(random.pick(&Network::CONNECTED)),
        1 if one != other => Value::Range(one.min(other), one.max(other)),
        _ => {
            let length = if is_v6 {
                random.pick(&[128, 127, 124, 123, 121, 64, 46, 0])
            } else {
                random.pick(&[32, 31, 28, 27, 25, 24, 8, 0])
            };
            Value::Prefix(net(one, length).trunc())
        }
    }
}

fn ports(random: &mut Random, all: &[u16]) -> Value {
    let one = random.pick(all);
    let other = if random.one_in(3) {
        one
    } else {
        random.pick(all)
    };
    Value::Ports(one.min(other), one.max(other))
}

impl fmt::Display for Value {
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

/// Writes the last entry first, because the order of the text must not matter.
impl fmt::Display for RuleList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for rule in self.rules.iter().rev() {
            writeln!(f, "config authority firewall rule {}", rule.number)?;
            for Condition { leaf, terms } in &rule.conditions {
                for Term { is_negated, value } in terms {
                    let mark = if *is_negated { "!" } else { "" };
                    writeln!(f, "    {} {mark}{value}", leaf.name())?;
                }
            }
            let action = format!("{:?}", rule.action).to_lowercase();
            writeln!(f, "    action {action}\nexit")?;
        }
        for (leaf, set) in self.sets.iter().rev() {
            let kind = if leaf.is_port() { "port" } else { "address" };
            if let Value::Set(name, members) = set {
                for member in members {
                    writeln!(f, "config authority {kind}-set {name} {kind} {member}")?;
                }
            }
        }
        Ok(())
    }
}

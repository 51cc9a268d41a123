//! The ordered firewall rules. The first match decides.

use std::cell::Cell;
use std::net::IpAddr;
use std::sync::Arc;

use types::shaping::Marking;
use types::{DropReason, Endpoint, FlowKey, Name};

use super::flow_match::{FieldCondition, Flow, FlowMatch};
use super::ranges::{RangeSet, address_key, match_values_of_protocol};
use super::rate_limit::RateLimit;
use super::rule::RuleLabel;
use super::rule_index::RuleIndex;

/// What a firewall rule does with a matching flow.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Action {
    /// Allows the flow, unless a denial holds that the rule does not name.
    Allow,
    /// Discards the flow's packet silently.
    Drop,
    /// Discards the flow's packet, and sends an error to the sender.
    Reject,
}

/// One compiled firewall rule.
#[derive(Clone, Debug)]
pub struct FirewallRule {
    /// The rule's number in the configuration.
    pub number: u32,
    /// The rule's name in diagnostics, and the key of its hit count.
    pub label: RuleLabel,
    /// The conditions that a flow must meet for the rule to match.
    pub conditions: FlowMatch,
    /// The service that must deliver the flow, as a further condition.
    pub service: Option<Name>,
    /// What the rule does with a matching flow.
    pub action: Action,
    /// Whether each match of the rule is logged.
    pub logs_matches: bool,
    /// The limit on the rate of new sessions. A rule with a limit decides no flow, and only limits the allowed ones.
    pub new_session_rate_limit: Option<Arc<RateLimit>>,
    /// The priority and DSCP of the sessions that the rule allows.
    pub marking: Marking,
    /// What the rule's destination and destination port name.
    pub named: NamedDestinations,
    /// Whether the rule names the router as a source.
    pub is_for_router: bool,
}

/// What the destination conditions of a rule name, which their compiled form does not show.
#[derive(Clone, Debug, Default)]
pub struct NamedDestinations {
    /// The router's addresses that the rule names as such, and not as part of a network.
    pub router_addresses: Vec<Arc<RangeSet>>,
    /// The destination port numbers that the rule lists and excludes.
    pub ports: FieldCondition,
    /// Whether the destination can stand for the public address of a port forward.
    pub has_public_address: bool,
}

/// The firewall rules that apply to a flow.
#[derive(Clone, Copy, Debug, Default)]
pub struct MatchedRules<'a> {
    /// The first matching rule without a rate limit.
    pub deciding: Option<&'a FirewallRule>,
    /// The first matching rule with a rate limit, if it precedes the deciding rule.
    pub limiting: Option<&'a FirewallRule>,
}

impl NamedDestinations {
    /// Whether the rule names `address` as an address of the router.
    pub fn has_router_address(&self, address: IpAddr) -> bool {
        let mut sets = self.router_addresses.iter();
        sets.any(|it| it.contains(address_key(address)))
    }

    /// Whether the rule lists destination ports.
    pub const fn has_ports(&self) -> bool {
        !self.ports.include.is_empty()
    }
}

/// The firewall rules in order of evaluation, with an index for matching flows.
#[derive(Clone, Debug, Default)]
pub struct Firewall {
    rules: Vec<FirewallRule>,
    index: RuleIndex,
    has_markings: bool,
    has_rules_for_router: bool,
}

impl Action {
    /// The action's keyword in the configuration.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Allow => "allow",
            Self::Drop => "drop",
            Self::Reject => "reject",
        }
    }

    /// The reason with which this action drops a packet; `None` for `Allow`.
    pub const fn drop_reason(self) -> Option<DropReason> {
        match self {
            Self::Allow => None,
            Self::Drop => Some(DropReason::FirewallDropped),
            Self::Reject => Some(DropReason::FirewallRejected),
        }
    }
}

impl FirewallRule {
    /// Creates a firewall rule without logging or a rate limit. Its hit count survives a commit that keeps its number,
    /// action and `definition`.
    pub fn new(number: u32, action: Action, conditions: FlowMatch, definition: &str) -> Self {
        let text = format!("firewall rule {number} {}", action.as_str());
        Self {
            number,
            label: RuleLabel::new(definition, text, action == Action::Allow),
            conditions,
            service: None,
            action,
            logs_matches: false,
            new_session_rate_limit: None,
            marking: Marking::default(),
            named: NamedDestinations::default(),
            is_for_router: false,
        }
    }

    /// Whether the rule only limits the rate of flows that something else allows.
    pub const fn is_rate_limit(&self) -> bool {
        self.new_session_rate_limit.is_some()
    }

    /// Whether the rule also refuses a translated flow by its public port: with its public address, and with that of
    /// its server.
    pub fn public_views(&self) -> [bool; 2] {
        [self.named.has_public_address, self.named.has_ports()]
            .map(|is_named| is_named && self.action != Action::Allow)
    }

    fn excludes(&self, server: Endpoint) -> bool {
        let has = |it: &FieldCondition, key| it.exclude.iter().any(|set| set.contains(key));
        has(&self.conditions.destination, address_key(server.ip))
            || has(&self.named.ports, server.port.into())
    }
}

impl Firewall {
    /// Creates a firewall from `rules`, which are in order of evaluation, and builds their index.
    pub fn new(rules: Vec<FirewallRule>) -> Self {
        let index = RuleIndex::new(rules.iter().map(|it| &it.conditions));
        let has_markings = rules.iter().any(|it| it.marking != Marking::default());
        Self {
            has_rules_for_router: rules.iter().any(|it| it.is_for_router),
            rules,
            index,
            has_markings,
        }
    }

    /// Whether any rule sets a priority or a DSCP.
    pub const fn has_markings(&self) -> bool {
        self.has_markings
    }

    /// Whether any rule names the router as a source.
    pub const fn has_rules_for_router(&self) -> bool {
        self.has_rules_for_router
    }

    /// The first rule that names the router as a source, and decides `flow`.
    pub fn first_match_for_router(&self, flow: &Flow<'_>) -> Option<&FirewallRule> {
        self.find(flow, None, |it| it.is_for_router && !it.is_rate_limit())
            .map(|(_, rule)| rule)
    }

    /// The rules in order of evaluation.
    pub fn rules(&self) -> &[FirewallRule] {
        &self.rules
    }

    /// The first firewall rule that matches `flow` of `service`, except for rate limits without a marking.
    pub fn first_match(&self, flow: &Flow<'_>, service: Option<&Name>) -> Option<&FirewallRule> {
        let counts = |it: &FirewallRule| !it.is_rate_limit() || it.marking != Marking::default();
        self.find(flow, service, counts).map(|(_, rule)| rule)
    }

    /// The rules that apply to `flow`, which `service` delivers and whose destination was `arrival` before NAT.
    #[inline]
    pub fn evaluate(
        &self,
        flow: &Flow<'_>,
        arrival: Endpoint,
        service: Option<&Name>,
    ) -> MatchedRules<'_> {
        let limiting = Cell::new(None);
        let mut first = self.find(flow, service, |rule| {
            if rule.is_rate_limit() && limiting.get().is_none() {
                limiting.set(Some(rule));
            }
            !rule.is_rate_limit()
        });
        let server = flow.key.dst;
        if arrival != server {
            let views = [arrival, Endpoint::new(server.ip, arrival.port)];
            for (view, dst) in views.into_iter().enumerate() {
                let key = FlowKey { dst, ..flow.key };
                let found = self.find(&Flow { key, ..*flow }, service, |it| {
                    it.public_views().get(view) == Some(&true) && !it.excludes(server)
                });
                first = first.into_iter().chain(found).min_by_key(|it| it.0);
            }
        }
        MatchedRules {
            deciding: first.map(|(_, rule)| rule),
            limiting: limiting.get(),
        }
    }

    /// The first rule that matches `flow` and that `accept` takes, with its position.
    #[inline]
    fn find<'a>(
        &'a self,
        flow: &Flow<'_>,
        service: Option<&Name>,
        accept: impl Fn(&'a FirewallRule) -> bool,
    ) -> Option<(usize, &'a FirewallRule)> {
        self.index.find(flow, |position| {
            let rule = self.rules.get(position)?;
            let has_service = rule.service.as_ref().is_none_or(|it| Some(it) == service);
            (has_service && rule.conditions.matches(flow) && accept(rule))
                .then_some((position, rule))
        })
    }

    /// Whether some rule allows `flow` for at least one pair of ports. For non-first fragments, which have no ports.
    pub fn allows_some_ports(&self, flow: &Flow<'_>) -> bool {
        let protocol = match_values_of_protocol(flow.key.protocol);
        self.rules.iter().any(|rule| {
            let transports = &rule.conditions.transport.include;
            rule.action == Action::Allow
                && !rule.is_rate_limit()
                && (transports.is_empty()
                    || transports.iter().any(|it| it.intersects_range(protocol)))
                && rule.conditions.matches_except_ports(flow)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use types::digest::splitmix64;
    use types::{Giid, Protocol};

    use super::*;
    use crate::policy::transport_key;

    struct Random(u64);

    impl Random {
        fn next_below(&mut self, limit: u16) -> u16 {
            self.0 = splitmix64(self.0.wrapping_add(1));
            u16::try_from(self.0 % u64::from(limit)).unwrap()
        }

        /// A random condition with no, few or many ranges above `base`, and sometimes an exclusion.
        fn random_condition(&mut self, base: u128) -> FieldCondition {
            let mut sets = |counts: &[u16]| {
                let count =
                    counts[usize::from(self.next_below(u16::try_from(counts.len()).unwrap()))];
                let ranges = (0..count).map(|_| {
                    let first = base + u128::from(self.next_below(1_000));
                    (
                        first,
                        first + u128::from(self.next_below(3) * self.next_below(20)),
                    )
                });
                let set: RangeSet = ranges.collect();
                Vec::from_iter((count > 0).then(|| Arc::new(set)))
            };
            FieldCondition {
                include: sets(&[0, 1, 1, 1, 1, 3, 30, 200]),
                exclude: sets(&[0, 0, 20]),
            }
        }
    }

    #[test]
    fn rule_index_finds_the_same_rule_as_a_linear_scan() {
        let base = Ipv4Addr::new(198, 18, 0, 0);
        for (seed, count) in [(1, 1), (2, 64), (3, 65), (4, 4_000)] {
            let mut random = Random(seed);
            let rule = |number: u16| {
                let conditions = FlowMatch {
                    source: random.random_condition(address_key(base.into())),
                    destination: random.random_condition(address_key(base.into())),
                    transport: FieldCondition::matching_values_in(RangeSet::from({
                        let key = transport_key(Protocol::TCP, number / 150 + random.next_below(4));
                        (key, key + 1)
                    })),
                    ..FlowMatch::default()
                };
                FirewallRule::new(number.into(), Action::Drop, conditions, "")
            };
            let firewall = Firewall::new((0..count).map(rule).collect());
            let mut last = 0;
            for _ in 0..1_000 {
                let mut endpoint = || {
                    let ip =
                        Ipv4Addr::from_bits(base.to_bits() + u32::from(random.next_below(1_000)));
                    Endpoint::new(ip.into(), random.next_below(30))
                };
                let flow = Flow {
                    ingress: Giid(1),
                    egress: None,
                    tenant: None,
                    facts: crate::policy::FlowFacts::default(),
                    key: FlowKey {
                        src: endpoint(),
                        dst: endpoint(),
                        protocol: Protocol::TCP,
                    },
                };
                let scanned = firewall
                    .rules()
                    .iter()
                    .find(|it| it.conditions.matches(&flow));
                let scanned = scanned.map(|it| it.number);
                assert_eq!(
                    firewall.first_match(&flow, None).map(|it| it.number),
                    scanned,
                    "{seed}"
                );
                last = last.max(scanned.unwrap_or(0));
            }
            assert!(count < 4_000 || last > 3_500, "late rules must match too");
        }
    }
}

//! Applies the firewall rules and the denials to the routed flows that a question concerns.

use std::collections::BTreeMap;

use session::policy::{Action, FirewallRule};
use types::Name;

use super::conditions::Conditions;
use super::diagram::{DecisionDiagrams, Node};
use super::fields::Field;
use super::reach::{Reachability, Region, RoutingOutcome};
use super::target::DeliveryTarget;

/// The firewall rules of one configuration as sets of flows, in order of evaluation.
#[derive(Debug)]
pub(super) struct FirewallFlows<'a>(pub(super) Vec<RuleFlows<'a>>);

#[derive(Debug)]
pub(super) struct RuleFlows<'a> {
    pub(super) rule: &'a FirewallRule,
    /// The flows that meet the rule's conditions, by their destination after NAT.
    pub(super) matching: Node,
    /// The flows to the addresses that the rule's destination excludes.
    excluded: Node,
    /// The [`RoutingOutcome::named_service`] of the rule's service.
    service: Option<usize>,
}

/// Diagrams that map flows to their first matching rule. They hold only the rules that some flows need.
pub(super) struct FirstMatches {
    /// By the destination after NAT.
    translated: Node,
    /// By each of [`FirewallRule::public_views`], for the rules that exclude no server.
    public: [Node; 2],
    /// The positions of the rules that have a public view and exclude some server.
    with_exclusions: Vec<usize>,
    /// The positions of the rules that name a service, by its [`RoutingOutcome::named_service`].
    by_service: BTreeMap<usize, Vec<usize>>,
}

/// The flows that a question concerns.
#[derive(Clone, Copy)]
pub(super) struct Scope {
    /// The flows by their addresses on arrival.
    pub(super) arriving: Node,
    /// Further flows, by any destination by which a rule can match them.
    pub(super) named: Node,
}

/// The flows of a region that are in some scope, with the result of policy.
///
/// The diagrams of the result are right for `flows`, and arbitrary for other flows.
pub(super) struct DecidedRegion {
    pub(super) outcome: RoutingOutcome,
    pub(super) flows: Node,
    /// The key of the egress interface.
    egress: u128,
    /// Maps each flow to its first matching firewall rule.
    pub(super) rules: Node,
    /// The flows that each denial of the outcome refuses, whatever allows them.
    pub(super) held: Vec<Node>,
    /// The flows that are delivered.
    pub(super) allowed: Node,
}

impl Scope {
    pub(super) const ALL: Self = Self::of_arriving(Node::ALL);

    pub(super) const fn of_arriving(arriving: Node) -> Self {
        Self {
            arriving,
            named: Node::NO_FLOWS,
        }
    }

    fn flows_to(self, diagrams: &mut DecisionDiagrams, target: DeliveryTarget, all: Node) -> Node {
        let views = [
            self.arriving,
            self.named,
            target.translation().0.before_nat(diagrams, self.named),
            target.before_nat(diagrams, self.named),
        ];
        let parts = views.map(|it| diagrams.restrict(all, it));
        diagrams.union(&parts)
    }
}

impl RuleFlows<'_> {
    /// The arriving flows to `target` that the rule matches, also by their public address and port.
    pub(super) fn flows_to(&self, diagrams: &mut DecisionDiagrams, target: DeliveryTarget) -> Node {
        let translated = target.before_nat(diagrams, self.matching);
        let ((address, port), views) = (target.translation(), self.rule.public_views());
        let mut excluded_ports = self.rule.named.ports.exclude.iter();
        if !target.is_forwarded()
            || views == [false; 2]
            || port.is_some_and(|port| excluded_ports.any(|it| it.contains(port.into())))
        {
            return translated;
        }
        let excluded = address.before_nat(diagrams, self.excluded);
        let public = [self.matching, address.before_nat(diagrams, self.matching)];
        let mut parts = vec![translated];
        for (flows, _) in public.into_iter().zip(views).filter(|it| it.1) {
            parts.push(diagrams.without(flows, excluded));
        }
        diagrams.union(&parts)
    }

    fn leaf(&self, position: usize) -> Node {
        Node::rule_leaf(position, self.rule.action == Action::Allow)
    }
}

/// The services that rules name, each with the position of one such rule.
pub(super) fn named_services(rules: &[FirewallRule]) -> BTreeMap<&Name, usize> {
    let named = rules.iter().zip(0..);
    named
        .filter_map(|(it, position)| Some((it.service.as_ref()?, position)))
        .collect()
}

impl<'a> FirewallFlows<'a> {
    pub(super) fn new(
        rules: &'a [FirewallRule],
        conditions: &Conditions<'a>,
        diagrams: &mut DecisionDiagrams,
    ) -> Self {
        let services = named_services(rules);
        let flows = |rule: &'a FirewallRule| {
            let excluded = &rule.conditions.destination.exclude;
            let excluded = diagrams.addresses.positions_of_any(excluded);
            RuleFlows {
                rule,
                service: rule
                    .service
                    .as_ref()
                    .and_then(|it| services.get(it).copied()),
                excluded: diagrams.select_stored(Field::Destination, &excluded, Node::ALL),
                matching: conditions.matching(diagrams, &rule.conditions),
            }
        };
        Self(rules.iter().map(flows).collect())
    }

    /// Combines the rules that can match one of the flows `translated`, or by a public view one of the flows `public`.
    pub(super) fn first_matches(
        &self,
        diagrams: &mut DecisionDiagrams,
        translated: Node,
        public: Node,
    ) -> FirstMatches {
        let (mut all, mut by_view) = (Vec::new(), [Vec::new(), Vec::new()]);
        let (mut with_exclusions, mut by_service) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        diagrams.try_spend(self.0.len());
        let deciding = self.0.iter().enumerate();
        for (position, it) in deciding.filter(|(_, it)| !it.rule.is_rate_limit()) {
            if let Some(service) = it.service {
                by_service.entry(service).or_default().push(position);
                continue;
            }
            if diagrams.overlaps(it.matching, translated) {
                all.push(diagrams.restrict(it.leaf(position), it.matching));
            }
            let views = it.rule.public_views();
            if views == [false; 2] || !diagrams.overlaps(it.matching, public) {
                continue;
            }
            if !it.excluded.is_empty() || !it.rule.named.ports.exclude.is_empty() {
                with_exclusions.push(position);
                continue;
            }
            for (list, _) in by_view.iter_mut().zip(views).filter(|it| it.1) {
                list.push(diagrams.restrict(it.leaf(position), it.matching));
            }
        }
        FirstMatches {
            translated: diagrams.union(&all),
            public: by_view.map(|it| diagrams.union(&it)),
            with_exclusions,
            by_service,
        }
    }

    /// Maps the arriving `flows` of one path to their first matching rule.
    pub(super) fn first_match_on_path(
        &self,
        diagrams: &mut DecisionDiagrams,
        matches: &FirstMatches,
        (outcome, egress): (&RoutingOutcome, u128),
        flows: Node,
    ) -> Node {
        let target = outcome.target;
        let mut parts = vec![target.before_nat(diagrams, matches.translated)];
        let of_service = outcome
            .named_service
            .and_then(|it| matches.by_service.get(&it));
        let mut single_rules = of_service.cloned().unwrap_or_default();
        if target.is_forwarded() {
            let [by_public_address, by_public_port] = matches.public;
            let address = target.translation().0;
            parts.extend([
                by_public_address,
                address.before_nat(diagrams, by_public_port),
            ]);
            single_rules.extend(&matches.with_exclusions);
        }
        for position in single_rules {
            if let Some(rule) = self.0.get(position).filter(|_| diagrams.try_spend(8)) {
                let matching = rule.flows_to(diagrams, target);
                parts.push(diagrams.restrict(rule.leaf(position), matching));
            }
        }
        // The senders are left out: they would be copied for each rule.
        let addressed = diagrams.with_any_sender(flows);
        for part in &mut parts {
            *part = diagrams.restrict(*part, addressed);
            *part = diagrams.assume(*part, Field::Egress, egress);
        }
        diagrams.union(&parts)
    }
}

impl Reachability<'_> {
    /// Applies policy to the flows in `scope`. Rules that match none of them cost one comparison each.
    pub(super) fn decide(
        &self,
        diagrams: &mut DecisionDiagrams,
        scope: Scope,
    ) -> Vec<DecidedRegion> {
        let mut regions = Vec::new();
        let (mut direct, mut public, mut servers) = (Vec::new(), Vec::new(), BTreeMap::new());
        for &Region { outcome, flows } in &self.regions {
            let flows = scope.flows_to(diagrams, outcome.target, flows);
            if flows.is_empty() {
                continue;
            }
            regions.push(Region { outcome, flows });
            match outcome.target {
                DeliveryTarget::UNTRANSLATED | DeliveryTarget::Router => direct.push(flows),
                target @ (DeliveryTarget::Host(..) | DeliveryTarget::Redirected(..)) => {
                    let (address, _) = target.translation();
                    let entry = servers.entry(address);
                    entry.or_insert_with(|| address.flows_to_servers(diagrams));
                    public.push(diagrams.with_any_sender(flows));
                }
            }
        }
        direct.extend(servers.values());
        public.extend(servers.values());
        let translated = match scope.arriving {
            Node::ALL => Node::ALL,
            _ => diagrams.union(&direct),
        };
        let public = diagrams.union(&public);
        let matches = self.firewall.first_matches(diagrams, translated, public);
        let decide = |Region { outcome, flows }| {
            let egress = self.conditions.interfaces.of(outcome.egress);
            let path = (&outcome, egress);
            let rules = self
                .firewall
                .first_match_on_path(diagrams, &matches, path, flows);
            let held = self.denials.held_flows(diagrams, outcome.denials, rules);
            let mut allowed = Node::NO_FLOWS;
            if outcome.is_deliverable {
                allowed = diagrams.permitted(rules, outcome.allowed_by_default);
                let refused = diagrams.union(&held);
                allowed = diagrams.without(allowed, refused);
            }
            DecidedRegion {
                outcome,
                flows,
                egress,
                rules,
                held,
                allowed,
            }
        };
        regions.into_iter().map(decide).collect()
    }
}

impl DecidedRegion {
    /// The flows of this region that are in `set`, which may test the egress interface.
    pub(super) fn flows_in(&self, diagrams: &mut DecisionDiagrams, set: Node) -> Node {
        if !diagrams.try_spend(2) || !diagrams.overlaps(set, self.flows) {
            return Node::NO_FLOWS;
        }
        let on_path = diagrams.assume(set, Field::Egress, self.egress);
        diagrams.restrict(self.flows, on_path)
    }

    /// The flows of this region that `rule` matches, whether or not it comes first.
    pub(super) fn flows_matching(
        &self,
        diagrams: &mut DecisionDiagrams,
        rule: &RuleFlows<'_>,
    ) -> Node {
        if rule.service.is_some() && rule.service != self.outcome.named_service {
            return Node::NO_FLOWS;
        }
        let matching = rule.flows_to(diagrams, self.outcome.target);
        self.flows_in(diagrams, matching)
    }

    /// The flows of this region that are in `translated` after their destination NAT.
    pub(super) fn flows_translated_into(
        &self,
        diagrams: &mut DecisionDiagrams,
        translated: Node,
    ) -> Node {
        let arriving = self.outcome.target.before_nat(diagrams, translated);
        self.flows_in(diagrams, arriving)
    }
}

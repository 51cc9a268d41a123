//! Checks that a site allows none or all of the flows that an assertion names.

use session::policy::{FlowMatch, RangeSet, key_address, transport_key};
use types::{FlowKey, Name, Protocol};

use super::Analysis;
use super::classes::{Sender, flow_key, lowest};
use super::diagram::{Diagrams, FIELDS, Node};
use super::reach::{Reach, Region};
use super::target::Target;

/// What an assertion requires.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Expectation {
    /// No path delivers a flow whose original or translated destination matches.
    Never,
    /// Every path delivers each flow whose original destination matches.
    Always,
}

/// The result of checking an assertion.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum AssertionResult {
    /// It holds.
    Holds,
    /// It names no flow that can arrive.
    Vacuous,
    /// This flow breaks it.
    Broken(Box<Counterexample>),
}

/// A flow that breaks an assertion.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Counterexample {
    /// The interface on which it arrives.
    pub ingress: Name,
    /// Its tenant.
    pub tenant: Option<Name>,
    /// The flow as it arrives.
    pub key: FlowKey,
    /// Where it is delivered.
    pub target: Target,
    /// The number of the firewall rule that matches it.
    pub rule: Option<u32>,
    /// Its service, unless it is for the router.
    pub service: Option<Name>,
    /// Whether it would arrive if policy allowed it.
    pub is_deliverable: bool,
}

impl Analysis {
    /// Checks one assertion. Flows to the router itself count only with `includes_router`.
    pub fn check(
        &mut self,
        reach: &Reach<'_>,
        conditions: &FlowMatch,
        expectation: Expectation,
        includes_router: bool,
    ) -> AssertionResult {
        let (diagrams, mut result) = (&mut self.diagrams, AssertionResult::Vacuous);
        // The best example comes from the widest class of IPv4 senders.
        let mut regions: Vec<_> = reach.regions().collect();
        regions.sort_by_cached_key(|(sender, _)| {
            let ranges = sender.sources.ranges().iter();
            let widest = ranges.map(|(first, last)| last - first).max();
            (sender.sample.is_ipv6(), std::cmp::Reverse(widest))
        });
        for (sender, region) in regions {
            let target = region.outcome.target;
            if target == Target::Router && !includes_router {
                continue;
            }
            let mut named = region.matching(diagrams, sender, (conditions, Target::PLAIN));
            if expectation == Expectation::Never && target != Target::PLAIN {
                let translated = region.matching(diagrams, sender, (conditions, target));
                named = diagrams.first_of(&[named, translated]);
            }
            if named != Node::NONE {
                result = AssertionResult::Holds;
            }
            let breaking = match expectation {
                Expectation::Never => diagrams.restrict(named, region.allowed),
                Expectation::Always => diagrams.without(named, region.allowed),
            };
            if let Some(flow) = example(diagrams, breaking) {
                let rule = diagrams.leaf(region.rules, flow).rule_position();
                let found = counterexample(reach, (sender, region), flow, rule);
                return AssertionResult::Broken(Box::new(found));
            }
        }
        result
    }
}

fn counterexample(
    reach: &Reach<'_>,
    (sender, region): (&Sender<'_>, &Region),
    [destination, transport, source, port]: [u128; FIELDS],
    rule: Option<usize>,
) -> Counterexample {
    let (decider, target) = (reach.site.decider(), region.outcome.target);
    let mut key = flow_key(key_address(source), key_address(destination), transport);
    if matches!(key.protocol, Protocol::TCP | Protocol::UDP) {
        key.src.port = u16::try_from(port).unwrap_or(u16::MAX);
    }
    let policy = decider.policy();
    let from = crate::pipeline::policy_ingress(sender.interface);
    let service = policy.select(&from, &decider.service_key(&key)).service;
    Counterexample {
        ingress: sender.interface.plan.name.clone(),
        tenant: sender.tenant.cloned(),
        key,
        target,
        rule: rule
            .and_then(|it| policy.firewall().rules().get(it))
            .map(|it| it.number),
        service: service
            .filter(|_| target != Target::Router)
            .map(|it| it.service.name.clone()),
        is_deliverable: region.outcome.is_deliverable,
    }
}

/// One flow of `set`, with ordinary values where it has a choice.
pub(super) fn example(diagrams: &Diagrams, set: Node) -> Option<[u128; FIELDS]> {
    let first = diagrams.boxes(set, 1).pop()?;
    let prefer = |set: &RangeSet, values: &[u128]| {
        let found = values.iter().copied().find(|it| set.contains(*it));
        found.or(lowest(set))
    };
    // The lowest address is often that of a network.
    let host = |set: &RangeSet| {
        let wide = set.ranges().iter().find(|(first, last)| last - first > 10);
        wide.map(|(first, _)| first + 10).or(lowest(set))
    };
    let ports = [443, 22, 80].map(|it| transport_key(Protocol::TCP, it));
    Some([
        host(&first.destinations)?,
        prefer(&first.transports, &ports)?,
        host(&first.sources)?,
        prefer(&first.source_ports, &[49_152])?,
    ])
}

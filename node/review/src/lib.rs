//! Reviews a configuration before it is committed: which senders gain and lose access, broken assertions, and likely
//! mistakes.
//!
//! The review depends only on the configurations, so it gives the same result offline and on either node.

#![expect(missing_docs, reason = "only the node uses these items")]

pub mod analysis;
pub mod child;
mod egress;
mod hosts;
mod leases;
pub mod matrix;
mod messages;
pub mod overruled;
mod peering;
mod schedules;
mod sites;
mod tunnels;

use config::valid::{AddressMatch, AssertionExpectation, Node, ReachabilityAssertion, Router};
use config::{Problem, Valid};
pub use egress::lease_conflicts;
use plan::firewall::FirewallCompiler;
use session::policy::transport_key;
use sites::{AddressPlaceholders, ScheduleExtreme};
use types::Protocol;

use crate::analysis::{
    AccessChange, AnalysisInput, Assertion, AssertionResult, ChangeKind, DeliveryTarget,
    ExpectedDelivery, FlowFormatter, PolicyAnalyzer, PolicyFinding, Reachability,
};

/// The maximum number of access changes, and of warnings, that a configuration review lists.
const MAX_LISTED_ITEMS: usize = crate::analysis::MAX_LISTED_CHANGES;
/// The number of access changes of one kind that the review examines. Several can have the same sentence.
const MAX_EXAMINED_CHANGES: usize = 2 * MAX_LISTED_ITEMS;
const UNKNOWN_CHANGES: &str =
    "Access may change in further ways: the policy is too large to compare.";

#[derive(Debug, Default)]
pub struct ConfigReview {
    /// The changes in allowed traffic, as one sentence per gain or loss of access and per change of source NAT.
    pub access_changes: Vec<String>,
    /// Errors for broken assertions and for restrictions without effect, and warnings.
    pub problems: Vec<Problem>,
}

/// Reviews the configuration `new` for one `router` or for all, and compares its allowed traffic with that of `old`.
/// This can take seconds.
pub fn review_config(old: Option<&Valid>, new: &Valid, router: Option<&str>) -> ConfigReview {
    let mut review = ConfigReview::default();
    for configured in new.routers() {
        let name = configured.name.as_str();
        if router.is_some_and(|only| only != name) {
            continue;
        }
        let placeholders = AddressPlaceholders::new(old.into_iter().chain([new]), name);
        let old_router = old.and_then(|it| it.router(name));
        let old_router = old_router.map(|it| placeholders.with_placeholder_leases(it));
        let located = &*placeholders.with_placeholder_leases(configured);
        let is_ambiguous = router.is_none() && new.routers().len() > 1;
        let prefix = is_ambiguous.then(|| format!("router {name}: "));
        let prefix = prefix.unwrap_or_default();
        let problems = egress::egress_problems(new, located).into_iter();
        let problems = problems.chain(peering::peering_warnings(new, located));
        review.problems.extend(problems.take(MAX_LISTED_ITEMS));
        review
            .problems
            .extend(messages::unusable_certificate(configured));
        if let Some(old) = old_router.as_deref() {
            let exposed = tunnels::exposed_networks(old, located).into_iter();
            let exposed = exposed.chain(tunnels::switched_tunnels(old, located));
            review
                .access_changes
                .extend(exposed.map(|it| format!("{prefix}{it}")));
        }
        for node in sites::nodes_to_analyze(located) {
            let reviewer = NodeConfigReviewer {
                placeholders: &placeholders,
                valid: new,
                router: located,
                node,
            };
            let found = reviewer.run(old.zip(old_router.as_deref()));
            for line in found.access_changes {
                push_if_absent(&mut review.access_changes, format!("{prefix}{line}"));
            }
            for problem in found.problems {
                push_if_absent(&mut review.problems, problem);
            }
        }
    }
    if let Some(old) = old {
        review.access_changes.extend(schedules::changed_rules(
            &old.authority().firewall,
            &new.authority().firewall,
        ));
    }
    if review.access_changes.len() > MAX_LISTED_ITEMS {
        review.access_changes.truncate(MAX_LISTED_ITEMS);
        let note = "Further changes of access are not listed.";
        review.access_changes.push(note.to_owned());
    }
    review
}

pub fn problem_lines(problems: &[Problem]) -> String {
    let lines: Vec<_> = problems.iter().map(ToString::to_string).collect();
    lines.join("\n")
}

/// Runs the same work for the old and the new configuration, on two threads.
fn run_both<A: Send, B>(old: impl FnOnce() -> A + Send, new: impl FnOnce() -> B) -> (A, B) {
    std::thread::scope(|scope| {
        let (old, new) = (scope.spawn(old), new());
        let old = old
            .join()
            .unwrap_or_else(|it| std::panic::resume_unwind(it));
        (old, new)
    })
}

fn push_if_absent<T: PartialEq>(list: &mut Vec<T>, item: T) {
    if !list.contains(&item) {
        list.push(item);
    }
}

struct NodeConfigReviewer<'a> {
    placeholders: &'a AddressPlaceholders,
    valid: &'a Valid,
    router: &'a Router,
    node: &'a Node,
}

impl NodeConfigReviewer<'_> {
    fn run(&self, old: Option<(&Valid, &Router)>) -> ConfigReview {
        let placeholders = self.placeholders;
        let compile_old = || {
            let (old, router) = old?;
            let same = router.nodes.iter().find(|it| it.name == self.node.name);
            let node = same.or(router.nodes.first())?;
            Some(placeholders.analysis_input(old, router, node))
        };
        let (mut old_site, mut site) = run_both(compile_old, || {
            placeholders.analysis_input(self.valid, self.router, self.node)
        });
        if let Some(old) = &mut old_site {
            let is_needed = old.has_egress_conditions() || site.has_egress_conditions();
            (old.distinguishes_egresses, site.distinguishes_egresses) = (is_needed, is_needed);
        }
        let sites: Vec<_> = old_site.iter().chain([&site]).collect();
        let formatter = placeholders.formatter(&sites);
        let (mut analysis, mut review) = (PolicyAnalyzer::new(&sites), ConfigReview::default());
        let reach = analysis.analyze(&site);
        review.problems = self.check_assertions(&mut analysis, &reach, &formatter);
        let firewall = &self.valid.authority().firewall;
        if !firewall.assertions.is_empty() && firewall.rules.iter().any(|it| it.schedule.is_some())
        {
            self.check_assertions_off_schedule(&mut review);
        }
        // Access matters more than the warnings, so it gets the remaining work first.
        if let Some(old_site) = &old_site {
            let before = analysis.analyze(old_site);
            let changes = analysis.access_changes(&before, &reach, MAX_EXAMINED_CHANGES);
            if !analysis.is_work_limit_reached() {
                review.access_changes = formatter.describe_changes(&changes);
                let lockouts = self.admin_lockout_warnings(old_site, &changes, &formatter);
                review.problems.extend(lockouts);
            }
            let changes = analysis.source_nat_changes(old_site, &site, MAX_EXAMINED_CHANGES);
            let sentences = if analysis.is_work_limit_reached() {
                vec![UNKNOWN_CHANGES.to_owned()]
            } else {
                formatter.describe_changes(&changes)
            };
            review.access_changes.extend(sentences);
            review.access_changes.truncate(MAX_LISTED_ITEMS + 1);
        }
        let findings = analysis.findings(&reach);
        if !analysis.is_work_limit_reached() {
            let certain = findings.iter().filter(|it| {
                self.holds_for_all_nodes_and_sets(it, &site)
                    && !schedules::depends_on_time(it, firewall)
            });
            let warnings = certain.map(|it| messages::finding_problem(it, &self.router.name));
            review.problems.extend(warnings.take(MAX_LISTED_ITEMS));
        }
        if analysis.is_work_limit_reached() {
            review.problems.push(messages::policy_too_large_problem());
        }
        review
    }

    /// Checks the assertions at the times when the schedules allow least.
    fn check_assertions_off_schedule(&self, review: &mut ConfigReview) {
        let placeholders = self.placeholders;
        let site = placeholders.analysis_input_at(
            ScheduleExtreme::LeastAllowed,
            self.valid,
            self.router,
            self.node,
        );
        let mut analysis = PolicyAnalyzer::new(&[&site]);
        let reach = analysis.analyze(&site);
        for problem in
            self.check_assertions(&mut analysis, &reach, &placeholders.formatter(&[&site]))
        {
            push_if_absent(&mut review.problems, problem);
        }
    }

    fn check_assertions(
        &self,
        analysis: &mut PolicyAnalyzer,
        reach: &Reachability<'_>,
        formatter: &FlowFormatter,
    ) -> Vec<Problem> {
        let firewall = &self.valid.authority().firewall;
        if firewall.assertions.is_empty() {
            return Vec::new();
        }
        let fetched = self.placeholders.for_fetched_address_sets(self.valid);
        let compiler = FirewallCompiler::new(firewall, self.router, &fetched);
        let convert = |assertion: &ReachabilityAssertion| {
            let expectation = match assertion.expectation {
                AssertionExpectation::Never => ExpectedDelivery::Never,
                AssertionExpectation::Always => ExpectedDelivery::Always,
            };
            let mut destinations = assertion.conditions.destinations.iter();
            let includes_router =
                destinations.any(|it| it.value == AddressMatch::Router && !it.is_negated);
            Assertion {
                conditions: compiler.flow_match(&assertion.conditions),
                expectation,
                includes_router,
            }
        };
        let assertions: Vec<_> = firewall.assertions.iter().map(convert).collect();
        let results = analysis.check_assertions(reach, &assertions);
        let problem = |(assertion, result)| match result {
            _ if analysis.is_work_limit_reached() => {
                Some(messages::unchecked_assertion_problem(assertion))
            }
            AssertionResult::Violated(example) => Some(messages::violated_assertion_problem(
                assertion, &example, formatter,
            )),
            AssertionResult::Vacuous if self.has_all_configured_interfaces() => {
                Some(messages::vacuous_assertion_problem(assertion))
            }
            AssertionResult::Vacuous | AssertionResult::Holds => None,
        };
        let checked = firewall.assertions.iter().zip(results);
        checked.filter_map(problem).collect()
    }

    /// Whether this node's interfaces are all that the configuration has, so that no rule or assertion could match only
    /// on another node.
    fn has_all_configured_interfaces(&self) -> bool {
        self.valid.routers().len() == 1 && sites::nodes_to_analyze(self.router).count() == 1
    }

    /// Whether the policy warning `finding` holds regardless of other nodes' interfaces and of the contents of fetched
    /// address-sets.
    fn holds_for_all_nodes_and_sets(&self, finding: &PolicyFinding, site: &AnalysisInput) -> bool {
        match finding {
            PolicyFinding::UnmatchedRule(number)
            | PolicyFinding::UndeliverableRule(number)
            | PolicyFinding::IdleRateLimit(number) => {
                let mut rules = site.topology.plan.policy.firewall().rules().iter();
                let rule = rules.find(|it| it.number == *number);
                // The analysis does not cover the flows of the nodes' Linux.
                let configured = self.valid.authority().firewall.rules.iter();
                let mut sources = configured
                    .filter(|it| it.number == *number)
                    .flat_map(|it| &it.conditions.sources);
                self.has_all_configured_interfaces()
                    && !sources.any(|it| it.value == AddressMatch::Router && !it.is_negated)
                    && rule.is_some_and(|it| {
                        !self.placeholders.uses_fetched_address_set(&it.conditions)
                    })
            }
            // The validator already warns of a service without a service-route.
            PolicyFinding::NoRoute(service) => {
                let mut routes = self.router.service_routes.iter();
                sites::nodes_to_analyze(self.router).count() == 1
                    && routes.any(|it| it.service == *service)
            }
            PolicyFinding::LiftedRule { .. }
            | PolicyFinding::ShadowedRule { .. }
            | PolicyFinding::UnallowedDestinationNat(_)
            | PolicyFinding::UnservedRedirect { .. }
            | PolicyFinding::ShadowedEntry { .. }
            | PolicyFinding::RoutedToUplink(_)
            | PolicyFinding::EncryptedToWan(_) => true,
        }
    }

    /// Returns a warning each for ssh and for the web page, if `changes` take that access away from any sender.
    fn admin_lockout_warnings(
        &self,
        old: &AnalysisInput,
        changes: &[AccessChange],
        formatter: &FlowFormatter,
    ) -> Vec<Problem> {
        let warning = |(name, port)| {
            let key = transport_key(Protocol::TCP, port);
            let mut who = Vec::new();
            for change in changes {
                let loses =
                    change.kind == ChangeKind::Loses && change.target == DeliveryTarget::Router;
                if loses && change.flows.transports.contains(key) {
                    push_if_absent(&mut who, formatter.describe_senders(change));
                }
            }
            let mut offered = old.local_services.iter();
            let was_offered = offered.any(|it| it.protocols_and_ports.contains(key));
            (was_offered && !who.is_empty()).then(|| messages::lockout_warning(name, &who))
        };
        let services = [
            ("ssh", 22),
            ("the web page and the API", self.router.api.port),
        ];
        services.into_iter().filter_map(warning).collect()
    }
}

#[cfg(test)]
mod properties;
#[cfg(test)]
mod tests;

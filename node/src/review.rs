//! Reviews a configuration before it is committed: who gains and loses access, broken assertions, and likely mistakes.
//!
//! The review depends only on the configurations, so it gives the same result offline and on either node.

mod messages;
mod sites;

use config::valid::{Addresses, Assertion, Node, Reaches, Router};
use config::{Problem, Valid};
use forwarding::analysis::{
    Analysis, AssertionResult, Change, ChangeKind, Expectation, Reach, Site, Target, Vocabulary,
};
use session::policy::transport_key;
use types::Protocol;

use crate::plan::firewall::Compiler;
use sites::StandIns;

/// The limit for sentences about access, and for warnings.
const LISTED: usize = 40;

#[derive(Debug, Default)]
pub(crate) struct Review {
    /// Who gains and who loses access, a sentence each.
    pub(crate) access: Vec<String>,
    /// Errors for broken assertions, and warnings.
    pub(crate) problems: Vec<Problem>,
}

/// Reviews `new` for one router or for all, and compares it with `old`. This can take seconds.
pub(crate) fn review(old: Option<&Valid>, new: &Valid, router: Option<&str>) -> Review {
    let mut review = Review::default();
    let names = new.routers().iter().map(|it| it.name.as_str());
    for name in names.filter(|it| router.is_none_or(|only| only == *it)) {
        let stand_ins = StandIns::new(old.into_iter().chain([new]), name);
        let (old, new) = (old.map(|it| stand_ins.lease(it)), stand_ins.lease(new));
        let Some(located) = new.router(name) else {
            continue;
        };
        let is_ambiguous = router.is_none() && new.routers().len() > 1;
        let prefix = is_ambiguous.then(|| format!("router {name}: "));
        let prefix = prefix.unwrap_or_default();
        for node in sites::distinct_nodes(located) {
            let reviewer = Reviewer {
                stand_ins: &stand_ins,
                valid: &new,
                router: located,
                node,
            };
            let Review { access, problems } = reviewer.run(old.as_deref());
            for line in access {
                add_new(&mut review.access, format!("{prefix}{line}"));
            }
            for problem in problems {
                add_new(&mut review.problems, problem);
            }
        }
    }
    if review.access.len() > LISTED {
        review.access.truncate(LISTED);
        let note = "Further changes of access are not listed.";
        review.access.push(note.to_owned());
    }
    review
}

/// One line for each problem.
pub(crate) fn problem_lines(problems: &[Problem]) -> String {
    let lines: Vec<_> = problems.iter().map(ToString::to_string).collect();
    lines.join("\n")
}

fn add_new<T: PartialEq>(list: &mut Vec<T>, item: T) {
    if !list.contains(&item) {
        list.push(item);
    }
}

/// Reviews one node of the new configuration.
struct Reviewer<'a> {
    stand_ins: &'a StandIns,
    valid: &'a Valid,
    router: &'a Router,
    node: &'a Node,
}

impl Reviewer<'_> {
    fn run(&self, old: Option<&Valid>) -> Review {
        let site = self.stand_ins.site(self.valid, self.router, self.node);
        let old_site = old.and_then(|old| {
            let router = old.router(self.router.name.as_str())?;
            let same = router.nodes.iter().find(|it| it.name == self.node.name);
            let node = same.or(router.nodes.first())?;
            Some(self.stand_ins.site(old, router, node))
        });
        let sites: Vec<_> = old_site.iter().chain([&site]).collect();
        let vocabulary = Vocabulary::new(&sites, self.stand_ins.names());
        let (mut analysis, mut review) = (Analysis::default(), Review::default());
        let reach = analysis.reach(&site);
        review.problems = self.check_assertions(&mut analysis, &reach, &vocabulary);
        // Access matters more than the warnings, so it gets the remaining work first.
        if let Some(old_site) = &old_site {
            let before = analysis.reach(old_site);
            let changes = analysis.difference(&before, &reach, LISTED + 1);
            if !analysis.is_exhausted() {
                review.access = vocabulary.changes(&changes);
                review.access.truncate(LISTED + 1);
                let lockouts = self.lockouts(old_site, &changes, &vocabulary);
                review.problems.extend(lockouts);
            }
        }
        let findings = analysis.findings(&reach);
        if analysis.is_exhausted() {
            review.problems.push(messages::too_large());
        } else {
            let findings = findings.iter().filter(|it| self.is_certain(it, &site));
            let warnings = findings.take(LISTED).map(messages::finding);
            review.problems.extend(warnings);
        }
        review
    }

    fn check_assertions(
        &self,
        analysis: &mut Analysis,
        reach: &Reach<'_>,
        vocabulary: &Vocabulary,
    ) -> Vec<Problem> {
        let firewall = &self.valid.authority().firewall;
        if firewall.assertions.is_empty() {
            return Vec::new();
        }
        let compiler = Compiler::new(firewall, self.router, &self.stand_ins.fetched(self.valid));
        let check = |assertion: &Assertion| {
            let expectation = match assertion.reaches {
                Reaches::Never => Expectation::Never,
                Reaches::Always => Expectation::Always,
            };
            let mut destinations = assertion.conditions.destinations.iter();
            let includes_router =
                destinations.any(|it| it.value == Addresses::Router && !it.is_negated);
            let conditions = compiler.flow_match(&assertion.conditions);
            match analysis.check(reach, &conditions, expectation, includes_router) {
                _ if analysis.is_exhausted() => Some(messages::unchecked(assertion)),
                AssertionResult::Broken(example) => {
                    Some(messages::broken(assertion, &example, vocabulary))
                }
                AssertionResult::Vacuous if self.is_only_node() => {
                    Some(messages::vacuous(assertion))
                }
                AssertionResult::Vacuous | AssertionResult::Holds => None,
            }
        };
        firewall.assertions.iter().filter_map(check).collect()
    }

    /// Whether no other node has other interfaces, on which a rule or an assertion could match.
    fn is_only_node(&self) -> bool {
        self.valid.routers().len() == 1 && sites::distinct_nodes(self.router).count() == 1
    }

    /// Whether `finding` holds whatever other nodes and fetched sets contribute.
    fn is_certain(&self, finding: &forwarding::analysis::Finding, site: &Site) -> bool {
        use forwarding::analysis::Finding;
        match finding {
            Finding::UnmatchedRule(number) | Finding::UndeliverableRule(number) => {
                let mut rules = site.topology.plan.policy.firewall().rules().iter();
                let rule = rules.find(|it| it.number == *number);
                self.is_only_node()
                    && rule.is_some_and(|it| !self.stand_ins.is_named_by(&it.conditions))
            }
            // The validator already warns of a service without a service-route.
            Finding::NoRoute(service) => {
                let mut routes = self.router.service_routes.iter();
                sites::distinct_nodes(self.router).count() == 1
                    && routes.any(|it| it.service == *service)
            }
            Finding::ShadowedRule { .. }
            | Finding::MissesForward { .. }
            | Finding::ShadowedEntry { .. }
            | Finding::LiftedDenial { .. }
            | Finding::RoutedToUplink(_)
            | Finding::JoinsTenants { .. } => true,
        }
    }

    /// One warning for ssh and one for the web page, if a sender loses them.
    fn lockouts(&self, old: &Site, changes: &[Change], vocabulary: &Vocabulary) -> Vec<Problem> {
        let warning = |(name, port)| {
            let key = transport_key(Protocol::TCP, port);
            let mut who = Vec::new();
            for change in changes {
                let loses = change.kind == ChangeKind::Loses && change.target == Target::Router;
                if loses && change.flows.transports.contains(key) {
                    add_new(&mut who, vocabulary.subject(change));
                }
            }
            let mut offered = old.local_services.iter();
            let was_offered = offered.any(|it| it.transports.contains(key));
            (was_offered && !who.is_empty()).then(|| messages::lockout(name, &who))
        };
        let services = [
            ("ssh", 22),
            ("the web page and the API", self.router.api.port),
        ];
        services.into_iter().filter_map(warning).collect()
    }
}

#[cfg(test)]
mod tests;

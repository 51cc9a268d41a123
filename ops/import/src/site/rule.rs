//! Firewall rules, and the reduction of several chains to one first-match list.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::Domain;
use super::condition::{Condition, Term};
use crate::report::ImportError;
use crate::source::{Node, Origin};
use crate::statement::truncate_to_word;

/// Tandem's limit for firewall rules.
pub(crate) const MAX_RULES: usize = 20_000;
const MAX_COMBINATIONS: usize = 2_000_000;
const MAX_LISTED_OMISSIONS: usize = 8;

/// Names of interfaces; `None` matches any.
pub(crate) type Interfaces = Option<BTreeSet<String>>;

/// The conditions of a rule. The default matches every flow.
#[derive(Clone, Default)]
pub(crate) struct Match {
    pub(crate) family: Option<Domain>,
    pub(crate) ingress: Interfaces,
    pub(crate) egress: Interfaces,
    pub(crate) source: Condition,
    pub(crate) destination: Condition,
    pub(crate) protocol: Condition,
    pub(crate) source_port: Condition,
    pub(crate) destination_port: Condition,
}

impl Match {
    pub(crate) fn between(ingress: Interfaces, egress: Interfaces) -> Self {
        Self {
            ingress,
            egress,
            ..Self::default()
        }
    }

    pub(crate) fn to_router() -> Self {
        Self {
            destination: Condition::router(),
            ..Self::default()
        }
    }

    fn conditions(&self) -> [&Condition; 5] {
        [
            &self.source,
            &self.destination,
            &self.protocol,
            &self.source_port,
            &self.destination_port,
        ]
    }

    pub(super) fn addresses_can_match(&self, family: Domain) -> bool {
        self.source.can_match(family) && self.destination.can_match(family)
    }

    pub(crate) fn is_empty(&self) -> bool {
        [&self.ingress, &self.egress]
            .into_iter()
            .flatten()
            .any(BTreeSet::is_empty)
            || self.family.is_some_and(|it| !self.addresses_can_match(it))
            || self.egress.is_some() && Condition::router().covers(&self.destination)
            || self.conditions().into_iter().any(Condition::is_empty)
    }

    pub(crate) fn covers(&self, other: &Self) -> bool {
        let includes = |outer: &Interfaces, inner: &Interfaces| {
            outer
                .as_ref()
                .is_none_or(|outer| inner.as_ref().is_some_and(|it| it.is_subset(outer)))
        };
        self.family.is_none_or(|it| other.family == Some(it))
            && includes(&self.ingress, &other.ingress)
            && includes(&self.egress, &other.egress)
            && self
                .conditions()
                .into_iter()
                .zip(other.conditions())
                .all(|(a, b)| a.covers(b))
    }

    /// The conditions that the replies to the matching flows meet.
    pub(crate) fn reversed(mut self) -> Self {
        std::mem::swap(&mut self.ingress, &mut self.egress);
        std::mem::swap(&mut self.source, &mut self.destination);
        std::mem::swap(&mut self.source_port, &mut self.destination_port);
        self
    }
}

pub(crate) fn common_interfaces(
    one: Option<&BTreeSet<String>>,
    other: Option<&BTreeSet<String>>,
) -> Interfaces {
    one.zip(other)
        .map(|(a, b)| a & b)
        .or_else(|| one.or(other).cloned())
}

#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Action {
    Allow,
    Drop,
    Reject,
    /// Continues in the calling chain. It does not occur in a finished list.
    Return,
}

impl Action {
    pub(crate) const fn denies(self) -> bool {
        matches!(self, Self::Drop | Self::Reject)
    }
}

#[derive(Clone)]
pub(crate) struct Rule {
    pub(crate) origin: Rc<Origin>,
    pub(crate) description: String,
    pub(crate) matching: Match,
    pub(crate) action: Action,
    pub(crate) is_logged: bool,
    pub(crate) is_enabled: bool,
    /// The name of the schedule outside which the rule is skipped.
    pub(crate) schedule: Option<String>,
    /// The tag that an inbound rule of pf gives to its flows, or that an outbound one requires.
    pub(crate) tag: Option<String>,
    /// The parts of the source rule that Tandem cannot express. `matching` then selects at least the flows that the
    /// source rule does, and the user must decide whether to enable the rule.
    pub(crate) omissions: Vec<String>,
    /// The servers' addresses and ports that a denial excludes, each with its leaf, although it does not match them.
    pub(crate) exemptions: Vec<(&'static str, Term)>,
}

impl Rule {
    pub(crate) fn new(
        origin: &Rc<Origin>,
        description: &str,
        matching: Match,
        action: Action,
    ) -> Self {
        let description = truncate_to_word(description);
        Self {
            origin: Rc::clone(origin),
            description,
            matching,
            action,
            is_logged: false,
            is_enabled: true,
            schedule: None,
            tag: None,
            omissions: Vec::new(),
            exemptions: Vec::new(),
        }
    }

    /// The rule that ends a list whose default is to allow.
    pub(crate) fn allow_all() -> Self {
        Self::new(&Rc::default(), "", Match::default(), Action::Allow)
    }

    pub(crate) fn omit(&mut self, what: String) {
        if self.omissions.len() < MAX_LISTED_OMISSIONS && !self.omissions.contains(&what) {
            self.omissions.push(what);
        }
    }

    /// Records that the rule's setting `what` cannot be expressed.
    pub(crate) fn omit_setting(&mut self, what: &str) {
        self.omit(format!(
            "the {what} of source line {}",
            self.origin.line.unwrap_or(1)
        ));
    }

    /// Returns `condition`, or else records the omission of `what` and returns a condition that matches everything.
    pub(crate) fn or_omit(&mut self, condition: Option<Condition>, what: &str) -> Condition {
        if condition.is_none() {
            self.omit_setting(what);
        }
        condition.unwrap_or_default()
    }

    /// Records every unread field of `node` as an omission, and ports of protocols other than TCP and UDP.
    pub(crate) fn omit_unread(&mut self, node: &Node) {
        for field in node.take_unread() {
            self.omit(field.label());
        }
        let matching = &mut self.matching;
        let has_ports = !matching.source_port.is_any() || !matching.destination_port.is_any();
        if has_ports
            && Condition::protocol("tcp/udp").is_some_and(|it| !it.covers(&matching.protocol))
        {
            matching.source_port = Condition::default();
            matching.destination_port = Condition::default();
            self.omit_setting("ports");
        }
    }

    /// Whether no flow of `matching` gets past this rule.
    pub(crate) fn decides_all(&self, matching: &Match) -> bool {
        self.is_enabled
            && self.schedule.is_none()
            && self.omissions.is_empty()
            && self.matching.covers(matching)
    }

    /// This rule for only the flows of `scope`; `None` if there are none.
    pub(crate) fn within(&self, scope: &Match) -> Option<Self> {
        let own = &self.matching;
        let ingress = common_interfaces(own.ingress.as_ref(), scope.ingress.as_ref());
        let egress = common_interfaces(own.egress.as_ref(), scope.egress.as_ref());
        let interfaces = Match::between(ingress, egress);
        if interfaces.is_empty() || own.family.zip(scope.family).is_some_and(|(a, b)| a != b) {
            return None;
        }
        let mut rule = self.clone();
        let mut both = |own: &Condition, outer: &Condition, what| {
            own.and(outer).unwrap_or_else(|| {
                rule.omit_setting(what);
                outer.clone()
            })
        };
        rule.matching = Match {
            family: own.family.or(scope.family),
            source: both(&own.source, &scope.source, "source"),
            destination: both(&own.destination, &scope.destination, "destination"),
            protocol: both(&own.protocol, &scope.protocol, "protocol"),
            source_port: both(&own.source_port, &scope.source_port, "source port"),
            destination_port: both(
                &own.destination_port,
                &scope.destination_port,
                "destination port",
            ),
            ..interfaces
        };
        (!rule.matching.is_empty()).then_some(rule)
    }
}

/// Combines rule lists, within limits on the work and on the result.
#[derive(Default)]
pub(crate) struct Combiner {
    combinations: usize,
}

impl Combiner {
    /// Counts `steps` of work towards a list that has `length` rules so far.
    pub(crate) fn count(&mut self, steps: usize, length: usize) -> Result<(), ImportError> {
        self.combinations += steps;
        if self.combinations > MAX_COMBINATIONS || length > MAX_RULES {
            return Err(ImportError::TooLarge(
                "20,000 rules or 2,000,000 combinations of rules",
            ));
        }
        Ok(())
    }

    /// The rules of `list` for only the flows that match `outer`.
    pub(crate) fn restrict<'a>(
        &mut self,
        outer: &Rule,
        list: impl IntoIterator<Item = &'a Rule>,
    ) -> Result<Vec<Rule>, ImportError> {
        let mut result = Vec::new();
        for inner in list {
            self.count(1, result.len())?;
            if let Some(mut rule) = inner.within(&outer.matching) {
                rule.is_logged |= outer.is_logged;
                rule.is_enabled &= outer.is_enabled;
                if let Some(schedule) = &outer.schedule
                    && rule.schedule.get_or_insert_with(|| schedule.clone()) != schedule
                {
                    rule.omit(format!("the schedule {schedule}"));
                }
                for omission in &outer.omissions {
                    rule.omit(omission.clone());
                }
                if rule.origin.line.is_none() {
                    rule.origin = Rc::clone(&outer.origin);
                }
                let parts = [&outer.description, &inner.description]
                    .into_iter()
                    .filter(|it| !it.is_empty());
                let joined = parts
                    .map(String::as_str)
                    .collect::<Vec<_>>()
                    .join(", then ");
                rule.description = truncate_to_word(&joined);
                result.push(rule);
            }
            if inner.decides_all(&outer.matching) {
                break;
            }
        }
        Ok(result)
    }

    /// Lets `next` decide the flows to which `list` applies `action`. `next` must decide every flow.
    pub(crate) fn continue_with<'a>(
        &mut self,
        list: Vec<Rule>,
        action: Action,
        next: impl IntoIterator<Item = &'a Rule> + Copy,
    ) -> Result<Vec<Rule>, ImportError> {
        let mut result = Vec::new();
        for rule in list {
            self.count(1, result.len())?;
            if rule.action == action {
                result.extend(self.restrict(&rule, next)?);
            } else {
                result.push(rule);
            }
        }
        Ok(result)
    }
}

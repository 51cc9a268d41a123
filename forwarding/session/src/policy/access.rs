//! Evaluates the access list of a service.

use std::cmp::Reverse;
use std::net::IpAddr;

use ipnet::IpNet;
use types::Name;

use super::input::{AccessRule, DefaultAccess};
use super::ranges::RangeSet;
use super::rule::RuleLabel;
use super::tenants::{is_self_or_ancestor, tenant_depth};

/// A service's access rules, most specific first, and the default for senders that match none.
#[derive(Clone, Debug)]
pub struct ServiceAccessList {
    rules: Vec<AccessRule>,
    /// The positions of the rules that deny.
    denials: Vec<usize>,
    scope: DefaultAccess,
}

impl ServiceAccessList {
    /// Sorts the access rules: longer prefix first, then deeper tenant, then deny before allow.
    pub fn new(mut rules: Vec<AccessRule>, scope: DefaultAccess) -> Self {
        rules.sort_by_key(|rule| {
            let prefix = rule.prefix.map_or(0, |net| u16::from(net.prefix_len()) + 1);
            let tenant = rule.tenant.as_ref().map_or(0, tenant_depth);
            (Reverse(prefix), Reverse(tenant), rule.allow)
        });
        let denials = rules.iter().enumerate().filter(|(_, it)| !it.allow);
        Self {
            denials: denials.map(|(position, _)| position).collect(),
            rules,
            scope,
        }
    }

    /// Whether the default restricts nothing, so that any `allow` rule admits a sender without an entry.
    pub(super) fn is_left_to_rules(&self) -> bool {
        self.scope == DefaultAccess::Rules
    }

    /// The position of the access rule that decides for a sender, or the number of rules if the default applies. A
    /// denial decides unless an exception to it matches.
    pub(super) fn deciding_position(&self, tenant: Option<&Name>, source: IpAddr) -> usize {
        let denial = self
            .denials()
            .find(|it| self.denies_at(*it, tenant, source));
        let allows = |it: &AccessRule| it.allow && it.matches(tenant, source);
        let found = denial.or_else(|| self.rules.iter().position(allows));
        found.unwrap_or(self.rules.len())
    }

    /// The positions of the rules that deny.
    pub fn denials(&self) -> impl Iterator<Item = usize> {
        self.denials.iter().copied()
    }

    /// Whether the denial at `position` applies to a sender. The default applies if no rule matches.
    pub(super) fn denies_at(&self, position: usize, tenant: Option<&Name>, source: IpAddr) -> bool {
        let mut matching = self.rules.iter().filter(|it| it.matches(tenant, source));
        match self.rules.get(position) {
            Some(rule) => {
                rule.matches(tenant, source) && !matching.any(|it| it.is_exception_to(rule))
            }
            None => matching.next().is_none(),
        }
    }

    /// The source addresses of `tenant` to which the denial at `position` applies.
    pub fn sources_denied_at(&self, position: usize, tenant: Option<&Name>) -> RangeSet {
        let denial = self.rules.get(position);
        let matching = denial.map_or_else(RangeSet::all, |it| it.matching_sources(tenant));
        if matching.is_empty() {
            return matching;
        }
        let others = self.exceptions_to(position);
        let others = others.flat_map(|it| it.matching_sources(tenant).ranges().to_vec());
        matching.difference(&others.collect())
    }

    /// The rules that take senders from the denial at `position`. For the default, these are all.
    pub fn exceptions_to(&self, position: usize) -> impl Iterator<Item = &AccessRule> {
        let (denial, rules) = (self.rules.get(position), self.rules.iter());
        rules.filter(move |it| denial.is_none_or(|denial| it.is_exception_to(denial)))
    }

    /// Whether a `deny` rule refuses the sender, as opposed to the default.
    pub fn denies_explicitly(&self, tenant: Option<&Name>, source: IpAddr) -> bool {
        self.denials().any(|it| self.denies_at(it, tenant, source))
    }

    /// The access rules of `service` with their display names, in order of precedence and with the default last.
    pub(super) fn rule_labels_with_default(&self, service: &Name) -> Vec<RuleLabel> {
        let rules = self.rules.iter();
        let rules = rules.map(|it| RuleLabel::from_access_rule(service, it));
        let allows = self.is_allow_rule(self.rules.len());
        let default = RuleLabel::from_sender_description(service, allows, "by default");
        rules.chain([default]).collect()
    }

    /// The rules in order of precedence, without the default.
    pub fn rules(&self) -> &[AccessRule] {
        &self.rules
    }

    /// Whether the rule at `position` allows access. The position after the last rule is the default.
    pub fn is_allow_rule(&self, position: usize) -> bool {
        let rule = self.rules.get(position);
        rule.map_or(self.scope == DefaultAccess::Public, |it| it.allow)
    }

    /// For each rule position, the source addresses of `tenant` for which that rule decides.
    pub fn first_match_sources_per_rule(&self, tenant: Option<&Name>) -> Vec<RangeSet> {
        let mut rest = RangeSet::all();
        let mut parts = vec![RangeSet::default(); self.rules.len()];
        let denied = self
            .denials()
            .map(|it| (it, self.sources_denied_at(it, tenant)));
        let allowing = self.rules.iter().enumerate().filter(|(_, it)| it.allow);
        let allowed = allowing.map(|(position, it)| (position, it.matching_sources(tenant)));
        for (position, sources) in denied.chain(allowed).filter(|(_, it)| !it.is_empty()) {
            if let Some(part) = parts.get_mut(position) {
                *part = rest.intersection(&sources);
            }
            rest = rest.difference(&sources);
        }
        parts.push(rest);
        parts
    }

    /// Whether the sender may use the service.
    pub fn allows_sender(&self, tenant: Option<&Name>, source: IpAddr) -> bool {
        self.is_allow_rule(self.deciding_position(tenant, source))
    }
}

impl AccessRule {
    /// The source addresses of `tenant` that this rule matches.
    pub fn matching_sources(&self, tenant: Option<&Name>) -> RangeSet {
        match self.prefix {
            _ if !self.matches_tenant(tenant) => RangeSet::default(),
            Some(prefix) => RangeSet::of_prefixes([prefix]),
            None => RangeSet::all(),
        }
    }

    /// Whether this rule allows a part of the senders of `denial`, and names them at least as precisely.
    fn is_exception_to(&self, denial: &Self) -> bool {
        let is_in_prefix = |denied: IpNet| self.prefix.is_some_and(|it| denied.contains(&it));
        self.allow
            && denial.matches_tenant(self.tenant.as_ref())
            && denial.prefix.is_none_or(is_in_prefix)
            && (&self.tenant, self.prefix) != (&denial.tenant, denial.prefix)
    }

    fn matches_tenant(&self, tenant: Option<&Name>) -> bool {
        let wanted = self.tenant.as_ref();
        wanted.is_none_or(|wanted| tenant.is_some_and(|it| is_self_or_ancestor(wanted, it)))
    }

    fn matches(&self, tenant: Option<&Name>, source: IpAddr) -> bool {
        self.matches_tenant(tenant) && self.prefix.is_none_or(|net| net.contains(&source))
    }
}

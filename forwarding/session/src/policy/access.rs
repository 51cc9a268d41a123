//! Evaluates the access list of a service.

use std::cmp::Reverse;
use std::net::IpAddr;

use types::Name;

use super::input::{AccessRule, DefaultAccess};
use super::ranges::RangeSet;
use super::rule::RuleLabel;
use super::tenants::{is_self_or_ancestor, tenant_depth};

/// A service's access rules, most specific first, and the default for senders that match none.
#[derive(Clone, Debug)]
pub struct ServiceAccessList {
    rules: Vec<AccessRule>,
    default_allows: bool,
}

impl ServiceAccessList {
    /// Sorts the access rules by precedence: longer prefix first, then deeper tenant, then deny before allow.
    pub fn new(mut rules: Vec<AccessRule>, scope: DefaultAccess) -> Self {
        rules.sort_by_key(|rule| {
            let prefix = rule.prefix.map_or(0, |net| u16::from(net.prefix_len()) + 1);
            let tenant = rule.tenant.as_ref().map_or(0, tenant_depth);
            (Reverse(prefix), Reverse(tenant), rule.allow)
        });
        Self {
            rules,
            default_allows: scope == DefaultAccess::Public,
        }
    }

    /// The index of the first access rule that matches a sender, or the number of rules if the default applies.
    pub(super) fn first_match_index(&self, tenant: Option<&Name>, source: IpAddr) -> usize {
        let found = self.rules.iter().position(|it| it.matches(tenant, source));
        found.unwrap_or(self.rules.len())
    }

    /// The access rules of `service` with their display names, in order of precedence and with the default last.
    pub(super) fn rule_labels_with_default(&self, service: &Name) -> Vec<RuleLabel> {
        let rules = self.rules.iter();
        let rules = rules.map(|it| RuleLabel::from_access_rule(service, it));
        let default =
            RuleLabel::from_sender_description(service, self.default_allows, "by default");
        rules.chain([default]).collect()
    }

    /// The rules in order of precedence, without the default.
    pub fn rules(&self) -> &[AccessRule] {
        &self.rules
    }

    /// Whether the rule at `position` allows access. The position after the last rule is the default.
    pub fn is_allow_rule(&self, position: usize) -> bool {
        let rule = self.rules.get(position);
        rule.map_or(self.default_allows, |it| it.allow)
    }

    /// For each rule position, the source addresses of `tenant` for which that rule is the first match.
    pub fn first_match_sources_per_rule(&self, tenant: Option<&Name>) -> Vec<RangeSet> {
        let mut rest = RangeSet::all();
        let mut parts = Vec::with_capacity(self.rules.len() + 1);
        for rule in &self.rules {
            let sources = rule.matching_sources(tenant);
            parts.push(rest.intersection(&sources));
            if !sources.is_empty() {
                rest = rest.difference(&sources);
            }
        }
        parts.push(rest);
        parts
    }

    /// Whether the sender may use the service.
    pub fn allows_sender(&self, tenant: Option<&Name>, source: IpAddr) -> bool {
        self.is_allow_rule(self.first_match_index(tenant, source))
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

    fn matches_tenant(&self, tenant: Option<&Name>) -> bool {
        let wanted = self.tenant.as_ref();
        wanted.is_none_or(|wanted| tenant.is_some_and(|it| is_self_or_ancestor(wanted, it)))
    }

    fn matches(&self, tenant: Option<&Name>, source: IpAddr) -> bool {
        self.matches_tenant(tenant) && self.prefix.is_none_or(|net| net.contains(&source))
    }
}

//! The ordered NAT rules, which select flows by the conditions of the firewall. The first match decides.

use std::net::IpAddr;

use super::flow_match::{Flow, FlowMatch};
use super::rule::RuleLabel;
use super::rule_index::RuleIndex;

/// How source NAT chooses the port of a session.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum PortMode {
    /// The source port is kept unless another host uses it.
    #[default]
    Keep,
    /// The source port is kept unless another host uses it for the same destination.
    Static,
    /// The port is random.
    Random,
}

/// The source address that a NAT rule gives a session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum SourceNatAddress {
    /// The source is not translated.
    Original,
    /// The source NAT address that the session would get without the rule; if there is none, the egress interface's
    /// address.
    Egress,
    /// This address. The rule's conditions must exclude the other address family.
    Fixed(IpAddr),
}

/// What a `no-nat` or `source-nat` rule does.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SourceNatAction {
    /// The source address after translation.
    pub address: SourceNatAddress,
    /// How the source port is chosen.
    pub port_mode: PortMode,
}

/// What a `redirect` rule does: it delivers a TCP or UDP flow to the router itself.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct RedirectAction {
    /// The port of the router's service; `None` keeps the destination port.
    pub port: Option<u16>,
}

/// What a `destination-nat` rule does: it sends a flow to another host.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct DestinationNatAction {
    /// The host. The rule's conditions must exclude the other address family.
    pub address: IpAddr,
    /// The host's port; `None` keeps the destination port. With a port, the rule must match only TCP and UDP.
    pub port: Option<u16>,
}

/// One compiled NAT rule.
#[derive(Clone, Debug)]
pub struct NatRule<A> {
    /// The rule's number in the configuration.
    pub number: u32,
    /// The rule's name in diagnostics.
    pub label: RuleLabel,
    /// The conditions that a flow must meet.
    pub conditions: FlowMatch,
    /// The translation of matching flows.
    pub action: A,
}

/// The NAT rules of one kind in order of evaluation, with an index for matching flows.
#[derive(Clone, Debug)]
pub struct NatRuleList<A> {
    rules: Vec<NatRule<A>>,
    index: RuleIndex,
}

impl<A> NatRule<A> {
    /// Creates the rule with `number`.
    pub fn new(number: u32, conditions: FlowMatch, action: A) -> Self {
        Self {
            number,
            label: RuleLabel::new("", format!("nat-rule {number}"), true),
            conditions,
            action,
        }
    }
}

impl<A> Default for NatRuleList<A> {
    fn default() -> Self {
        Self::new(Vec::new())
    }
}

impl<A> NatRuleList<A> {
    /// Indexes `rules`, which are in order of evaluation.
    pub fn new(rules: Vec<NatRule<A>>) -> Self {
        let index = RuleIndex::new(rules.iter().map(|it| &it.conditions));
        Self { rules, index }
    }

    /// The rules in order of evaluation.
    pub fn rules(&self) -> &[NatRule<A>] {
        &self.rules
    }

    /// The first rule that matches `flow`.
    #[inline]
    pub fn first_match(&self, flow: &Flow<'_>) -> Option<&NatRule<A>> {
        self.index.find(flow, |position| {
            let rule = self.rules.get(position);
            rule.filter(|it| it.conditions.matches(flow))
        })
    }
}

//! One condition of a rule, such as its source, and the intersection of two conditions.

use std::net::IpAddr;
use std::rc::Rc;

use ipnet::IpNet;

use super::names::{port_number, protocol_number};
use super::parse_prefix;
use super::sets::SetKind;
use super::span::{Domain, Span, difference, intersection, union};
use crate::statement::Statement;

/// A larger set is represented by its bounds, which limits the cost of an intersection.
const MAX_SPANS: usize = 256;

/// One value of a condition: a literal, a set, `subnet:INTERFACE` or `router`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Term {
    pub(super) text: Rc<str>,
    /// All values that the term can match.
    pub(super) spans: Rc<[Span]>,
    /// Whether the term always matches all of `spans`.
    is_exact: bool,
}

impl Term {
    fn literal(span: Span) -> Self {
        Self {
            text: span.to_string().into(),
            spans: [span].into(),
            is_exact: true,
        }
    }

    pub(crate) fn prefix(prefix: impl Into<IpNet>) -> Self {
        Self::literal(Span::of_prefix(prefix.into()))
    }

    /// Parses an address, prefix or range.
    pub(crate) fn address(text: &str) -> Option<Self> {
        let Some((first, last)) = text.split_once('-') else {
            return parse_prefix(text).map(Self::prefix);
        };
        let (first, last): (IpAddr, IpAddr) = (first.parse().ok()?, last.parse().ok()?);
        (first.is_ipv4() == last.is_ipv4() && first <= last)
            .then(|| Self::literal(Span::between(first, last)))
    }

    /// Parses a port, service name or range.
    pub(crate) fn port(text: &str) -> Option<Self> {
        let range = || {
            text.split_once(['-', ':'])
                .and_then(|(first, last)| port_number(first).zip(port_number(last)))
        };
        let (first, last) = port_number(text).map(|it| (it, it)).or_else(range)?;
        (first.max(1) <= last).then(|| Self::literal(Span::new(Domain::Port, first.max(1), last)))
    }

    /// A term whose values are known only at run time.
    pub(super) fn dynamic(kind: SetKind, text: &str) -> Self {
        let spans = match kind {
            SetKind::Address => Domain::FAMILIES
                .map(|it| Span::of_prefix(it.default_route()))
                .into(),
            SetKind::Port => [Span::new(Domain::Port, 1, u16::MAX)].into(),
        };
        Self {
            text: text.into(),
            spans,
            is_exact: false,
        }
    }

    /// A term that stands for all of `members`.
    pub(super) fn named(text: &str, members: &[Self]) -> Self {
        let mut spans = spans_of(members);
        let is_small = spans.len() <= MAX_SPANS;
        if !is_small {
            let domains = spans.chunk_by(|a, b| a.domain == b.domain);
            spans = domains
                .filter_map(|it| {
                    Some(Span {
                        last: it.last()?.last,
                        ..*it.first()?
                    })
                })
                .collect();
        }
        Self {
            text: text.into(),
            spans: spans.into(),
            is_exact: is_small && members.iter().all(|it| it.is_exact),
        }
    }
}

fn spans_of<'a>(terms: impl IntoIterator<Item = &'a Term>) -> Vec<Span> {
    union(terms.into_iter().flat_map(|it| it.spans.iter().copied()))
}

/// The values that `terms` always match.
fn certain_spans_of(terms: &[Term]) -> Vec<Span> {
    spans_of(terms.iter().filter(|it| it.is_exact))
}

/// Whether `outer` certainly matches everything that `inner` does.
fn includes(outer: &[Term], inner: &[Term]) -> bool {
    let others = inner
        .iter()
        .filter(|term| outer.iter().all(|it| it.text != term.text));
    difference(&spans_of(others), &certain_spans_of(outer)).is_empty()
}

/// The default condition matches everything.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct Condition {
    any_of: Option<Rc<[Term]>>,
    none_of: Vec<Term>,
}

impl Condition {
    pub(crate) fn any_of(terms: impl IntoIterator<Item = Term>) -> Self {
        Self {
            any_of: Some(terms.into_iter().collect()),
            none_of: Vec::new(),
        }
    }

    pub(crate) fn none_of(terms: impl IntoIterator<Item = Term>) -> Self {
        Self::default().except(terms)
    }

    /// Parses a list that is separated by commas. `None` if `parse` refuses an item, or the list is too long.
    pub(crate) fn parse_list(text: &str, parse: impl FnMut(&str) -> Option<Term>) -> Option<Self> {
        let terms: Vec<_> = text
            .split(',')
            .map(str::trim)
            .map(parse)
            .collect::<Option<_>>()?;
        (terms.len() <= MAX_SPANS).then(|| Self::any_of(terms))
    }

    pub(crate) fn router() -> Self {
        Self::any_of([Term::dynamic(SetKind::Address, "router")])
    }

    /// Parses a protocol. As in Tandem, `icmp` includes ICMPv6.
    pub(crate) fn protocol(text: &str) -> Option<Self> {
        let term = |number: u8| Term::literal(Span::new(Domain::Protocol, number, number));
        Some(match text.to_lowercase().as_str() {
            "any" | "all" | "ip" => Self::default(),
            "tcp/udp" | "tcp_udp" => Self::any_of([6, 17].map(term)),
            "icmp" | "1" => Self::any_of([Term::named("icmp", &[1, 58].map(term))]),
            other => Self::any_of([term(protocol_number(other)?)]),
        })
    }

    pub(crate) fn except(mut self, terms: impl IntoIterator<Item = Term>) -> Self {
        self.none_of.extend(terms);
        self.none_of.sort_by(|a, b| a.text.cmp(&b.text));
        self.none_of.dedup();
        self
    }

    /// The condition that matches where either does. `None` unless both only list values, and not too many.
    pub(crate) fn or(&self, other: &Self) -> Option<Self> {
        let terms = [&**self.any_of.as_ref()?, &**other.any_of.as_ref()?].concat();
        let is_plain = self.none_of.is_empty() && other.none_of.is_empty();
        (is_plain && terms.len() <= MAX_SPANS).then(|| Self::any_of(terms))
    }

    /// The opposite condition if `is_negated`. `None` if one condition cannot express it.
    pub(crate) fn negated_if(self, is_negated: bool) -> Option<Self> {
        match &self.any_of {
            _ if !is_negated => Some(self),
            None => Some(Self::any_of(self.none_of)),
            Some(terms) => self
                .none_of
                .is_empty()
                .then(|| Self::none_of(terms.iter().cloned())),
        }
    }

    pub(crate) fn is_any(&self) -> bool {
        self.any_of.is_none() && self.none_of.is_empty()
    }

    pub(crate) fn has_only_exclusions(&self) -> bool {
        self.any_of.is_none()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.any_of
            .as_ref()
            .is_some_and(|it| includes(&self.none_of, it))
    }

    pub(super) fn can_match(&self, family: Domain) -> bool {
        self.any_of.as_ref().is_none_or(|terms| {
            terms
                .iter()
                .flat_map(|it| &*it.spans)
                .any(|it| it.domain == family)
        })
    }

    /// The matching values as literals, if they are listed and fixed.
    pub(crate) fn literals(&self) -> Option<Vec<String>> {
        let terms = self.any_of.as_ref()?;
        let is_fixed = terms.iter().chain(&self.none_of).all(|it| it.is_exact);
        let spans = difference(&spans_of(&**terms), &spans_of(&self.none_of));
        is_fixed.then(|| spans.iter().map(Span::to_string).collect())
    }

    pub(crate) fn single_literal(&self) -> Option<String> {
        self.literals().filter(|it| it.len() == 1)?.pop()
    }

    /// Whether this condition certainly matches everything that `other` does.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        let has_values = self
            .any_of
            .as_ref()
            .is_none_or(|outer| other.any_of.as_ref().is_some_and(|it| includes(outer, it)));
        has_values
            && self
                .none_of
                .iter()
                .all(|it| other.none_of.contains(it) || !other.may_include(it))
    }

    /// Whether the listed values may overlap `term`, apart from those whose text `is_elsewhere`.
    pub(super) fn may_include_except(
        &self,
        term: &Term,
        is_elsewhere: impl Fn(&str) -> bool,
    ) -> bool {
        self.any_of.as_ref().is_none_or(|terms| {
            let others = terms.iter().filter(|it| !is_elsewhere(&it.text));
            !intersection(&spans_of(others), &term.spans).is_empty()
        })
    }

    /// This condition for an `allow` rule in `families`. In Tandem, exclusions alone match only the families of their
    /// literal values, so the result lists the families unless that is certain to be the same.
    pub(super) fn in_families(mut self, families: &[Domain]) -> Self {
        let is_neutral = |it: &Term| {
            let is_default = |family: Domain| *it == Term::prefix(family.default_route());
            &*it.text == "router"
                || it.text.starts_with("subnet:")
                || Domain::FAMILIES.into_iter().any(is_default)
        };
        let literals = || self.none_of.iter().filter(|it| !is_neutral(it));
        let is_named = |family: &Domain| {
            let mut spans = literals()
                .filter(|it| it.is_exact)
                .flat_map(|it| &*it.spans);
            spans.any(|it| it.domain == *family)
        };
        if self.any_of.is_none() && literals().next().is_some() && !families.iter().all(is_named) {
            self.any_of = Some(
                families
                    .iter()
                    .map(|it| Term::prefix(it.default_route()))
                    .collect(),
            );
        }
        self
    }

    fn may_include(&self, term: &Term) -> bool {
        self.may_include_except(term, |_| false)
    }

    /// The condition that matches where both do. `None` if both list values that are known only at run time.
    pub(crate) fn and(&self, other: &Self) -> Option<Self> {
        let listed = match (&self.any_of, &other.any_of) {
            (Some(one), Some(two)) => intersect_terms(one, two)?,
            (None, terms) | (terms, None) => Self {
                any_of: terms.clone(),
                none_of: Vec::new(),
            },
        };
        Some(listed.except(self.none_of.iter().chain(&other.none_of).cloned()))
    }

    /// Writes the condition as leaves called `leaf`. The caller omits a rule with an empty condition.
    pub(super) fn write(&self, leaf: &str, block: &mut Statement) {
        for term in self
            .any_of
            .iter()
            .flat_map(|it| &**it)
            .filter(|it| !it.spans.is_empty())
        {
            block.add_leaf(leaf, &term.text);
        }
        for term in self
            .none_of
            .iter()
            .filter(|it| !it.spans.is_empty() && self.may_include(it))
        {
            block.add_leaf(leaf, &format!("!{}", term.text));
        }
    }
}

fn intersect_terms(one: &[Term], two: &[Term]) -> Option<Condition> {
    let orders = [(one, two), (two, one)];
    if let Some((inner, _)) = orders.iter().find(|(inner, outer)| includes(outer, inner)) {
        return Some(Condition::any_of(inner.iter().cloned()));
    }
    let is_exact = |terms: &[Term]| terms.iter().all(|it| it.is_exact);
    let common = intersection(&spans_of(one), &spans_of(two));
    if common.is_empty() || is_exact(one) && is_exact(two) {
        return Some(Condition::any_of(common.into_iter().map(Term::literal)));
    }
    let (dynamic, _) = orders.into_iter().find(|(_, other)| is_exact(other))?;
    let outside = difference(&spans_of(dynamic), &common);
    Some(Condition::any_of(dynamic.iter().cloned()).except(outside.into_iter().map(Term::literal)))
}

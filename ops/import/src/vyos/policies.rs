//! Converts route-maps, and the lists that they and routing protocols refer to, to route policies.

use std::collections::BTreeSet;

use ipnet::IpNet;

use super::{Reader, entry, numbered};
use crate::site::{Domain, parse_prefix};
use crate::source::Node;
use crate::statement::{Statement, placeholder};

/// The most prefix ranges of one list, and the most statements of one policy.
const MAX_ENTRIES: usize = 2_000;

/// The prefixes within `prefix` whose length is from `shortest` to `longest`.
#[derive(Clone, Copy)]
struct Range {
    prefix: IpNet,
    shortest: u8,
    longest: u8,
}

impl Range {
    fn exactly(prefix: IpNet) -> Self {
        Self {
            prefix,
            shortest: prefix.prefix_len(),
            longest: prefix.prefix_len(),
        }
    }

    fn within(prefix: IpNet) -> Self {
        Self {
            longest: prefix.max_prefix_len(),
            ..Self::exactly(prefix)
        }
    }

    fn all(is_ipv6: bool) -> Self {
        Self::within(if is_ipv6 { Domain::Ipv6 } else { Domain::Ipv4 }.default_route())
    }

    fn and(self, other: Self) -> Option<Self> {
        let orders = [(self.prefix, other.prefix), (other.prefix, self.prefix)];
        let (_, prefix) = orders
            .into_iter()
            .find(|(outer, inner)| outer.contains(inner))?;
        let (shortest, longest) = (
            self.shortest.max(other.shortest),
            self.longest.min(other.longest),
        );
        (shortest <= longest).then_some(Self {
            prefix,
            shortest,
            longest,
        })
    }

    fn without(self, other: Self) -> Vec<Self> {
        let Some(common) = self.and(other) else {
            return vec![self];
        };
        let mut rest = Vec::new();
        if self.shortest < common.shortest {
            rest.push(Self {
                longest: common.shortest - 1,
                ..self
            });
        }
        if common.longest < self.longest {
            rest.push(Self {
                shortest: common.longest + 1,
                ..self
            });
        }
        let mut inner = common.prefix;
        while let Some(outer) = inner.supernet().filter(|_| inner != self.prefix) {
            let halves = outer.subnets(inner.prefix_len()).into_iter().flatten();
            rest.extend(
                halves
                    .filter(|it| *it != inner)
                    .map(|prefix| Self { prefix, ..common }),
            );
            inner = outer;
        }
        rest
    }
}

/// One step of a first-match filter. A route that matches no step is denied. The default denies every route.
#[derive(Clone, Default)]
struct Clause {
    permits: bool,
    /// `None` matches all prefixes.
    ranges: Option<Vec<Range>>,
    /// The description, the other conditions and the `set` block, in Tandem's grammar.
    settings: Statement,
}

impl Clause {
    /// The clause for the routes that both match, with the verdict of `other`. `None` if Tandem cannot express it.
    fn and(&self, other: &Self) -> Option<Self> {
        let is_in_both = |leaf| {
            self.settings
                .child(leaf)
                .and(other.settings.child(leaf))
                .is_some()
        };
        if ["match-as-path", "match-community", "set"]
            .into_iter()
            .any(is_in_both)
        {
            return None;
        }
        let ranges = match (&self.ranges, &other.ranges) {
            (Some(one), Some(two)) if one.len() * two.len() > 100 * MAX_ENTRIES => return None,
            (Some(one), Some(two)) => Some(
                one.iter()
                    .flat_map(|a| two.iter().filter_map(|b| a.and(*b)))
                    .collect(),
            ),
            (None, ranges) | (ranges, None) => ranges.clone(),
        };
        let mut settings = self.settings.clone();
        settings.take_if("description", |_| {
            other.settings.child("description").is_some()
        });
        settings.body.extend(other.settings.body.iter().cloned());
        Some(Self {
            permits: other.permits,
            ranges,
            settings,
        })
    }
}

fn permit(ranges: Option<Vec<Range>>) -> Clause {
    Clause {
        permits: true,
        ranges,
        ..Clause::default()
    }
}

/// The filter that permits the routes which both `first` and `second` permit.
fn both(first: &[Clause], second: &[Clause]) -> Option<Vec<Clause>> {
    let mut result = Vec::new();
    for clause in first {
        for inner in second.iter().filter(|_| clause.permits) {
            result.push(clause.and(inner)?);
        }
        result.push(Clause {
            permits: false,
            ..clause.clone()
        });
        if result.len() > MAX_ENTRIES {
            return None;
        }
    }
    while result.pop_if(|it| !it.permits).is_some() {}
    Some(result)
}

/// The rules of a list, each with whether it permits. `None` for a list without rules.
fn rules_of(list: &Node) -> Option<Vec<(&Node, bool)>> {
    list.ignore("description");
    list.ignore("rule * description");
    let rules = numbered(list, "rule")
        .into_iter()
        .map(|it| (it, it.text("action") == "permit"));
    Some(Vec::from_iter(rules)).filter(|it| !it.is_empty())
}

/// The prefixes that a prefix-list or access-list permits.
fn permitted_ranges(list: &Node) -> Option<Vec<Range>> {
    let (mut permitted, mut denied) = (Vec::new(), Vec::new());
    for (rule, permits) in rules_of(list)? {
        let mut ranges = match rule.get("source") {
            Some(source) => access_list_ranges(rule, source)?,
            None => vec![prefix_list_range(rule)?],
        };
        if has_unread(rule) || permitted.len() + denied.len() > MAX_ENTRIES {
            return None;
        }
        if !permits {
            denied.extend(ranges);
            continue;
        }
        for other in &denied {
            ranges = ranges
                .into_iter()
                .flat_map(|it| it.without(*other))
                .collect();
            if ranges.len() > MAX_ENTRIES {
                return None;
            }
        }
        permitted.extend(ranges);
    }
    Some(permitted)
}

fn prefix_list_range(rule: &Node) -> Option<Range> {
    let prefix = rule.parse::<IpNet>("prefix")?.trunc();
    let (least, most) = (rule.parse::<u8>("ge"), rule.parse::<u8>("le"));
    let longest = most.unwrap_or(least.map_or(prefix.prefix_len(), |_| prefix.max_prefix_len()));
    Range::within(prefix).and(Range {
        prefix,
        shortest: least.unwrap_or_default(),
        longest,
    })
}

fn access_list_ranges(rule: &Node, source: &Node) -> Option<Vec<Range>> {
    rule.ignore("destination any");
    if source.has("any") {
        let is_ipv6 = rule.origin.path().iter().any(|it| it == "access-list6");
        return Some(vec![Range::all(is_ipv6)]);
    }
    let network = parse_prefix(source.value("network|host")?)?.trunc();
    if network.addr().is_ipv6() {
        return Some(vec![if source.has("exact-match") {
            Range::exactly(network)
        } else {
            Range::within(network)
        }]);
    }
    let wildcard = source
        .parse("inverse-mask")
        .unwrap_or(std::net::Ipv4Addr::UNSPECIFIED);
    let prefix = IpNet::with_netmask(network.addr(), (!wildcard).into())
        .ok()?
        .trunc();
    // An IPv4 access-list compares only the address of a route, so shorter prefixes with that address match too.
    let shorter = std::iter::successors(prefix.supernet(), IpNet::supernet)
        .take_while(|it| it.addr() == prefix.addr());
    Some(
        shorter
            .map(Range::exactly)
            .chain([Range::within(prefix)])
            .collect(),
    )
}

/// The filter of an as-path-list or community-list, whose expressions become values of `leaf`.
fn expression_filter(list: &Node, leaf: &str) -> Option<Vec<Clause>> {
    let clause = |(rule, permits): (&Node, bool)| {
        let (mut settings, text) = (Statement::default(), rule.value("regex")?);
        let value = if leaf == "match-community" {
            community(text.trim_matches('_'))?
        } else {
            text.replace(' ', "_")
        };
        if value != ".*" {
            settings.set(leaf, &value);
        }
        (!has_unread(rule)).then_some(Clause {
            permits,
            ranges: None,
            settings,
        })
    };
    rules_of(list)?.into_iter().map(clause).collect()
}

/// Tandem's spelling of one community; `None` for a pattern.
fn community(text: &str) -> Option<String> {
    let is_numeric = text
        .split_once(':')
        .is_some_and(|(a, b)| [a, b].iter().all(|it| it.parse::<u16>().is_ok()));
    let names = [
        "no-export",
        "no-advertise",
        "local-AS",
        "blackhole",
        "graceful-shutdown",
    ];
    let name = names.into_iter().find(|it| it.eq_ignore_ascii_case(text));
    name.or(is_numeric.then_some(text)).map(str::to_owned)
}

/// One condition for the routes that `filter` permits. `None` if a denial precedes a permission.
fn any_of(mut filter: Vec<Clause>) -> Option<Clause> {
    while filter.pop_if(|it| !it.permits).is_some() {}
    let mut condition = permit(filter.is_empty().then(Vec::new));
    if filter.iter().all(|it| !it.settings.body.is_empty()) {
        condition
            .settings
            .body
            .extend(filter.iter().flat_map(|it| it.settings.body.clone()));
    }
    filter.iter().all(|it| it.permits).then_some(condition)
}

impl Reader<'_> {
    /// The name of a policy that permits what all `filters` do, or a placeholder if Tandem cannot express one of them.
    /// Each is the kind and name of a list below `policy`, or `family` with `ipv4` or `ipv6`.
    /// `source` is the kind of the routes, such as `connected`.
    pub(super) fn policy_for(&mut self, filters: &[(&str, &str)], source: &str) -> String {
        let clauses = |reader: &mut Self| reader.all_of(filters, source);
        let names: Vec<_> = filters.iter().map(|it| it.1).collect();
        self.add_policy(format!("{source} {filters:?}"), &names, clauses)
    }

    /// As [`Self::policy_for`], with a route-map or none for IPv4 and for IPv6.
    pub(super) fn policy_for_families(&mut self, maps: [Option<&str>; 2], source: &str) -> String {
        let names: Vec<_> = maps.into_iter().flatten().collect();
        self.add_policy(format!("{source} {maps:?}"), &names, |reader| {
            let mut clauses = Vec::new();
            for (family, map) in ["ipv4", "ipv6"].into_iter().zip(maps) {
                let filters: Vec<_> = [("family", family)]
                    .into_iter()
                    .chain(map.map(|it| ("route-map", it)))
                    .collect();
                clauses.extend(reader.all_of(&filters, source)?);
            }
            Some(clauses)
        })
    }

    /// Adds the policy that `convert` returns, unless one with this `key` exists, and returns its name.
    fn add_policy(
        &mut self,
        key: String,
        names: &[&str],
        convert: impl FnOnce(&mut Self) -> Option<Vec<Clause>>,
    ) -> String {
        if let Some(name) = self.policies.get(&key) {
            return name.clone();
        }
        let mut name = placeholder(&format!(
            "a route policy that replaces {}",
            names.join(" and ")
        ));
        if let Some(body) = convert(self).and_then(statements) {
            name = self.policy_names.allocate(&if names.is_empty() {
                "all-routes".to_owned()
            } else {
                names.join("-")
            });
            self.site.routing().add_block("policy", &[&name]).body = body;
        }
        self.policies.insert(key, name.clone());
        name
    }

    fn all_of(&mut self, filters: &[(&str, &str)], source: &str) -> Option<Vec<Clause>> {
        filters
            .iter()
            .try_fold(vec![permit(None)], |all, (kind, name)| {
                both(&all, &self.filter(kind, name, source)?)
            })
    }

    /// The name of a policy that denies every route.
    pub(super) fn closed_policy(&mut self) -> String {
        self.policy_for(&[("none", "no-routes")], "")
    }

    fn filter(&mut self, kind: &str, name: &str, source: &str) -> Option<Vec<Clause>> {
        let list = entry(self.root, &format!("policy {kind}"), name);
        match kind {
            "none" => Some(Vec::new()),
            "family" => Some(vec![permit(Some(vec![Range::all(name == "ipv6")]))]),
            "route-map" => rules_of(list?)?
                .into_iter()
                .map(|(rule, permits)| self.route_map_clause(rule, permits, source))
                .collect(),
            "as-path-list" => expression_filter(list?, "match-as-path"),
            "community-list" => expression_filter(list?, "match-community"),
            _ => Some(vec![permit(Some(permitted_ranges(list?)?))]),
        }
    }

    fn route_map_clause(&mut self, rule: &Node, permits: bool, source: &str) -> Option<Clause> {
        let mut clause = permit(None);
        for (path, kind) in [
            ("ip address prefix-list", "prefix-list"),
            ("ipv6 address prefix-list", "prefix-list6"),
            ("ip address access-list", "access-list"),
            ("ipv6 address access-list", "access-list6"),
            ("as-path", "as-path-list"),
            ("community community-list", "community-list"),
        ] {
            if let Some(name) = rule.value(&format!("match {path}")) {
                let filter = self.filter(kind, name, source)?;
                let condition = if path.contains("address") {
                    filter.into_iter().next()
                } else {
                    any_of(filter)
                };
                clause = clause.and(&condition?)?;
            }
        }
        if source == "connected"
            && let Some(id) = rule.value("match interface")
        {
            let loopback = entry(self.root, "interfaces loopback|dummy", id);
            let subnets = loopback
                .map(|it| it.parse_all::<IpNet>("address"))
                .or_else(|| Some(self.site.interface(id)?.all_addresses().collect()))?;
            clause = clause.and(&permit(Some(
                subnets
                    .iter()
                    .map(|it| Range::exactly(it.trunc()))
                    .collect(),
            )))?;
        }
        clause.permits = permits;
        clause.settings.describe(rule.text("description"));
        if let Some(set) = rule.get("set") {
            let attributes = self.read_attributes(set);
            clause
                .settings
                .body
                .extend((!attributes.body.is_empty()).then_some(attributes));
        }
        (!has_unread(rule) && (rule.all("match ip|ipv6 address").len() < 2)).then_some(clause)
    }

    fn read_attributes(&mut self, set: &Node) -> Statement {
        let mut block = Statement::block("set", &[]);
        for (path, leaf) in [
            ("local-preference", "local-preference"),
            ("metric", "med"),
            ("weight", "weight"),
        ] {
            // A value with a sign is relative.
            let values = set.all(&format!("{path} *"));
            match values.last().map(|it| (it, it.word())) {
                Some((_, text)) if text.bytes().all(|it| it.is_ascii_digit()) => {
                    block.set(leaf, text);
                }
                other => self
                    .site
                    .notes
                    .drop_restrictions(other.map(|it| *it.0), "the routes keep this attribute"),
            }
        }
        set.copy_lists(
            &mut block,
            &[
                ("as-path exclude", "remove-as"),
                ("as-path-exclude", "remove-as"),
            ],
        );
        let prepended = [set.list("as-path prepend"), set.list("as-path-prepend")].concat();
        if !prepended.is_empty() {
            block.set("prepend", &prepended.len().to_string());
        }
        if prepended.iter().any(|it| *it != self.local_as) {
            self.site.notes.lose_reachability(
                &set.origin,
                "the router prepends its own AS number in place of the listed ones",
            );
        }
        if set.has("community replace") {
            self.site.notes.lose_reachability(
                &set.origin,
                "the routes also keep the communities that they have",
            );
        }
        for value in set.list("community add|replace") {
            block.add_leaf(
                "community",
                &community(value).unwrap_or_else(|| value.to_owned()),
            );
        }
        self.site
            .notes
            .drop_restrictions(set.take_unread(), "the routes do not get this attribute");
        block
    }
}

/// Marks nothing as read, so that every use of a list fails in the same way.
fn has_unread(node: &Node) -> bool {
    node.children
        .iter()
        .any(|it| !it.is_read() || has_unread(it))
}

/// The statements of a policy. A statement can name a prefix only once, so a clause may need several.
fn statements(clauses: Vec<Clause>) -> Option<Vec<Statement>> {
    let mut policy = Statement::default();
    for clause in clauses {
        let mut pending = clause.ranges.clone();
        while pending.as_ref().is_none_or(|it| !it.is_empty()) {
            let sequence = Some(policy.body.len() + 1).filter(|it| *it <= MAX_ENTRIES)?;
            let statement = policy.add_block("statement", &[&sequence.to_string()]);
            statement.body.clone_from(&clause.settings.body);
            statement.take_if("set", |_| !clause.permits);
            statement.set("permission", if clause.permits { "allow" } else { "deny" });
            let mut named = BTreeSet::new();
            for range in pending
                .get_or_insert_default()
                .extract_if(.., |it| named.insert(it.prefix))
            {
                let block = statement.add_block("match", &[&range.prefix.to_string()]);
                for (leaf, length, default) in [
                    ("from", range.shortest, range.prefix.prefix_len()),
                    ("up-to", range.longest, range.shortest),
                ] {
                    if length != default {
                        block.set(leaf, &length.to_string());
                    }
                }
            }
        }
    }
    if policy.body.is_empty() {
        policy
            .add_block("statement", &["1"])
            .set("permission", "deny");
    }
    Some(policy.body)
}

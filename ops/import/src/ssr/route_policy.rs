//! Converts the filters and policies of `authority routing` into policies of the routers that use them.
//!
//! A policy is converted whole or not at all, because a missing condition would match more routes.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use crate::report::{ImportNotes, NoteKind};
use crate::statement::Statement;

/// The maximum total number of filter and policy lines that the conversion copies. The limit is needed because each
/// policy statement gets its own copy of its filters.
const MAX_COPIED_POLICY_LINES: usize = 200_000;

/// The lines of one SSR filter or policy in flat form, each as the words after its name.
type TokenizedLines = Vec<Vec<String>>;

/// The route filters and policies of SSR's `authority routing` block.
#[derive(Default)]
pub(super) struct RoutePolicies {
    /// The source line and contents of each filter and policy, by keyword and name.
    entries: BTreeMap<(String, String), (Option<u32>, TokenizedLines)>,
    /// The policies that are in use, and whether every use was converted.
    outcomes: BTreeMap<String, bool>,
    expanded_lines: usize,
}

impl RoutePolicies {
    pub(super) fn take_from(authority: &mut Statement) -> Self {
        let mut policies = Self::default();
        for routing in authority.take("routing") {
            policies.store_as_flat_lines(&routing, &[]);
        }
        policies
    }

    fn store_as_flat_lines(&mut self, statement: &Statement, above: &[&str]) {
        let words: Vec<_> = above.iter().copied().chain(statement.words()).collect();
        if let [_, kind, name, ref rest @ ..] = *words.as_slice() {
            let entry = self.entries.entry((kind.to_owned(), name.to_owned()));
            let (_, lines) = entry.or_insert((statement.line, Vec::new()));
            lines.push(rest.iter().map(|it| (*it).to_owned()).collect());
        }
        for child in &statement.body {
            self.store_as_flat_lines(child, &words);
        }
    }

    /// Adds the policies that `routing` refers to, and returns the names of those that could be converted.
    pub(super) fn add_referenced_policies(&mut self, routing: &mut Statement) -> BTreeSet<String> {
        let paths = [
            "routing-protocol neighbor neighbor-policy inbound-policy",
            "routing-protocol neighbor neighbor-policy outbound-policy",
            "routing-protocol redistribute policy",
            "ospf redistribute policy",
        ];
        let names = paths
            .iter()
            .flat_map(|path| routing.first_args_at_path(path));
        let mut names: BTreeSet<_> = names.map(str::to_owned).collect();
        let bgp = routing.child("routing-protocol");
        let local_as = bgp.and_then(|it| it.child_value("local-as"));
        let local_as = local_as.unwrap_or_default().to_owned();
        names.retain(|name| {
            let policy = self.convert(name, &local_as);
            let is_converted = policy.is_some();
            *self.outcomes.entry(name.clone()).or_insert(true) &= is_converted;
            routing.body.extend(policy);
            is_converted
        });
        for neighbor in routing.find_all_mut("routing-protocol neighbor") {
            let known = neighbor.take_if("neighbor-policy", |it| {
                it.body.iter().all(|leaf| names.contains(leaf.first_arg()))
            });
            let leaves = known.into_iter().flat_map(|it| it.body);
            neighbor.body.extend(leaves);
        }
        names
    }

    pub(super) fn add_notes(&self, report: &mut ImportNotes) {
        for ((keyword, name), (line, lines)) in &self.entries {
            let (kind, message) = match (keyword.as_str(), self.outcomes.get(name)) {
                ("filter", _) if lines.iter().flatten().any(|it| it == "community") => (
                    NoteKind::Changed,
                    "communities are matched whole, not as regular expressions",
                ),
                ("filter", _) | ("policy", Some(true)) => continue,
                ("policy", Some(false)) => (
                    NoteKind::Security,
                    "not carried over: a filter, condition or action has no equivalent",
                ),
                _ => (NoteKind::Dropped, "no imported setting refers to it"),
            };
            let mut statement = Statement::new(keyword, &[name]);
            statement.line = *line;
            report.add_note(kind, &statement, message);
        }
    }

    fn copy_lines_within_limit(&mut self, keyword: &str, name: &str) -> Option<TokenizedLines> {
        let (_, lines) = self.entries.get(&(keyword.to_owned(), name.to_owned()))?;
        self.expanded_lines += lines.len();
        (self.expanded_lines <= MAX_COPIED_POLICY_LINES).then(|| lines.clone())
    }

    fn convert(&mut self, name: &str, local_as: &str) -> Option<Statement> {
        let mut policy = Statement::new("policy", &[name]);
        let source = self.copy_lines_within_limit("policy", name)?;
        for (number, lines) in (1_u32..).zip(group_lines_by_list_entry(&source, "statement")?) {
            let statement = policy.add_block("statement", &[&(number * 10).to_string()]);
            let additive = ["action", "set-community", "additive"];
            let is_additive = lines.iter().any(|it| it == &additive);
            for line in &lines {
                let has_argument = || {
                    lines.iter().any(|it| {
                        it.get(..2) == line.get(..2)
                            && it.get(2).is_some_and(|leaf| *leaf != "type")
                    })
                };
                match *line.as_slice() {
                    ["policy", "accept"] | ["action", "set-community", "additive"] => {}
                    ["condition" | "action", _] | ["condition" | "action", _, "type", _]
                        if has_argument() => {}
                    ["policy", "reject"] => statement.set("permission", "deny"),
                    [
                        "condition",
                        "address-prefix-filter-condition",
                        "prefix-filter",
                        filter,
                    ]
                    | [
                        "condition",
                        _,
                        "as-path-filter" | "community-filter",
                        filter,
                    ] => statement.body.extend(self.convert_filter(filter)?),
                    ["action", "set-local-preference", "local-preference", value] => {
                        let set = statement.get_or_add_block("set", &[]);
                        set.set("local-preference", value);
                    }
                    ["action", "modify-metric", "set", value] => {
                        statement.get_or_add_block("set", &[]).set("med", value);
                    }
                    ["action", "modify-as-path", "prepend", path]
                        if path.split(' ').all(|it| it == local_as) =>
                    {
                        let count = path.split(' ').count().to_string();
                        statement
                            .get_or_add_block("set", &[])
                            .set("prepend", &count);
                    }
                    ["action", "set-community", "community-attribute", value] if is_additive => {
                        let set = statement.get_or_add_block("set", &[]);
                        set.add_leaf("community", value);
                    }
                    _ => return None,
                }
            }
        }
        Some(policy)
    }

    /// Converts each rule of the SSR route filter `filter` to one match statement; `None` if any has no equivalent.
    fn convert_filter(&mut self, filter: &str) -> Option<Vec<Statement>> {
        let (mut conditions, source) =
            (Vec::new(), self.copy_lines_within_limit("filter", filter)?);
        for mut rule in group_lines_by_list_entry(&source, "rule")? {
            rule.retain(|it| it != &["filter", "accept"]);
            rule.sort_unstable();
            conditions.push(match *rule.concat().as_slice() {
                ["prefix", prefix] => Statement::new("match", &[prefix]),
                ["le", len, "prefix", prefix] => Statement {
                    body: vec![Statement::new("up-to", &[len])],
                    ..Statement::new("match", &[prefix])
                },
                ["as-path", pattern] => {
                    Statement::new("match-as-path", &[&pattern.replace(' ', "_")])
                }
                ["community", value] => {
                    Statement::new("match-community", &[value.trim_matches('_')])
                }
                _ => return None,
            });
        }
        (!conditions.is_empty()).then_some(conditions)
    }
}

/// Groups the flat `lines` by entry of `list`, in source order. Returns `None` if some belong to other settings.
fn group_lines_by_list_entry<'a>(
    lines: &'a [Vec<String>],
    list: &str,
) -> Option<Vec<Vec<Vec<&'a str>>>> {
    let is_label = |words: &[String]| {
        let first = words.first();
        first.is_none_or(|it| ["name", "type", "description"].contains(&it.as_str()))
    };
    let (mut entries, mut positions) = (Vec::new(), HashMap::new());
    for line in lines.iter().filter(|it| !is_label(it)) {
        let ([_, name], rest) = line
            .split_first_chunk::<2>()
            .filter(|([keyword, _], _)| keyword == list)?;
        let position = *positions.entry(name).or_insert(entries.len());
        entries.resize_with(positions.len(), Vec::new);
        if !is_label(rest) {
            let words = rest.iter().map(String::as_str).collect();
            entries.get_mut(position)?.push(words);
        }
    }
    Some(entries)
}

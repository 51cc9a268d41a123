//! Reads the firewall's chains, and replaces their jumps with the rules that they lead to.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{Reader, numbered};
use crate::report::ImportError;
use crate::site::Domain;
use crate::site::condition::Condition;
use crate::site::rule::{Action, Combiner, Match, Rule};
use crate::source::Node;

/// The limit of nftables.
const MAX_JUMP_DEPTH: usize = 16;

const RATE_IS_UNLIMITED: &str = "its limit on new connections is not carried over; a rule with rate-limit can set one per second";

/// The connection state for which chains are evaluated.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum State {
    New,
    Established,
}

struct ChainRule<'a> {
    rule: Rule,
    jump_target: Option<&'a str>,
    matches_new: bool,
    matches_established: bool,
}

/// The chains of one address family. Each ends with a rule for its default action. A base chain's name has a space.
pub(super) struct Chains<'a>(BTreeMap<String, (&'a Node, Vec<ChainRule<'a>>)>);

/// Flattens the chains for the packets of one connection state.
pub(super) struct Flattener<'a> {
    chains: &'a Chains<'a>,
    state: State,
    pub(super) combiner: Combiner,
    used: BTreeSet<&'a str>,
}

impl<'a> Reader<'a> {
    pub(super) fn read_chains(&mut self, family: Domain) -> Result<Chains<'a>, ImportError> {
        let (old, new) = if family == Domain::Ipv4 {
            ("name", "ipv4")
        } else {
            ("ipv6-name", "ipv6")
        };
        let named = [
            format!("firewall {old} *"),
            format!("firewall {new} name *"),
        ]
        .map(|it| self.root.all(&it))
        .concat();
        let named = named
            .into_iter()
            .map(|it| (it.word().to_owned(), it, "drop"));
        let root = self.root;
        let base = ["forward filter", "input filter", "output filter"].into_iter();
        let base = base.filter_map(|it| {
            Some((
                it.to_owned(),
                root.get(&format!("firewall {new} {it}"))?,
                "accept",
            ))
        });
        let mut chains = BTreeMap::new();
        for (name, node, default) in named.chain(base) {
            let mut rules: Vec<_> = numbered(node, "rule")
                .into_iter()
                .flat_map(|it| self.read_and_expand_rule(it, &name, family))
                .collect();
            add_default_action(node, &name, default, &mut rules);
            node.ignore("description");
            if chains.insert(name, (node, rules)).is_some() {
                return Err(ImportError::Syntax(
                    node.origin.line.unwrap_or(1),
                    "this chain is defined in both the 1.3 and the 1.4 syntax".to_owned(),
                ));
            }
        }
        Ok(Chains(chains))
    }

    /// A rule that accepts the flows of destination NAT becomes one rule for each port forward.
    fn read_and_expand_rule(
        &mut self,
        node: &'a Node,
        chain: &str,
        family: Domain,
    ) -> Vec<ChainRule<'a>> {
        let accepts_forwards = matches!(node.text("action"), "accept" | "return")
            && node.has("connection-status nat destination");
        let Some(entry) = self.read_chain_rule(node, chain, family) else {
            return Vec::new();
        };
        if !accepts_forwards {
            return vec![entry];
        }
        self.site.notes.require_decision(&node.origin, "the rule matches the server ports of the imported forwards, also if a flow addresses them directly");
        let rules = self.site.forwards.iter().filter_map(|forward| {
            let mut rule = entry.rule.within(&Match {
                source: forward.rule.matching.source.clone(),
                source_port: forward.rule.matching.source_port.clone(),
                ..forward.translated_flows()
            })?;
            rule.omissions
                .extend(forward.rule.omissions.iter().cloned());
            Some(ChainRule { rule, ..entry })
        });
        rules.collect()
    }

    fn read_limit_and_time(&mut self, node: &Node, rule: &mut Rule) {
        if matches!(node.text("action"), "accept" | "return")
            && let Some(limit) = node.get("limit")
        {
            limit.mark_read();
            self.site
                .notes
                .lose_protection(&node.origin, RATE_IS_UNLIMITED);
        }
        if let Some(time) = node.get("time") {
            rule.schedule = self.add_schedule(time);
            if rule.schedule.is_none() {
                rule.omit_setting("time");
            }
        }
    }

    fn read_chain_rule(
        &mut self,
        node: &'a Node,
        chain: &str,
        family: Domain,
    ) -> Option<ChainRule<'a>> {
        if matches!(node.text("action"), "continue" | "offload") {
            self.site
                .notes
                .drop_node(node, "the rule allows and denies nothing");
            return None;
        }
        // `recent` matches only the connections above its limit.
        if matches!(node.text("action"), "drop" | "reject") && node.has("recent") {
            node.mark_read();
            self.site
                .notes
                .lose_protection(&node.origin, RATE_IS_UNLIMITED);
            return None;
        }
        let mut rule = self.read_conditions(node, family);
        self.read_limit_and_time(node, &mut rule);
        // The finished list gets the family. Without one, a rule can be seen to decide all flows of its chain.
        rule.matching.family = None;
        let description = format!(
            "{} {} {}",
            crate::source::shorten(chain),
            node.word(),
            rule.description
        );
        description.trim_end().clone_into(&mut rule.description);
        let jump_target = set_action(&mut rule, node.text("action"), node.value("jump-target"));
        // In a script, a later action replaces an earlier one.
        node.ignore("action|jump-target");
        let mut states = node.all("state new|established|related|invalid");
        states.retain(|it| it.has("enable") || !it.has("disable"));
        let matches = |state: &str| states.is_empty() || states.iter().any(|it| it.word() == state);
        let (opens_sessions, matches_replies) = read_icmp(node, family, &mut rule);
        let has_unknown_state = node
            .get("state")
            .is_some_and(|it| it.children.iter().any(|it| !it.is_read()));
        rule.omit_unread(node);
        let matches_new = opens_sessions && (matches("new") || has_unknown_state);
        if !matches_new && rule.is_enabled && !rule.omissions.is_empty() {
            self.site.notes.require_decision(
                &node.origin,
                "packets of open sessions pass without the conditions of this rule",
            );
        } else if !opens_sessions {
            self.site.notes.dropped(
                &node.origin,
                "only echo requests open ICMP sessions; replies and errors follow their session",
            );
        }
        Some(ChainRule {
            rule,
            jump_target,
            matches_new,
            matches_established: matches_replies && matches("established"),
        })
    }
}

/// Sets the action, and returns the target if it is a jump.
fn set_action<'a>(rule: &mut Rule, action: &str, target: Option<&'a str>) -> Option<&'a str> {
    rule.action = match action {
        "accept" => Action::Allow,
        "return" => Action::Return,
        "reject" => Action::Reject,
        "drop" => Action::Drop,
        "jump" if target.is_some() => return target,
        _ => {
            rule.omit_setting("action");
            Action::Drop
        }
    };
    None
}

/// Returns whether the rule's ICMP type, if any, matches echo requests and echo replies.
fn read_icmp(node: &Node, family: Domain, rule: &mut Rule) -> (bool, bool) {
    let (keyword, request, reply) = if family == Domain::Ipv4 {
        ("icmp", "8", "0")
    } else {
        ("icmpv6", "128", "129")
    };
    let Some(icmp) = node.get(keyword) else {
        return (true, true);
    };
    let protocol = Condition::protocol(keyword).and_then(|it| it.and(&rule.matching.protocol));
    rule.matching.protocol = rule.or_omit(protocol, "protocol");
    let name = icmp
        .value("type|type-name")
        .unwrap_or("any")
        .trim_end_matches("/0");
    let has_echo_code = matches!(icmp.text("code"), "" | "0");
    (
        has_echo_code && ["any", "echo-request", "ping", request].contains(&name),
        has_echo_code && ["any", "echo-reply", "pong", reply].contains(&name),
    )
}

impl<'a> Flattener<'a> {
    pub(super) fn new(chains: &'a Chains<'a>, state: State) -> Self {
        Self {
            chains,
            state,
            combiner: Combiner::default(),
            used: BTreeSet::new(),
        }
    }

    pub(super) fn unused_chains(&self) -> impl Iterator<Item = &'a Node> {
        self.chains
            .0
            .iter()
            .filter(|it| !self.used.contains(it.0.as_str()))
            .map(|(_, (node, _))| *node)
    }

    /// The rules of a base chain, in which `return` applies the default action.
    pub(super) fn base_chain(&mut self, name: &str) -> Result<Vec<Rule>, ImportError> {
        let Some(default) = self.chains.0.get(name).and_then(|it| it.1.last()) else {
            return Ok(vec![Rule::allow_all()]);
        };
        let rules = self.flatten(&Rule::allow_all(), name, 0)?;
        self.combiner
            .continue_with(rules, Action::Return, [&default.rule])
    }

    /// The rules of a chain that an interface or zone applies to the flows of `scope`. There `return` accepts.
    pub(super) fn attached_chain(
        &mut self,
        scope: &Rule,
        name: &str,
    ) -> Result<Vec<Rule>, ImportError> {
        let rules = self.flatten(scope, name, 0)?;
        self.combiner
            .continue_with(rules, Action::Return, [&Rule::allow_all()])
    }

    fn flatten(
        &mut self,
        caller: &Rule,
        name: &str,
        depth: usize,
    ) -> Result<Vec<Rule>, ImportError> {
        if depth > MAX_JUMP_DEPTH {
            return Err(ImportError::TooLarge("16 nested jumps, or a loop of jumps"));
        }
        let Some((name, (_, chain))) = self.chains.0.get_key_value(name) else {
            let mut rule = Rule {
                action: Action::Drop,
                ..caller.clone()
            };
            rule.omit_setting("undefined chain");
            return Ok(vec![rule]);
        };
        self.used.insert(name);
        // The list grows from its end, because a `return` continues with the rules after the jump.
        let mut rest = VecDeque::new();
        for entry in chain.iter().rev() {
            self.combiner.count(1, rest.len())?;
            if !(if self.state == State::New {
                entry.matches_new
            } else {
                entry.matches_established
            }) {
                continue;
            }
            let Some(target) = entry.jump_target else {
                rest.push_front(entry.rule.clone());
                continue;
            };
            let mut inlined = self.flatten(&entry.rule, target, depth + 1)?;
            while inlined
                .pop_if(|it| it.action == Action::Return && it.omissions.is_empty())
                .is_some()
            {}
            for rule in self
                .combiner
                .continue_with(inlined, Action::Return, &rest)?
                .into_iter()
                .rev()
            {
                rest.push_front(rule);
            }
        }
        self.combiner.restrict(caller, &rest)
    }
}

fn add_default_action<'a>(
    node: &'a Node,
    name: &str,
    default: &str,
    rules: &mut Vec<ChainRule<'a>>,
) {
    let mut rule = Rule::new(
        &node.origin,
        &format!("{name} default"),
        Match::default(),
        Action::Drop,
    );
    rule.is_logged = !node.all("default-log|enable-default-log").is_empty();
    let action = node.value("default-action").unwrap_or(default);
    let jump_target = set_action(
        &mut rule,
        if action == "continue" {
            "return"
        } else {
            action
        },
        node.value("default-jump-target"),
    );
    let end = jump_target.map(|_| Rule {
        action: Action::Return,
        ..Rule::allow_all()
    });
    for (rule, jump_target) in [(rule, jump_target)]
        .into_iter()
        .chain(end.map(|it| (it, None)))
    {
        rules.push(ChainRule {
            rule,
            jump_target,
            matches_new: true,
            matches_established: true,
        });
    }
}

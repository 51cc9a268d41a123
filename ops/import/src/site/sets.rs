//! Aliases and groups, which become address-sets and port-sets.

use std::collections::BTreeMap;
use std::rc::Rc;

use config::schema::firewall::BuiltInAddresses;

use super::condition::Term;
use super::names::UniqueNames;
use crate::report::ImportNotes;
use crate::source::Origin;
use crate::statement::{Statement, placeholder};

/// Tandem's limit for nested sets.
const MAX_NESTING: usize = 8;

#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum SetKind {
    Address,
    Port,
}

impl SetKind {
    pub(crate) fn parse_literal(self, text: &str) -> Option<Term> {
        match self {
            Self::Address => Term::address(text),
            Self::Port => Term::port(text),
        }
    }
}

pub(crate) enum Member {
    Literal(Term),
    /// The key of another set.
    Set(String),
    /// The keyword of a list that Tandem ships, and the list.
    BuiltIn(&'static str, BuiltInAddresses),
    HostName(String),
    Url(String),
    /// Members that the user must supply, with their description.
    Unknown(String),
}

pub(crate) struct SetDefinition {
    pub(crate) origin: Rc<Origin>,
    pub(crate) name: String,
    pub(crate) description: String,
    pub(crate) members: Vec<Member>,
}

/// Sets are converted at their first use, so that an unused one never needs a value from the user.
#[derive(Default)]
pub(crate) struct Sets {
    unused: BTreeMap<(SetKind, String), SetDefinition>,
    /// The term of each converted set, and whether all its members are known.
    converted: BTreeMap<(SetKind, String), (Term, bool)>,
    names: UniqueNames,
    blocks: Vec<Statement>,
    omitted: Vec<(Rc<Origin>, &'static str)>,
    are_rules_converted: bool,
}

impl Sets {
    pub(crate) fn define(&mut self, kind: SetKind, key: &str, mut set: SetDefinition) {
        let key = (kind, key.to_owned());
        if self.unused.contains_key(&key) {
            set.members.push(Member::Unknown(
                "the other definition of this name".to_owned(),
            ));
        }
        self.unused.insert(key, set);
    }

    /// The term that refers to the set `key`; `None` if it is not defined.
    pub(crate) fn term(&mut self, kind: SetKind, key: &str) -> Option<Term> {
        self.resolve(kind, key, 0).map(|it| it.0)
    }

    /// The term that refers to the set `key`, which gets `members` unless it is defined.
    pub(crate) fn term_or_define(
        &mut self,
        kind: SetKind,
        key: &str,
        members: Vec<Member>,
    ) -> Option<Term> {
        if self.term(kind, key).is_none() {
            let set = SetDefinition {
                origin: Rc::default(),
                name: key.to_owned(),
                description: String::new(),
                members,
            };
            self.define(kind, key, set);
        }
        self.term(kind, key)
    }

    fn resolve(&mut self, kind: SetKind, key: &str, depth: usize) -> Option<(Term, bool)> {
        let key = (kind, key.to_owned());
        // A set is in neither map while it is converted, so a cycle ends as an unknown member.
        if depth <= MAX_NESTING
            && let Some(set) = self.unused.remove(&key)
        {
            let converted = self.convert(kind, set, depth);
            self.converted.insert(key.clone(), converted);
        }
        self.converted.get(&key).cloned()
    }

    fn convert(&mut self, kind: SetKind, set: SetDefinition, depth: usize) -> (Term, bool) {
        let leaf = if kind == SetKind::Port {
            "port"
        } else {
            "address"
        };
        let name = self.names.allocate(&set.name);
        let mut block = Statement::block(&format!("{leaf}-set"), &[&name]);
        block.describe(&set.description);
        let unknown = |what: &str| {
            (
                Term::dynamic(
                    kind,
                    &placeholder(&format!("the members that replace {what}")),
                ),
                false,
            )
        };
        let (mut terms, mut is_complete) = (Vec::new(), true);
        for member in set.members {
            let (leaf, (term, is_known)) = match member {
                Member::Literal(term) => (leaf, (term, true)),
                Member::BuiltIn(keyword, list) => {
                    let prefixes: Vec<_> = list.prefixes().map(Term::prefix).collect();
                    ("built-in", (Term::named(keyword, &prefixes), true))
                }
                Member::HostName(host) => ("host-name", (Term::dynamic(kind, &host), true)),
                Member::Url(url) => ("url", (Term::dynamic(kind, &url), true)),
                Member::Unknown(what) => (leaf, unknown(&what)),
                Member::Set(key) => (
                    leaf,
                    self.resolve(kind, &key, depth + 1)
                        .unwrap_or_else(|| unknown(&format!("'{key}'"))),
                ),
            };
            is_complete &= is_known;
            if !term.spans.is_empty() {
                block.add_leaf(leaf, &term.text);
                terms.push(term);
            }
        }
        if terms.is_empty() {
            self.omitted.push((set.origin, "the set is empty"));
        } else if self.are_rules_converted && !is_complete {
            self.omitted.push((
                set.origin,
                "no rule uses the set, and Tandem cannot express all its members",
            ));
        } else {
            self.blocks.push(block);
        }
        (Term::named(&name, &terms), is_complete)
    }

    pub(super) fn write(mut self, authority: &mut Statement, notes: &mut ImportNotes) {
        self.are_rules_converted = true;
        while let Some((kind, key)) = self.unused.keys().next().cloned() {
            self.term(kind, &key);
        }
        authority.body.extend(self.blocks);
        for (origin, reason) in self.omitted {
            notes.dropped(&origin, reason);
        }
    }
}

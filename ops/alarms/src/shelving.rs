//! Alarm shelving: selects the alarms that need no operator action.

use config::valid::{AlarmSuppressionRule, MatchAllOrAny, Router};
use regex_lite::Regex;

use crate::definition::AlarmDefinition;
use crate::journal::AlarmKey;

/// The configured alarm shelves (rules that suppress matching alarms) that apply to one router.
#[derive(Debug)]
pub struct AlarmShelves<'a> {
    router: &'a Router,
    /// Each shelf with its compiled patterns for node name, router name and message.
    shelves: Vec<(&'a AlarmSuppressionRule, [Option<Regex>; 3])>,
}

impl<'a> AlarmShelves<'a> {
    /// Compiles the authority's `shelves` for `router`.
    pub fn new(shelves: &'a [AlarmSuppressionRule], router: &'a Router) -> Self {
        let patterns = |shelf: &AlarmSuppressionRule| {
            [
                &shelf.node_pattern,
                &shelf.router_pattern,
                &shelf.message_pattern,
            ]
            .map(|it| Regex::new(it.as_ref()?).ok())
        };
        let shelves = shelves.iter().map(|it| (it, patterns(it))).collect();
        Self { router, shelves }
    }

    /// Why the alarm is shelved: maintenance mode or the name of a matching shelf; `None` if it is not shelved.
    pub fn shelving_reason(&self, key: &AlarmKey, message: &str) -> Option<String> {
        if self.router.maintenance_mode {
            return Some("maintenance-mode".to_owned());
        }
        let definition = AlarmDefinition::for_kind(&key.kind);
        let (node_name, router_name) = (key.node.as_deref(), self.router.name.as_str());
        let matches =
            |(shelf, [node, router, text]): &&(&AlarmSuppressionRule, [Option<Regex>; 3])| {
                let criteria = [
                    shelf.category.map(|it| it == definition.category),
                    shelf.severity.map(|it| it == definition.severity),
                    shelf.node.as_ref().map(|it| Some(it.as_str()) == node_name),
                    shelf.router.as_ref().map(|it| *it == self.router.name),
                    node.as_ref()
                        .map(|it| node_name.is_some_and(|name| it.is_match(name))),
                    router.as_ref().map(|it| it.is_match(router_name)),
                    text.as_ref().map(|it| it.is_match(message)),
                ];
                let mut criteria = criteria.into_iter().flatten();
                match shelf.match_all_or_any {
                    MatchAllOrAny::All => criteria.all(|holds| holds),
                    MatchAllOrAny::Any => criteria.any(|holds| holds),
                }
            };
        let (found, _) = self.shelves.iter().find(matches)?;
        Some(format!("shelf {}", found.name))
    }
}

//! Turns a request into the edits of one object, and reports a fault in the words of the object's form.

use std::collections::{BTreeMap, BTreeSet};

use config::edit::Edit;
use config::{Candidate, Problem};

use crate::{Field, Kind, Object, Secret, Site, Writable};

/// The configuration's keywords that a message may have, each with the words that forms use.
const FORM_WORDS: [(&str, &str); 11] = [
    ("start-address", "the start of the range"),
    ("end-address", "the end of the range"),
    ("address-pool", "DHCP range"),
    ("a static-assignment", "a reservation"),
    ("static-assignment", "reservation"),
    ("nat-target", "server address"),
    ("port-target", "server port"),
    ("network-interface", "network"),
    ("device-interface", "device"),
    ("address-set", "address set"),
    ("prefix-length", "prefix length"),
];

/// What to do with an object.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Action {
    /// Adds an object that does not exist.
    Add,
    /// Changes an object that exists.
    Edit,
    /// Adds or changes an object.
    Put,
    /// Deletes an object that exists.
    Delete,
    /// Deletes an object if it exists.
    EnsureAbsent,
}

/// A change of one object, as a client has typed it.
pub struct Request<'a> {
    /// What to do.
    pub action: Action,
    /// The object's name.
    pub name: &'a str,
    /// The text of the fields to set. The others keep their values, or get their defaults.
    pub fields: &'a BTreeMap<String, String>,
}

/// The result of a [`Request`].
#[derive(Debug, Default)]
pub struct Outcome {
    /// The object as it was written. A rule that is added or moved by its position has a new name.
    pub object: Object,
    /// The edits that make the change; none if the object is as requested.
    pub edits: Vec<Edit>,
    /// Sentences for the operator.
    pub notes: Vec<String>,
    /// A credential that the configuration does not keep.
    pub secret: Option<Secret>,
}

/// An object before and after a change.
pub(crate) struct Change {
    pub(crate) action: Action,
    pub(crate) old: Option<Object>,
    pub(crate) new: Object,
    /// The fields that the request has.
    pub(crate) given: BTreeSet<&'static str>,
}

impl Change {
    /// Whether the object is new, or `field` has other values than before.
    pub(crate) fn differs(&self, field: &str) -> bool {
        let values = |it: &Object| it.all(field).iter().cloned().collect::<BTreeSet<_>>();
        self.old
            .as_ref()
            .is_none_or(|old| values(old) != values(&self.new))
    }

    pub(crate) fn differs_in(&self, fields: &[&str]) -> bool {
        fields.iter().any(|it| self.differs(it))
    }
}

impl Kind {
    /// Computes the edits for `request`, and checks that they add no error to the configuration.
    pub fn change(&self, mut site: Site<'_>, request: &Request<'_>) -> Result<Outcome, String> {
        let (action, noun, before) = (request.action, self.noun, site.config().clone());
        let name = self.key.parse(request.name)?.pop().unwrap_or_default();
        if name.is_empty() && (self.key.is_required || action != Action::Add) {
            return Err(format!("{} is missing", self.key.label));
        }
        let given = request
            .fields
            .iter()
            .map(|(name, text)| self.parse_field(name, text));
        let given = given.collect::<Result<Vec<_>, _>>()?;
        let mut change = match (action, self.find(&site, &name, &given)?) {
            (Action::Add, Some(_)) => return Err(format!("{noun} {name} exists already")),
            (Action::Edit | Action::Delete, None) => {
                return Err(format!("there is no {noun} {name}"));
            }
            (Action::EnsureAbsent, None) => {
                return site.finish(Object {
                    name,
                    ..Object::default()
                });
            }
            (Action::Delete | Action::EnsureAbsent, Some(old)) => {
                self.check_owner(action, Some(&old))?;
                (self.delete)(&mut site, &old)?;
                self.check(&before, &site, &Object::default())?;
                return site.finish(old);
            }
            (Action::Add | Action::Edit | Action::Put, old) => {
                self.merge(&site, action, (name, old), given)?
            }
        };
        if self.fields.iter().any(|it| change.differs(it.name)) {
            self.check_owner(action, change.old.as_ref())?;
            (self.write)(&mut site, &mut change)?;
            self.check(&before, &site, &change.new)?;
        }
        site.finish(change.new)
    }

    /// A repeatable request names a rule by a number, which the router may have given to another rule since.
    fn check_owner(&self, action: Action, old: Option<&Object>) -> Result<(), String> {
        let is_repeatable = matches!(action, Action::Put | Action::EnsureAbsent);
        old.filter(|it| it.is_generated && is_repeatable).map_or(Ok(()), |it| {
            Err(format!(
                "{} {} ({}) belongs to another object: change that object, or choose another number",
                self.noun,
                it.name,
                it.one("description").unwrap_or_default()
            ))
        })
    }

    fn parse_field(&self, name: &str, text: &str) -> Result<(&'static Field, Vec<String>), String> {
        let Some(field) = self.fields.iter().find(|it| it.name == name) else {
            let writable = self
                .fields
                .iter()
                .filter(|it| it.writable != Writable::Never);
            let names: Vec<_> = writable.map(|it| it.name).collect();
            return Err(format!(
                "{} has no field {name:.40}; these are: {}",
                self.name,
                names.join(", ")
            ));
        };
        Ok((field, field.parse(text)?))
    }

    /// The object called `name`. Only VPN users can share one, and their tunnel then selects.
    fn find(
        &self,
        site: &Site<'_>,
        name: &str,
        given: &[(&Field, Vec<String>)],
    ) -> Result<Option<Object>, String> {
        let tunnel = given
            .iter()
            .find(|it| it.0.name == "tunnel" && !it.1.is_empty());
        let mut found = self.list(site);
        found.retain(|it| {
            it.name == name && tunnel.is_none_or(|tunnel| it.all("tunnel") == tunnel.1)
        });
        if found.len() > 1 {
            return Err(format!(
                "several tunnels have a {} {name}: name the tunnel",
                self.noun
            ));
        }
        Ok(found.pop())
    }

    fn merge(
        &self,
        site: &Site<'_>,
        action: Action,
        (name, old): (String, Option<Object>),
        given: Vec<(&'static Field, Vec<String>)>,
    ) -> Result<Change, String> {
        let with_default =
            |object: Object, it: &Field| object.with(it.name, it.default_values(site));
        let defaults = || {
            self.fields.iter().fold(
                Object {
                    name,
                    ..Object::default()
                },
                with_default,
            )
        };
        let new = old.clone().unwrap_or_else(defaults);
        let mut change = Change {
            action,
            old,
            new,
            given: BTreeSet::new(),
        };
        for (field, mut values) in given {
            if values.is_empty() && field.is_flag() {
                values = field.default_values(site);
            }
            let is_fixed = field.writable == Writable::New && change.old.is_some();
            if is_fixed
                && !field.is_transient
                && !values.is_empty()
                && values
                    .iter()
                    .map(|it| (field.listed_name)(site, it.clone()))
                    .ne(change.new.all(field.name).iter().cloned())
            {
                return Err(format!(
                    "{} cannot be changed: delete the {}, and add it again",
                    field.label, self.noun
                ));
            }
            if !is_fixed && field.writable != Writable::Never {
                change.given.insert(field.name);
                change.new.fields.remove(field.name);
                change.new = change.new.with(field.name, values);
            }
        }
        let lacks = |it: &&Field| {
            it.is_required && change.new.all(it.name).is_empty() && change.differs(it.name)
        };
        self.fields.iter().find(lacks).map_or(Ok(()), |it| {
            Err(format!("{} ({}) is missing", it.label, it.name))
        })?;
        Ok(change)
    }

    /// Fails with the first error that `site` has and `before` has not.
    fn check(&self, before: &Candidate, site: &Site<'_>, object: &Object) -> Result<(), String> {
        let errors = |config: &Candidate| {
            let mut all = config
                .with_dummy_secrets()
                .validate()
                .err()
                .unwrap_or_default();
            all.retain(Problem::is_error);
            all
        };
        let found = errors(site.config());
        let known = if found.is_empty() {
            Vec::new()
        } else {
            errors(before)
        };
        let is_known = |it: &Problem| {
            known
                .iter()
                .any(|old| (&old.path, &old.reason) == (&it.path, &it.reason))
        };
        found
            .iter()
            .find(|it| !is_known(it))
            .map_or(Ok(()), |it| Err(self.describe(it, object)))
    }

    fn describe(&self, problem: &Problem, object: &Object) -> String {
        let words: Vec<_> = problem.path.split(' ').collect();
        let is_about = |field: &&Field, text: &str| {
            object
                .all(field.name)
                .iter()
                .any(|it| it == text || it.split(['/', '-']).any(|it| it == text))
        };
        let by_value = |text: &str| {
            self.fields
                .iter()
                .find(|it| !it.is_flag() && !it.is_secret() && is_about(it, text))
        };
        let is_own = words.contains(&object.name.as_str());
        let by_leaf = || {
            self.fields
                .iter()
                .find(|it| is_own && it.leaf().map(|leaf| &leaf.name) == words.last())
        };
        let by_key = || words.iter().rev().take(2).find_map(|it| by_value(it));
        let subject = match by_leaf()
            .or_else(|| by_value(problem.value.as_deref()?))
            .or_else(by_key)
        {
            Some(field) => field.label.to_owned(),
            None if is_own => format!("{} {}", self.noun, object.name),
            None => words
                .get(words.len().saturating_sub(5)..)
                .unwrap_or_default()
                .join(" "),
        };
        let value = problem
            .value
            .as_ref()
            .map_or_default(|it| format!(" {it:?}"));
        // The line numbers are those of a text that the user has not seen.
        let text = format!("{}; {}", problem.reason, problem.suggested_fix);
        let mut parts = text.split(" (line ");
        let first = parts.next().unwrap_or_default().to_owned();
        let text = parts.fold(first, |text, it| {
            text + it.split_once(')').map_or(it, |it| it.1)
        });
        let text = FORM_WORDS
            .iter()
            .fold(text, |text, (keyword, words)| text.replace(keyword, words));
        format!("{subject}{value}: {text}")
    }
}

//! Everyday objects, such as networks and port forwards, and the entries of the configuration that they stand for.
//!
//! Nothing is stored about an object but those entries. Each [`Kind`] reads its objects from them, so a configuration that
//! was typed or imported has objects too. A change is a list of edits, which the caller commits.

mod change;
mod field;
mod kinds;
mod policy;
mod references;
mod site;
mod topology;

use std::collections::BTreeMap;

use change::Change;
pub use change::{Action, Outcome, Request};
pub use field::{Field, Writable};
pub use kinds::KINDS;
pub use policy::{Passage, set_passage};
pub use site::{Facts, Secret, Site, UplinkAddress, qr_rows};

/// A kind of object.
pub struct Kind {
    /// The kind's name in commands and requests.
    pub name: &'static str,
    /// What the kind is called in a sentence.
    pub noun: &'static str,
    /// What an object of this kind does.
    pub help: &'static str,
    /// Describes the object's name.
    pub key: Field,
    /// The other fields.
    pub fields: &'static [Field],
    list: fn(&Site<'_>) -> Vec<Object>,
    /// Adds the object, or writes the fields that differ.
    write: fn(&mut Site<'_>, &mut Change) -> Result<(), String>,
    delete: fn(&mut Site<'_>, &Object) -> Result<(), String>,
}

/// An object of a configuration.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Object {
    /// The name, which is unique within its kind, or for a VPN user within its tunnel.
    pub name: String,
    /// The values of each field that has any.
    pub fields: BTreeMap<&'static str, Vec<String>>,
    /// Whether the object is a rule that another object has written.
    is_generated: bool,
}

impl Kind {
    /// The kind called `name`.
    pub fn named(name: &str) -> Result<&'static Self, String> {
        let found = KINDS.iter().copied().find(|it| it.name == name);
        found.ok_or_else(|| {
            format!(
                "the kind must be one of {}",
                KINDS.map(|it| it.name).join(", ")
            )
        })
    }

    /// The objects of this kind.
    pub fn list(&self, site: &Site<'_>) -> Vec<Object> {
        (self.list)(site)
    }
}

impl Object {
    /// Reads the `fields` that are leaves of `entry`.
    fn read(entry: &config::Entry, fields: &[Field]) -> Self {
        let object = Self {
            name: entry.name().to_owned(),
            ..Self::default()
        };
        fields.iter().fold(object, |object, field| {
            object.with(field.name, field.read(entry))
        })
    }

    fn with(
        mut self,
        field: &'static str,
        values: impl IntoIterator<Item = impl ToString>,
    ) -> Self {
        let values: Vec<_> = values.into_iter().map(|it| it.to_string()).collect();
        if !values.is_empty() {
            self.fields.insert(field, values);
        }
        self
    }

    /// The values of `field`.
    pub fn all(&self, field: &str) -> &[String] {
        self.fields.get(field).map_or_default(Vec::as_slice)
    }

    fn one(&self, field: &str) -> Option<&str> {
        self.all(field).first().map(String::as_str)
    }

    fn is(&self, flag: &str) -> bool {
        self.one(flag) == Some("true")
    }

    /// The name and all values.
    pub fn texts(&self) -> impl Iterator<Item = &String> {
        [&self.name]
            .into_iter()
            .chain(self.fields.values().flatten())
    }
}

//! Interns the names that many records share.

use std::collections::BTreeSet;

use types::Name;

/// Maximum number of interned names, more than any configuration has. The set is cleared when it is reached.
const MAX_INTERNED_NAMES: usize = 4096;

/// A string interner for decoding session records, so that all sessions of a service or tenant share one copy of its
/// name.
#[derive(Clone, Debug, Default)]
pub struct NameInterner(BTreeSet<Name>);

impl NameInterner {
    pub(super) fn intern(&mut self, text: &str) -> Name {
        if let Some(known) = self.0.get(text) {
            return known.clone();
        }
        if self.0.len() >= MAX_INTERNED_NAMES {
            self.0.clear();
        }
        let name = Name::from(text);
        self.0.insert(name.clone());
        name
    }
}

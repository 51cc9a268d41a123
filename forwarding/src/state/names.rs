//! A shard's own copies of service and tenant names.
//!
//! Cloning a [`Name`] writes its reference count. With the plan's names, every session setup on every CPU would write
//! the same cache lines.

use ahash::HashSet;
use types::Name;

/// The maximum number of copies. An SVR peer can send tenant names that are not in the plan.
const MAX_NAMES: usize = 4_096;

/// The names that a shard has used since the last commit.
#[derive(Debug, Default)]
pub(crate) struct ShardNames(HashSet<Name>);

impl ShardNames {
    /// This shard's copy of `name`, or a clone if there is no room for a copy.
    pub(crate) fn copy_of(&mut self, name: &Name) -> Name {
        if let Some(copy) = self.0.get(name) {
            return copy.clone();
        }
        if self.0.len() >= MAX_NAMES {
            return name.clone();
        }
        let copy = Name::from(name.as_str());
        self.0.insert(copy.clone());
        copy
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_beyond_the_limit_are_returned_but_not_stored() {
        let mut names = ShardNames::default();
        for name in (0..=MAX_NAMES).map(|it| Name::from(it.to_string())) {
            assert_eq!(names.copy_of(&name), name);
        }
        assert_eq!(names.0.len(), MAX_NAMES);
    }

    #[test]
    fn copies_share_one_allocation_that_is_not_the_original() {
        let (mut names, name) = (ShardNames::default(), Name::from("internet"));
        let (first, second) = (names.copy_of(&name), names.copy_of(&name));
        assert_eq!(first, name);
        assert!(std::ptr::eq(first.as_str(), second.as_str()));
        assert!(!std::ptr::eq(first.as_str(), name.as_str()));
    }
}

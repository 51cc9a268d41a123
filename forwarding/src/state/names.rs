//! A shard's own copies of service and tenant names.
//!
//! Cloning a [`Name`] writes its reference count. With the plan's names, every session setup on every CPU would write
//! the same cache lines.

use ahash::HashSet;
use types::Name;

/// The names that a shard has used since the last commit.
#[derive(Debug, Default)]
pub(crate) struct ShardNames(HashSet<Name>);

impl ShardNames {
    /// This shard's copy of `name`, which must be from the plan, so that the set is bounded.
    pub(crate) fn copy_of(&mut self, name: &Name) -> Name {
        if let Some(copy) = self.0.get(name) {
            return copy.clone();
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
    fn copies_share_one_allocation_that_is_not_the_original() {
        let (mut names, name) = (ShardNames::default(), Name::from("internet"));
        let (first, second) = (names.copy_of(&name), names.copy_of(&name));
        assert_eq!(first, name);
        assert!(std::ptr::eq(first.as_str(), second.as_str()));
        assert!(!std::ptr::eq(first.as_str(), name.as_str()));
    }
}

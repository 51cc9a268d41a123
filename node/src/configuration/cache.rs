//! Keeps the most recently validated configurations, so that a node parses and validates each text once.

use std::collections::VecDeque;
use std::sync::Arc;

use config::{Candidate, Problem, Valid};
use parking_lot::Mutex;

/// The base of the next commit, and the candidate that was validated before it.
const CAPACITY: usize = 2;
/// The size from which freeing a configuration takes milliseconds.
const LARGE_TEXT_BYTES: usize = 256 << 10;

/// A text that passed validation.
#[derive(Debug)]
pub(crate) struct Validated {
    text: String,
    pub(crate) tree: Candidate,
    pub(crate) valid: Arc<Valid>,
}

/// A least-recently-used cache, shared by the API and the reconciler.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConfigCache(Arc<Mutex<VecDeque<Arc<Validated>>>>);

impl ConfigCache {
    pub(crate) fn get(&self, text: &str) -> Option<Arc<Validated>> {
        let mut entries = self.0.lock();
        let index = entries.iter().position(|it| it.text == text)?;
        entries.swap(0, index);
        entries.front().cloned()
    }

    /// Like [`config::check`]. A miss takes too long for an async task.
    pub(crate) fn check(&self, text: &str) -> Result<Arc<Validated>, Vec<Problem>> {
        if let Some(known) = self.get(text) {
            return Ok(known);
        }
        // `check` also reports the invalid values of a text with syntax errors.
        let tree =
            config::parse(text).map_err(|syntax| config::check(text).err().unwrap_or(syntax))?;
        let entry = Arc::new(Validated {
            text: text.to_owned(),
            valid: Arc::new(tree.validate()?),
            tree,
        });
        let evicted = {
            let mut entries = self.0.lock();
            entries.push_front(Arc::clone(&entry));
            entries.remove(CAPACITY)
        };
        // The commit need not wait while a large tree is freed. If no thread can be started, it is freed here.
        if let Some(evicted) = evicted.filter(|it| it.text.len() >= LARGE_TEXT_BYTES) {
            let _detached = std::thread::Builder::new().spawn(move || drop(evicted));
        }
        Ok(entry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_validated_once_while_it_is_in_use() {
        let site = include_str!("../../../proto/config/examples/site.conf");
        let [base, first, second] =
            ["a", "b", "c"].map(|it| format!("{site}config authority tenant {it}\n"));
        let cache = ConfigCache::default();
        let kept = cache.check(&base).unwrap();
        for text in [&first, &second] {
            cache.check(text).unwrap();
            assert!(Arc::ptr_eq(&kept, &cache.check(&base).unwrap()));
        }
        assert!(cache.get(&first).is_none());
    }
}

//! Keeps the most recently validated configurations, so that a node parses and validates each text once.

use std::collections::VecDeque;
use std::sync::Arc;

use config::{Candidate, Problem, Valid};
use parking_lot::Mutex;

/// The number of cached configurations: the base of the next commit, and one candidate.
const MAX_CACHED_CONFIGS: usize = 2;
/// The text size from which a configuration is freed on a separate thread, because that takes milliseconds.
const MIN_BYTES_TO_FREE_IN_BACKGROUND: usize = 256 << 10;

#[derive(Debug)]
pub(crate) struct ValidatedConfig {
    text: String,
    pub(crate) parsed_tree: Candidate,
    pub(crate) config: Arc<Valid>,
}

/// A least-recently-used cache of validated configurations, shared by the API and the reconciler.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConfigCache(Arc<Mutex<VecDeque<Arc<ValidatedConfig>>>>);

impl ConfigCache {
    pub(crate) fn get(&self, text: &str) -> Option<Arc<ValidatedConfig>> {
        let mut entries = self.0.lock();
        let index = entries.iter().position(|it| it.text == text)?;
        entries.swap(0, index);
        entries.front().cloned()
    }

    /// Parses and validates the configuration `text`, or returns the cached result. A cache miss is too slow for an
    /// async task.
    pub(crate) fn validate(&self, text: &str) -> Result<Arc<ValidatedConfig>, Vec<Problem>> {
        if let Some(known) = self.get(text) {
            return Ok(known);
        }
        // `check` also reports the invalid values of a text with syntax errors.
        let parsed_tree =
            config::parse(text).map_err(|syntax| config::check(text).err().unwrap_or(syntax))?;
        let entry = Arc::new(ValidatedConfig {
            text: text.to_owned(),
            config: Arc::new(parsed_tree.validate()?),
            parsed_tree,
        });
        let evicted = {
            let mut entries = self.0.lock();
            entries.push_front(Arc::clone(&entry));
            entries.remove(MAX_CACHED_CONFIGS)
        };
        // The commit need not wait while a large tree is freed. If no thread can be started, it is freed here.
        if let Some(evicted) = evicted.filter(|it| it.text.len() >= MIN_BYTES_TO_FREE_IN_BACKGROUND)
        {
            let _detached = std::thread::Builder::new().spawn(move || drop(evicted));
        }
        Ok(entry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recently_used_configuration_stays_cached_and_the_oldest_is_evicted() {
        let site = include_str!("../../../proto/config/examples/site.conf");
        let [base, first, second] =
            ["a", "b", "c"].map(|it| format!("{site}config authority tenant {it}\n"));
        let cache = ConfigCache::default();
        let kept = cache.validate(&base).unwrap();
        for text in [&first, &second] {
            cache.validate(text).unwrap();
            assert!(Arc::ptr_eq(&kept, &cache.validate(&base).unwrap()));
        }
        assert!(cache.get(&first).is_none());
    }
}

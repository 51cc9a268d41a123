//! The copies of lists and host names, and the rules for replacing them.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use config::Valid;
use config::fetched::copy::{self, Origin};
use serde::{Deserialize, Serialize};
use session::policy::RangeSet;
use types::{Instant, Name};

/// The limit for the ranges of all copies together. A range takes 32 bytes.
pub(super) const MAX_TOTAL_RANGES: usize = 4_000_000;

#[derive(Clone, Debug, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub(super) enum Key {
    /// The list of this set. It is not keyed by its URL, so that it outlasts a change of the URL.
    List(String),
    /// A host name, which several sets may share.
    Host(String),
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::List(set) => write!(f, "the list of address-set {set}"),
            Self::Host(name) => write!(f, "host-name {name}"),
        }
    }
}

/// The settings of a list. A host name has the default.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Source {
    pub(super) url: String,
    pub(super) interval: Duration,
}

/// The result of one successful fetch.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct SetCopy {
    pub(super) origin: Origin,
    pub(super) checksum: u64,
    pub(super) ranges: Arc<RangeSet>,
}

impl SetCopy {
    pub(super) fn new(origin: Origin, ranges: RangeSet) -> Self {
        Self {
            origin,
            checksum: copy::checksum(ranges.ranges()),
            ranges: Arc::new(ranges),
        }
    }

    pub(super) fn header(&self) -> Header {
        Header {
            version: self.origin.version,
            fetched_unix_ms: self.origin.fetched_unix_ms,
            url: self.origin.url.clone(),
            checksum: self.checksum,
            ranges: self.ranges.ranges().len(),
        }
    }
}

/// A copy without its addresses.
#[derive(Clone, Debug, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) version: u64,
    pub(super) fetched_unix_ms: u64,
    pub(super) url: String,
    pub(super) checksum: u64,
    pub(super) ranges: usize,
}

/// What a node tells its peer.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub(crate) struct Index {
    pub(super) copies: BTreeMap<Key, Header>,
    pub(super) outcomes: Outcomes,
}

/// The error of each last attempt, or `None` for a success. Only a node that fetches has any.
pub(super) type Outcomes = BTreeMap<Key, Option<String>>;
pub(super) type Copies = BTreeMap<Key, SetCopy>;
/// The copies that each set consists of, with its list first.
pub(super) type Sets = BTreeMap<Name, Vec<Key>>;

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct State {
    pub(super) sets: Sets,
    pub(super) sources: BTreeMap<Key, Source>,
    pub(super) resolvers: Vec<IpAddr>,
    pub(super) copies: Copies,
    pub(super) outcomes: Outcomes,
    /// `None` while the peer is silent.
    pub(super) peer: Option<Index>,
    /// Since when the peer has had other addresses.
    pub(super) differences: BTreeMap<Key, Instant>,
    pub(super) file_error: Option<String>,
}

impl State {
    /// Takes the sets of `valid`, and drops the copies that none of them uses.
    pub(super) fn configure(&mut self, valid: &Valid) {
        let (mut sets, mut sources) = (Sets::new(), BTreeMap::new());
        for set in &valid.authority().firewall.address_sets {
            let list = set.url.clone().map(|url| {
                let interval = set.refresh_interval;
                (Key::List(set.name.to_string()), Source { url, interval })
            });
            let hosts = set.host_names.iter().cloned();
            let hosts = hosts.map(|it| (Key::Host(it), Source::default()));
            for (key, source) in list.into_iter().chain(hosts) {
                sets.entry(set.name.clone()).or_default().push(key.clone());
                sources.insert(key, source);
            }
        }
        self.copies.retain(|key, _| sources.contains_key(key));
        self.outcomes.retain(|key, _| sources.contains_key(key));
        self.differences.retain(|key, _| sources.contains_key(key));
        self.peer.take_if(|_| sources.is_empty());
        (self.sets, self.sources) = (sets, sources);
    }

    /// Any copy with these addresses.
    pub(super) fn find(&self, checksum: u64) -> Option<SetCopy> {
        let mut copies = self.copies.values();
        copies.find(|it| it.checksum == checksum).cloned()
    }

    /// Whether the copy of `header` should replace this node's. A copy from the configured URL beats any other.
    pub(super) fn wants(&self, key: &Key, header: &Header) -> bool {
        let Some(source) = self.sources.get(key) else {
            return false;
        };
        let rank = |it: &Header| (it.url == source.url, it.version, it.checksum);
        let own = self.copies.get(key);
        own.is_none_or(|own| rank(header) > rank(&own.header()))
    }

    /// Takes `copy` if it is newer.
    pub(super) fn offer(&mut self, key: &Key, mut copy: SetCopy) {
        if self.wants(key, &copy.header()) {
            if let Some(old) = self.copies.get(key)
                && old.checksum == copy.checksum
            {
                copy.ranges = Arc::clone(&old.ranges);
            }
            self.copies.insert(key.clone(), copy);
        }
    }

    /// Takes what this node has just fetched, under a new version.
    ///
    /// The version is at least the time, so that a node which has lost its disk does not prefer the peer's old copy.
    pub(super) fn record(&mut self, key: &Key, mut copy: SetCopy) -> Result<(), String> {
        let others = self.copies.iter().filter(|(it, _)| *it != key);
        let total: usize = others.map(|(_, it)| it.ranges.ranges().len()).sum();
        if total + copy.ranges.ranges().len() > MAX_TOTAL_RANGES {
            return Err(format!(
                "all sets together would have more than {MAX_TOTAL_RANGES} ranges"
            ));
        }
        let own = self.copies.get(key).map(|it| it.origin.version);
        let peer = self.peer.as_ref().and_then(|it| it.copies.get(key));
        let last = own.max(peer.map(|it| it.version)).unwrap_or(0);
        copy.origin.version = last.saturating_add(1).max(copy.origin.fetched_unix_ms);
        self.offer(key, copy);
        Ok(())
    }

    /// The error of the last attempt, unless either node has succeeded. With several redundancy groups, both nodes fetch.
    pub(super) fn error(&self, key: &Key) -> Option<&str> {
        let peer = self.peer.as_ref().and_then(|it| it.outcomes.get(key));
        let mut both = self.outcomes.get(key).into_iter().chain(peer);
        let first = both.next()?.as_deref();
        first.filter(|_| both.all(Option::is_some))
    }

    pub(super) fn index(&self) -> Index {
        let copies = self.copies.iter();
        Index {
            copies: copies.map(|(key, it)| (key.clone(), it.header())).collect(),
            outcomes: self.outcomes.clone(),
        }
    }

    pub(super) fn update_differences(&mut self, now: Instant) {
        for key in self.sources.keys() {
            let own = self.copies.get(key).map(|it| it.checksum);
            let differs = |peer: &Index| peer.copies.get(key).map(|it| it.checksum) != own;
            if self.peer.as_ref().is_some_and(differs) {
                self.differences.entry(key.clone()).or_insert(now);
            } else {
                self.differences.remove(key);
            }
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::address_sets) const URL: &str = "http://lists.example/a";

    pub(in crate::address_sets) fn valid(settings: &[&str]) -> Valid {
        let lines = settings
            .iter()
            .map(|it| ["config authority address-set bad ", it, "\n"].concat());
        let pair = include_str!("../../../proto/config/examples/pair.conf").to_owned();
        config::check(&lines.fold(pair, |text, line| text + &line)).unwrap()
    }

    pub(in crate::address_sets) fn state(settings: &[&str]) -> State {
        let mut state = State::default();
        state.configure(&valid(settings));
        state
    }

    pub(in crate::address_sets) fn list() -> Key {
        Key::List("bad".to_owned())
    }

    pub(in crate::address_sets) fn copy(url: &str, fetched_unix_ms: u64, key: u128) -> SetCopy {
        let origin = Origin {
            version: 0,
            fetched_unix_ms,
            url: url.to_owned(),
        };
        SetCopy::new(origin, (key, key).into())
    }

    fn has(state: &State, key: u128) -> bool {
        let copy = state.copies.get(&list());
        copy.is_some_and(|it| it.ranges.contains(key))
    }

    #[test]
    fn a_list_outlasts_its_url_until_the_new_one_is_fetched() {
        let mut state = state(&["url http://lists.example/old"]);
        let old = copy("http://lists.example/old", 9, 1);
        state.record(&list(), old.clone()).unwrap();
        state.configure(&valid(&["url http://lists.example/a"]));
        assert_eq!(state.sources[&list()].url, URL);
        assert!(has(&state, 1));
        state.record(&list(), copy(URL, 9, 2)).unwrap();
        state.record(&list(), old).unwrap();
        assert!(has(&state, 2), "a late download from the old URL won");
        state.configure(&valid(&["address 192.0.2.9"]));
        assert!(state.copies.is_empty());
    }

    #[test]
    fn nodes_that_fetched_apart_agree_and_a_slow_clock_loses_no_later_fetch() {
        let [mut a, mut b] = [(); 2].map(|()| state(&["url http://lists.example/a"]));
        let send = |from: &State, to: &mut State| {
            to.offer(&list(), from.copies.get(&list()).unwrap().clone());
        };
        a.record(&list(), copy(URL, 1_000, 1)).unwrap();
        b.record(&list(), copy(URL, 5, 2)).unwrap();
        send(&b, &mut a);
        send(&a, &mut b);
        assert!(has(&a, 1) && has(&b, 1));
        b.record(&list(), copy(URL, 6, 3)).unwrap();
        send(&b, &mut a);
        assert!(has(&a, 3));
    }

    #[test]
    fn an_error_counts_unless_the_other_node_succeeds() {
        let mut state = state(&["url http://lists.example/a"]);
        let outcome = |error: Option<&str>| Outcomes::from([(list(), error.map(str::to_owned))]);
        state.peer.get_or_insert_default().outcomes = outcome(Some("theirs"));
        assert_eq!(state.error(&list()), Some("theirs"));
        state.outcomes = outcome(Some("ours"));
        assert_eq!(state.error(&list()), Some("ours"));
        state.peer.get_or_insert_default().outcomes = outcome(None);
        assert_eq!(state.error(&list()), None);
    }
}

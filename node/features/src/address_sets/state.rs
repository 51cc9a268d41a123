//! The versioned copies of downloaded lists and resolved host names, and the rules for replacing them.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use config::Valid;
use config::fetched::copy::{self, FetchInfo};
use plan::fetched;
use plan::firewall::FetchedAddresses;
use serde::{Deserialize, Serialize};
use session::policy::RangeSet;
use types::{Instant, Name};

/// The maximum number of address ranges in all fetched lists and host names together. A range takes 32 bytes.
pub(super) const MAX_TOTAL_RANGES: usize = 4_000_000;

#[derive(Clone, Debug, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub(super) enum SourceKey {
    /// The downloaded list of the address-set with this name. The URL is not part of the key, so the list survives a
    /// change of URL.
    List(String),
    /// A host name to resolve, which several address-sets may share.
    Host(String),
    /// The downloaded domains of the DNS block list with this name, each as a range of one key.
    BlockList(String),
}

impl fmt::Display for SourceKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::List(set) => write!(f, "the list of address-set {set}"),
            Self::Host(name) => write!(f, "host-name {name}"),
            Self::BlockList(name) => write!(f, "dns block-list {name}"),
        }
    }
}

/// The URL and refresh interval of a downloaded address list. A host name uses the default value.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct SourceSettings {
    pub(super) url: String,
    pub(super) refresh_interval: Duration,
}

/// The addresses from one successful list download or host name lookup, with their version and checksum.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct FetchedAddressList {
    pub(super) fetch_info: FetchInfo,
    pub(super) checksum: u64,
    pub(super) ranges: Arc<RangeSet>,
}

impl FetchedAddressList {
    pub(super) fn new(fetch_info: FetchInfo, ranges: RangeSet) -> Self {
        Self {
            fetch_info,
            checksum: copy::checksum(ranges.ranges()),
            ranges: Arc::new(ranges),
        }
    }

    pub(super) fn header(&self) -> AddressListHeader {
        AddressListHeader {
            version: self.fetch_info.version,
            fetched_unix_ms: self.fetch_info.fetched_unix_ms,
            url: self.fetch_info.url.clone(),
            checksum: self.checksum,
            range_count: self.ranges.ranges().len(),
        }
    }
}

/// The metadata of a fetched address list or host name, without its addresses.
#[derive(Clone, Debug, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub(super) struct AddressListHeader {
    pub(super) version: u64,
    pub(super) fetched_unix_ms: u64,
    pub(super) url: String,
    pub(super) checksum: u64,
    pub(super) range_count: usize,
}

/// A node's summary for its peer: the version and last fetch result of each address list and host name.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub(super) struct AddressListIndex {
    pub(super) copies: BTreeMap<SourceKey, AddressListHeader>,
    pub(super) fetch_results: FetchResults,
}

/// The result of the last fetch of each list and host name: its error, or `None` on success. Empty on a node that does
/// not fetch.
pub(super) type FetchResults = BTreeMap<SourceKey, Option<String>>;
pub(super) type FetchedListsBySource = BTreeMap<SourceKey, FetchedAddressList>;
/// The sources of each address-set: its list first, if it has one, and then its host names.
pub(super) type SourcesBySet = BTreeMap<Name, Vec<SourceKey>>;

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct AddressSetState {
    /// The name of this node's router.
    pub(super) router: String,
    pub(super) sources_by_set: SourcesBySet,
    pub(super) source_settings: BTreeMap<SourceKey, SourceSettings>,
    pub(super) resolvers: Vec<IpAddr>,
    pub(super) copies: FetchedListsBySource,
    pub(super) fetch_results: FetchResults,
    /// The peer's index of fetched addresses, or `None` while the peer is unreachable.
    pub(super) peer_index: Option<AddressListIndex>,
    /// For each list or host name whose addresses differ between the nodes, the time at which the difference was first
    /// seen.
    pub(super) differs_from_peer_since: BTreeMap<SourceKey, Instant>,
    pub(super) file_error: Option<String>,
}

impl AddressSetState {
    /// Applies the address-sets of the configuration `valid`, and drops fetched addresses that no set uses. A set takes
    /// over the list that another has downloaded from its URL.
    pub(super) fn configure(&mut self, valid: &Valid) {
        let (mut sets, mut sources) = (SourcesBySet::new(), BTreeMap::new());
        for set in &valid.authority().firewall.address_sets {
            let list = set.url.clone().map(|url| {
                let settings = SourceSettings {
                    url,
                    refresh_interval: set.refresh_interval,
                };
                (SourceKey::List(set.name.to_string()), settings)
            });
            let hosts = set.host_names.iter().cloned();
            let hosts = hosts.map(|it| (SourceKey::Host(it), SourceSettings::default()));
            for (key, source) in list.into_iter().chain(hosts) {
                sets.entry(set.name.clone()).or_default().push(key.clone());
                sources.insert(key, source);
            }
        }
        for (set, host) in plan::tunnel_hosts::hidden_sets(valid) {
            let key = SourceKey::Host(host.clone());
            sets.insert(set, vec![key.clone()]);
            sources.insert(key, SourceSettings::default());
        }
        for list in valid
            .router(&self.router)
            .iter()
            .flat_map(|it| &it.dns.block_lists)
        {
            let settings = list.url.clone().map(|url| SourceSettings {
                url,
                refresh_interval: list.refresh_interval,
            });
            sources.extend(settings.map(|it| (SourceKey::BlockList(list.name.to_string()), it)));
        }
        let before = self.copies.clone();
        for (key, source) in sources.iter().filter(|(_, it)| !it.url.is_empty()) {
            let is_from_url = |it: &&FetchedAddressList| it.fetch_info.url == source.url;
            let own = before.get(key).filter(is_from_url);
            let same_kind = before
                .iter()
                .filter(|it| std::mem::discriminant(it.0) == std::mem::discriminant(key));
            if let Some(copy) = own.or_else(|| same_kind.map(|it| it.1).find(is_from_url)) {
                self.copies.insert(key.clone(), copy.clone());
            }
        }
        let is_used = |key: &SourceKey| sources.contains_key(key);
        self.copies.retain(|key, _| is_used(key));
        self.fetch_results.retain(|key, _| is_used(key));
        self.differs_from_peer_since.retain(|key, _| is_used(key));
        self.peer_index.take_if(|_| sources.is_empty());
        (self.sources_by_set, self.source_settings) = (sets, sources);
    }

    /// The copies, under the keys by which the plan looks for them.
    pub(super) fn fetched_addresses(&self) -> FetchedAddresses {
        let mut oldest_first: Vec<_> = self.copies.iter().collect();
        oldest_first.sort_by_key(|(_, it)| it.fetch_info.version);
        let entries = oldest_first.into_iter().flat_map(|(key, copy)| {
            let keys = match key {
                SourceKey::List(set) => vec![
                    fetched::list_key(set),
                    fetched::url_key(&copy.fetch_info.url),
                ],
                SourceKey::Host(name) => vec![fetched::host_name_key(name)],
                SourceKey::BlockList(name) => vec![fetched::block_list_key(name)],
            };
            keys.into_iter().map(|it| (it, Arc::clone(&copy.ranges)))
        });
        entries.collect()
    }

    pub(super) fn find_by_checksum(&self, checksum: u64) -> Option<FetchedAddressList> {
        let mut copies = self.copies.values();
        copies.find(|it| it.checksum == checksum).cloned()
    }

    /// Whether the copy that `header` describes should replace the local one for `key`. A copy from the configured URL
    /// is preferred, then the higher version.
    pub(super) fn should_replace_local_list(
        &self,
        key: &SourceKey,
        header: &AddressListHeader,
    ) -> bool {
        let Some(source) = self.source_settings.get(key) else {
            return false;
        };
        let rank = |it: &AddressListHeader| (it.url == source.url, it.version, it.checksum);
        let own = self.copies.get(key);
        own.is_none_or(|own| rank(header) > rank(&own.header()))
    }

    /// Stores `copy` for `key` if it should replace the local one.
    pub(super) fn store_if_newer(&mut self, key: &SourceKey, mut copy: FetchedAddressList) {
        if self.should_replace_local_list(key, &copy.header()) {
            if let Some(old) = self.copies.get(key)
                && old.checksum == copy.checksum
            {
                copy.ranges = Arc::clone(&old.ranges);
            }
            self.copies.insert(key.clone(), copy);
        }
    }

    /// Stores addresses that this node has just fetched, under a new version. Fails if they exceed the total range
    /// limit.
    ///
    /// The version is at least the Unix time in milliseconds, so that a node which has lost its disk does not prefer
    /// the peer's old copy.
    pub(super) fn store_fetched(
        &mut self,
        key: &SourceKey,
        mut copy: FetchedAddressList,
    ) -> Result<(), String> {
        let others = self.copies.iter().filter(|(it, _)| *it != key);
        let total: usize = others.map(|(_, it)| it.ranges.ranges().len()).sum();
        if total + copy.ranges.ranges().len() > MAX_TOTAL_RANGES {
            return Err(format!(
                "all sets together would have more than {MAX_TOTAL_RANGES} ranges"
            ));
        }
        let own = self.copies.get(key).map(|it| it.fetch_info.version);
        let peer = self.peer_index.as_ref().and_then(|it| it.copies.get(key));
        let last = own.max(peer.map(|it| it.version)).unwrap_or(0);
        copy.fetch_info.version = last.saturating_add(1).max(copy.fetch_info.fetched_unix_ms);
        self.store_if_newer(key, copy);
        Ok(())
    }

    /// Records the result of a download or DNS lookup of `key`, and logs an error unless it repeats the last one.
    pub(super) fn record_fetch_result(&mut self, key: &SourceKey, error: Option<String>) {
        if !self.source_settings.contains_key(key) {
            return;
        }
        let previous = self.fetch_results.insert(key.clone(), error.clone());
        if previous.flatten() != error
            && let Some(error) = error
        {
            tracing::warn!(%key, %error, "fetch failed; the last copy stays in use");
        }
    }

    /// The error of the last fetch of `key`, or `None` if it succeeded on either node. With several redundancy groups,
    /// both nodes fetch.
    pub(super) fn fetch_error(&self, key: &SourceKey) -> Option<&str> {
        let peer_index = self.peer_index.as_ref();
        let peer = peer_index.and_then(|it| it.fetch_results.get(key));
        let mut both = self.fetch_results.get(key).into_iter().chain(peer);
        let first = both.next()?.as_deref();
        first.filter(|_| both.all(Option::is_some))
    }

    pub(super) fn fetched_list_index(&self) -> AddressListIndex {
        let copies = self.copies.iter();
        AddressListIndex {
            copies: copies.map(|(key, it)| (key.clone(), it.header())).collect(),
            fetch_results: self.fetch_results.clone(),
        }
    }

    pub(super) fn update_peer_differences(&mut self, now: Instant) {
        for key in self.source_settings.keys() {
            let own = self.copies.get(key).map(|it| it.checksum);
            let differs =
                |peer: &AddressListIndex| peer.copies.get(key).map(|it| it.checksum) != own;
            if self.peer_index.as_ref().is_some_and(differs) {
                self.differs_from_peer_since
                    .entry(key.clone())
                    .or_insert(now);
            } else {
                self.differs_from_peer_since.remove(key);
            }
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::address_sets) const LIST_URL: &str = "http://lists.example/a";

    pub(in crate::address_sets) fn config_with_set(settings: &[&str]) -> Valid {
        let lines = settings
            .iter()
            .map(|it| ["config authority address-set bad ", it, "\n"].concat());
        let pair = include_str!("../../../../proto/config/examples/pair.conf").to_owned();
        config::check(&lines.fold(pair, |text, line| text + &line)).unwrap()
    }

    pub(in crate::address_sets) fn state_with_set(settings: &[&str]) -> AddressSetState {
        let mut state = AddressSetState::default();
        state.configure(&config_with_set(settings));
        state
    }

    pub(in crate::address_sets) fn list_key() -> SourceKey {
        SourceKey::List("bad".to_owned())
    }

    pub(in crate::address_sets) fn single_address_copy(
        url: &str,
        fetched_unix_ms: u64,
        key: u128,
    ) -> FetchedAddressList {
        let origin = FetchInfo {
            version: 0,
            fetched_unix_ms,
            url: url.to_owned(),
        };
        FetchedAddressList::new(origin, (key, key).into())
    }

    fn list_contains(state: &AddressSetState, key: u128) -> bool {
        let copy = state.copies.get(&list_key());
        copy.is_some_and(|it| it.ranges.contains(key))
    }

    #[test]
    fn old_list_stays_in_use_after_a_url_change_until_the_new_one_is_fetched() {
        let mut state = state_with_set(&["url http://lists.example/old"]);
        let old = single_address_copy("http://lists.example/old", 9, 1);
        state.store_fetched(&list_key(), old.clone()).unwrap();
        state.configure(&config_with_set(&["url http://lists.example/a"]));
        assert_eq!(state.source_settings[&list_key()].url, LIST_URL);
        assert!(list_contains(&state, 1));
        state
            .store_fetched(&list_key(), single_address_copy(LIST_URL, 9, 2))
            .unwrap();
        state.store_fetched(&list_key(), old).unwrap();
        assert!(
            list_contains(&state, 2),
            "a late download from the old URL won"
        );
        state.configure(&config_with_set(&["address 192.0.2.9"]));
        assert!(state.copies.is_empty());
    }

    #[test]
    fn renamed_set_keeps_the_list_of_its_url() {
        let mut state = state_with_set(&["url http://lists.example/a"]);
        let copy = single_address_copy(LIST_URL, 9, 1);
        state.store_fetched(&list_key(), copy).unwrap();
        let pair = include_str!("../../../../proto/config/examples/pair.conf");
        let renamed = format!("{pair}config authority address-set blocked url {LIST_URL}\n");
        state.configure(&config::check(&renamed).unwrap());
        let keys: Vec<_> = state.copies.keys().collect();
        assert_eq!(keys, [&SourceKey::List("blocked".to_owned())]);
        assert!(state.fetched_addresses()[&fetched::url_key(LIST_URL)].contains(1));
    }

    #[test]
    fn independent_fetches_converge_and_a_later_one_wins_despite_a_slow_clock() {
        let [mut a, mut b] = [(); 2].map(|()| state_with_set(&["url http://lists.example/a"]));
        let send = |from: &AddressSetState, to: &mut AddressSetState| {
            to.store_if_newer(&list_key(), from.copies.get(&list_key()).unwrap().clone());
        };
        a.store_fetched(&list_key(), single_address_copy(LIST_URL, 1_000, 1))
            .unwrap();
        b.store_fetched(&list_key(), single_address_copy(LIST_URL, 5, 2))
            .unwrap();
        send(&b, &mut a);
        send(&a, &mut b);
        assert!(list_contains(&a, 1) && list_contains(&b, 1));
        b.store_fetched(&list_key(), single_address_copy(LIST_URL, 6, 3))
            .unwrap();
        send(&b, &mut a);
        assert!(list_contains(&a, 3));
    }

    #[test]
    fn fetch_error_is_reported_unless_the_peers_fetch_succeeded() {
        let mut state = state_with_set(&["url http://lists.example/a"]);
        let outcome =
            |error: Option<&str>| FetchResults::from([(list_key(), error.map(str::to_owned))]);
        state.peer_index.get_or_insert_default().fetch_results = outcome(Some("theirs"));
        assert_eq!(state.fetch_error(&list_key()), Some("theirs"));
        state.fetch_results = outcome(Some("ours"));
        assert_eq!(state.fetch_error(&list_key()), Some("ours"));
        state.peer_index.get_or_insert_default().fetch_results = outcome(None);
        assert_eq!(state.fetch_error(&list_key()), None);
    }
}

//! Finds the fetched members of an address-set by its URL and host names, so that they follow a set that is renamed.

use std::collections::BTreeSet;
use std::sync::Arc;

use config::Valid;
use config::valid::AddressSet;
use session::policy::RangeSet;
use types::Name;

use super::firewall::FetchedAddresses;
use super::tunnel_hosts;

/// The key of the list that was downloaded from `url`. No configured name has a space.
pub fn url_key(url: &str) -> Name {
    format!("url {url}").into()
}

/// The key of the list that the address-set `set` last used, which may be from a former URL.
pub fn list_key(set: &str) -> Name {
    format!("list {set}").into()
}

/// The key of the domains that the DNS block list `name` has downloaded.
pub fn block_list_key(name: &str) -> Name {
    format!("block-list {name}").into()
}

/// Whether both maps have the same copies under the same keys.
pub fn are_same(one: &FetchedAddresses, other: &FetchedAddresses) -> bool {
    one.keys().eq(other.keys())
        && one
            .values()
            .zip(other.values())
            .all(|(a, b)| Arc::ptr_eq(a, b))
}

/// The key of the addresses of the DNS name `name`.
pub fn host_name_key(name: &str) -> Name {
    tunnel_hosts::set_name(name)
}

#[derive(Eq, PartialEq)]
pub(super) struct FetchedMembers {
    pub(super) parts: Vec<Arc<RangeSet>>,
    /// Whether the node lacks the set's list, or has an answer for none of its host names.
    pub(super) is_missing: bool,
}

/// The fetched members of `set`. The policy analysis has placeholders under the set's own name instead.
pub(super) fn members_of(set: &AddressSet, fetched: &FetchedAddresses) -> FetchedMembers {
    if let Some(placeholders) = fetched.get(&set.name) {
        return FetchedMembers {
            parts: vec![Arc::clone(placeholders)],
            is_missing: false,
        };
    }
    let former = || fetched.get(&list_key(set.name.as_str()));
    let list = set
        .url
        .as_ref()
        .map(|it| fetched.get(&url_key(it)).or_else(former));
    let hosts = set
        .host_names
        .iter()
        .filter_map(|it| fetched.get(&host_name_key(it)));
    let is_resolved = hosts.clone().next().is_some();
    let resolved =
        is_resolved.then(|| Arc::new(hosts.flat_map(|it| it.ranges()).copied().collect()));
    FetchedMembers {
        parts: list
            .flatten()
            .cloned()
            .into_iter()
            .chain(resolved)
            .collect(),
        is_missing: matches!(list, Some(None)) || !set.host_names.is_empty() && !is_resolved,
    }
}

/// Returns `fetched` with an empty copy for each source of `candidate` that `running` does not have, so that a trace of
/// the candidate shows its lasting effect.
pub fn with_new_sources_empty(
    mut fetched: FetchedAddresses,
    candidate: &Valid,
    running: &Valid,
) -> FetchedAddresses {
    let keys = |valid: &Valid| -> BTreeSet<Name> {
        let sets = valid.authority().firewall.address_sets.iter();
        let urls = sets.clone().filter_map(|it| it.url.as_deref().map(url_key));
        let names = sets.flat_map(|it| &it.host_names);
        urls.chain(names.map(|it| host_name_key(it))).collect()
    };
    for key in &keys(candidate) - &keys(running) {
        fetched.entry(key).or_default();
    }
    fetched
}

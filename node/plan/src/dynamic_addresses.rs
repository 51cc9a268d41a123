//! Compiles the hosts and the missing lists that a rule names, directly or through address-sets.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::schema::firewall::MAX_SET_NESTING_DEPTH;
use config::valid::{AddressMatch, Firewall, FlowConditions, Negatable};
use session::policy::{
    DynamicAddresses, FieldCondition, FlowMatch, HostMacs, RangeSet, WhileListIsMissing,
};
use types::{MacAddr, Name};

use super::firewall::{MAX_SHARED_MEMBERS, MIN_SHARED_RANGES};

type Terms = [Negatable<AddressMatch>];

#[derive(Clone, Default)]
struct DynamicMembers {
    /// Sorted lists, none of them empty.
    macs: Vec<Arc<[MacAddr]>>,
    has_missing_list: bool,
}

fn merged(lists: &[Arc<[MacAddr]>]) -> Vec<Arc<[MacAddr]>> {
    let all: BTreeSet<_> = lists.iter().flat_map(|it| it.iter().copied()).collect();
    Vec::from_iter((!all.is_empty()).then(|| all.into_iter().collect()))
}

/// Keeps the longest of `lists`, and merges the others into one.
fn share_long_lists(mut lists: Vec<Arc<[MacAddr]>>) -> Vec<Arc<[MacAddr]>> {
    lists.sort_unstable_by_key(|it| (Reverse(it.len()), it.as_ptr()));
    lists.dedup_by_key(|it| it.as_ptr());
    let long = lists.partition_point(|it| it.len() >= MIN_SHARED_RANGES);
    let short = lists.split_off(long.min(MAX_SHARED_MEMBERS));
    [lists, merged(&short)].concat()
}

/// The hosts and missing lists behind each name that has any.
pub(super) struct DynamicSets<'a> {
    by_name: BTreeMap<&'a Name, DynamicMembers>,
    /// The router's resolvers. One in the site must reach the Internet before a list can be downloaded.
    resolvers: RangeSet,
}

impl<'a> DynamicSets<'a> {
    /// `missing` names the address-sets whose own list or host names have not been fetched.
    pub(super) fn new(firewall: &'a Firewall, resolvers: RangeSet, missing: &[&'a Name]) -> Self {
        let mut sets = Self {
            by_name: BTreeMap::new(),
            resolvers,
        };
        for host in &firewall.hosts {
            let own = sets.by_name.entry(&host.name).or_default();
            own.macs = merged(&[host.macs.as_slice().into()]);
        }
        for name in missing {
            sets.by_name.entry(name).or_default().has_missing_list = true;
        }
        let rounds = if sets.by_name.is_empty() {
            0
        } else {
            MAX_SET_NESTING_DEPTH
        };
        let is_name = |it: &AddressMatch| matches!(it, AddressMatch::Set(_));
        let nesting = firewall.address_sets.iter();
        let nesting: Vec<_> = nesting
            .filter(|it| it.addresses.iter().any(is_name))
            .collect();
        for set in (0..rounds).flat_map(|_| &nesting) {
            let inner = sets.members_of(set.addresses.iter());
            let own = sets.by_name.entry(&set.name).or_default();
            own.macs = share_long_lists(inner.macs);
            own.has_missing_list |= inner.has_missing_list;
        }
        sets
    }

    fn members_of<'v>(&self, values: impl Iterator<Item = &'v AddressMatch>) -> DynamicMembers {
        let mut all = DynamicMembers::default();
        for value in values {
            if let AddressMatch::Set(name) = value
                && let Some(members) = self.by_name.get(name)
            {
                all.macs.extend_from_slice(&members.macs);
                all.has_missing_list |= members.has_missing_list;
            }
        }
        all
    }

    fn members_of_terms(&self, terms: &Terms, is_negated: bool) -> DynamicMembers {
        self.members_of(
            terms
                .iter()
                .filter(|it| it.is_negated == is_negated)
                .map(|it| &it.value),
        )
    }

    /// The hosts that `conditions` name; `None` if there are none.
    pub(super) fn hosts_of(&self, conditions: &FlowConditions) -> Option<Box<DynamicAddresses>> {
        let [source, destination] = [&conditions.sources, &conditions.destinations].map(|terms| {
            let macs = |is_negated| self.members_of_terms(terms, is_negated).macs;
            HostMacs {
                include: macs(false),
                exclude: macs(true),
            }
        });
        (!source.is_empty() || !destination.is_empty()).then(|| {
            Box::new(DynamicAddresses {
                source,
                destination,
                missing: None,
            })
        })
    }

    /// The conditions on source and destination if each missing list held every address, where that restricts: in the
    /// plain terms of a rule that refuses, and in the negated terms of one that `admits`. `None` if there is no such list.
    pub(super) fn strictest_conditions(
        &self,
        from: &FlowConditions,
        compiled: &FlowMatch,
        admits: bool,
    ) -> Option<(FieldCondition, FieldCondition)> {
        let strictest = |terms: &Terms, condition: &FieldCondition| {
            self.members_of_terms(terms, admits)
                .has_missing_list
                .then(|| {
                    let mut condition = condition.clone();
                    let sets = if admits {
                        &mut condition.exclude
                    } else {
                        &mut condition.include
                    };
                    sets.push(Arc::new(RangeSet::all()));
                    condition
                })
        };
        let source = strictest(&from.sources, &compiled.source);
        let destination = strictest(&from.destinations, &compiled.destination);
        (source.is_some() || destination.is_some()).then(|| {
            (
                source.unwrap_or_else(|| compiled.source.clone()),
                destination.unwrap_or_else(|| compiled.destination.clone()),
            )
        })
    }

    /// Makes the firewall rule with the conditions `compiled` fail closed for new transit flows while a list is missing.
    pub(super) fn fail_closed(
        &self,
        from: &FlowConditions,
        compiled: &mut FlowMatch,
        admits: bool,
    ) {
        if let Some((source, destination)) = self.strictest_conditions(from, compiled, admits) {
            compiled.dynamic.get_or_insert_default().missing = Some(WhileListIsMissing {
                source,
                destination,
                exempt_sources: self.resolvers.clone(),
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use session::policy::{Flow, FlowFacts};
    use types::{Endpoint, FlowKey, Giid, Protocol};

    use super::*;
    use crate::fetched::{host_name_key, url_key};
    use crate::firewall::{FetchedAddresses, FirewallCompiler};

    const TV: MacAddr = MacAddr([2, 0, 0, 0, 0, 7]);
    const URL: &str = "http://lists.example/a";
    const NEW: FlowFacts = FlowFacts {
        source_mac: None,
        destination_mac: None,
        is_new_transit: true,
    };

    /// Whether rule 10, with the settings `rule`, matches a flow between the two `ends`.
    fn matches(
        rule: &[&str],
        fetched: &FetchedAddresses,
        ends: [&str; 2],
        facts: FlowFacts,
    ) -> bool {
        let mut text = include_str!("../../../proto/config/examples/pair.conf").to_owned();
        for line in [
            "router pair dns server 192.0.2.53",
            "host tv mac-address 02:00:00:00:00:07",
            "address-set media address tv",
            "address-set listed url http://lists.example/a",
            "address-set nested address listed",
            "address-set named host-name ads.example",
        ] {
            text.extend(["config authority ", line, "\n"]);
        }
        for line in rule {
            text.extend(["config authority firewall rule 10 ", line, "\n"]);
        }
        let valid = config::check(&text).unwrap();
        let firewall = &valid.authority().firewall;
        let compiler = FirewallCompiler::new(firewall, &valid.routers()[0], fetched);
        let [src, dst] = ends.map(|it| Endpoint::new(it.parse::<IpAddr>().unwrap(), 80));
        let flow = Flow {
            ingress: Giid(1),
            egress: Some(Giid(2)),
            tenant: None,
            key: FlowKey {
                src,
                dst,
                protocol: Protocol::TCP,
            },
            facts,
        };
        compiler
            .compile_rules(&firewall.rules)
            .first_match(&flow, None)
            .is_some()
    }

    #[test]
    fn host_matches_by_its_mac_address_in_both_families() {
        let none = FetchedAddresses::new();
        for ends in [
            ["192.0.2.77", "198.51.100.1"],
            ["2001:db8:1::77", "2001:db8:9::1"],
        ] {
            for (term, source_mac, destination_mac, expected) in [
                ("source tv", Some(TV), None, true),
                ("source media", Some(TV), None, true),
                ("source tv", None, Some(TV), false),
                ("source !tv", Some(TV), None, false),
                ("source !media", Some(MacAddr::ZERO), None, true),
                ("destination tv", None, Some(TV), true),
            ] {
                let facts = FlowFacts {
                    source_mac,
                    destination_mac,
                    ..NEW
                };
                assert_eq!(
                    matches(&[term, "action drop"], &none, ends, facts),
                    expected,
                    "{term}"
                );
            }
        }
    }

    #[test]
    fn missing_list_restricts_new_transit_flows_except_those_of_the_resolver() {
        let (none, ends) = (FetchedAddresses::new(), ["192.0.2.10", "198.51.100.1"]);
        let keys = [url_key(URL), host_name_key("ads.example")];
        let empty = FetchedAddresses::from(keys.map(|it| (it, Arc::default())));
        for (rule, while_missing, when_empty) in [
            (["destination listed", "action drop"], true, false),
            (["source nested", "action reject"], true, false),
            (["destination named", "action drop"], true, false),
            (["destination !listed", "action allow"], false, true),
            (["destination !listed", "action drop"], true, true),
            (["destination listed", "action allow"], false, false),
        ] {
            assert_eq!(matches(&rule, &none, ends, NEW), while_missing, "{rule:?}");
            assert_eq!(matches(&rule, &empty, ends, NEW), when_empty, "{rule:?}");
            assert_eq!(
                matches(&rule, &none, ends, FlowFacts::default()),
                when_empty
            );
            assert_eq!(
                matches(&rule, &none, ["192.0.2.53", ends[1]], NEW),
                when_empty
            );
        }
    }
}

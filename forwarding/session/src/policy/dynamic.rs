//! The address conditions that a fixed set cannot express: named hosts, and lists that have not been fetched yet.

use std::sync::Arc;

use types::MacAddr;

use super::flow_match::{FieldCondition, Flow, FlowMatch};
use super::ranges::{RangeSet, address_key};

/// What the data plane knows about a flow besides its key.
#[derive(Clone, Copy, Debug, Default)]
pub struct FlowFacts {
    /// The MAC address from which the flow arrives.
    pub source_mac: Option<MacAddr>,
    /// The MAC address to which the flow is sent.
    pub destination_mac: Option<MacAddr>,
    /// Whether the flow passes through the router, and has no session yet.
    pub is_new_transit: bool,
}

/// The hosts that one address condition names, as sorted lists that rules share.
#[derive(Clone, Debug, Default)]
pub struct HostMacs {
    /// The MAC addresses that meet the condition with any IP address that it does not exclude.
    pub include: Vec<Arc<[MacAddr]>>,
    /// The MAC addresses that never meet the condition.
    pub exclude: Vec<Arc<[MacAddr]>>,
}

/// The stricter address conditions for new transit flows while a list is missing.
#[derive(Clone, Debug)]
pub struct WhileListIsMissing {
    /// Replaces the condition on the source.
    pub source: FieldCondition,
    /// Replaces the condition on the destination.
    pub destination: FieldCondition,
    /// The sources that the download needs, and that keep the ordinary conditions.
    pub exempt_sources: RangeSet,
}

/// Extends the source and destination conditions of a [`FlowMatch`].
#[derive(Clone, Debug, Default)]
pub struct DynamicAddresses {
    /// The hosts that the source condition names.
    pub source: HostMacs,
    /// The hosts that the destination condition names.
    pub destination: HostMacs,
    /// Set if a restriction depends on a list that the node lacks.
    pub missing: Option<WhileListIsMissing>,
}

impl HostMacs {
    /// Whether the condition names no host.
    pub const fn is_empty(&self) -> bool {
        self.include.is_empty() && self.exclude.is_empty()
    }

    fn matches(&self, addresses: &FieldCondition, key: u128, mac: Option<MacAddr>) -> bool {
        let is_in = |lists: &[Arc<[MacAddr]>]| {
            mac.is_some_and(|mac| lists.iter().any(|it| it.binary_search(&mac).is_ok()))
        };
        let is_named = is_in(&self.include) && !addresses.exclude.iter().any(|it| it.contains(key));
        !is_in(&self.exclude) && (is_named || addresses.matches(key))
    }
}

impl DynamicAddresses {
    /// Whether both ends of `flow` meet the conditions of `fixed`, as extended here.
    pub(super) fn matches(&self, fixed: &FlowMatch, Flow { key, facts, .. }: &Flow<'_>) -> bool {
        let (from, to) = (address_key(key.src.ip), address_key(key.dst.ip));
        let (source, destination) = match &self.missing {
            Some(it) if facts.is_new_transit && !it.exempt_sources.contains(from) => {
                (&it.source, &it.destination)
            }
            Some(_) | None => (&fixed.source, &fixed.destination),
        };
        self.source.matches(source, from, facts.source_mac)
            && self
                .destination
                .matches(destination, to, facts.destination_mac)
    }
}

//! The conditions of a firewall rule or an assertion.

use std::sync::Arc;

use types::{FlowKey, Giid, Name};

use super::dynamic::{DynamicAddresses, FlowFacts};
use super::ranges::{RangeSet, address_key, transport_key};
use super::tenants::is_self_or_ancestor;

/// The value that interface conditions see for a flow without an egress interface.
const NO_INTERFACE_MATCH_VALUE: u128 = u128::MAX;

/// The fields of a flow that firewall rules match.
#[derive(Clone, Copy, Debug)]
pub struct Flow<'a> {
    /// The ingress interface.
    pub ingress: Giid,
    /// The egress interface; `None` if the flow is for the router or a peer, or has no route.
    pub egress: Option<Giid>,
    /// The sender's tenant; `None` is the global one.
    pub tenant: Option<&'a Name>,
    /// The flow key that rules match: the original source, and the destination after translation.
    pub key: FlowKey,
    /// The flow's MAC addresses, and whether it is new.
    pub facts: FlowFacts,
}

/// A firewall rule's condition on one field of a flow. Its sets are shared, so that a large one is stored once.
#[derive(Clone, Debug, Default)]
pub struct FieldCondition {
    /// The field's value must be in one of these sets, unless the list is empty.
    pub include: Vec<Arc<RangeSet>>,
    /// The field's value must be in none of these sets.
    pub exclude: Vec<Arc<RangeSet>>,
}

/// The conditions by which a firewall rule or assertion selects flows. The default matches every flow.
#[derive(Clone, Debug, Default)]
pub struct FlowMatch {
    /// The tenant must be one of these or a descendant, unless the list is empty.
    pub tenants: Vec<Name>,
    /// The tenant must not be one of these or a descendant.
    pub excluded_tenants: Vec<Name>,
    /// The condition on the ingress interface, keyed by [`interface_key`].
    pub ingress: FieldCondition,
    /// The condition on the egress interface, keyed by [`interface_key`].
    pub egress: FieldCondition,
    /// The condition on the source address, keyed by [`address_key`].
    pub source: FieldCondition,
    /// The condition on the destination address, keyed by [`address_key`].
    pub destination: FieldCondition,
    /// The condition on protocol and destination port, keyed by [`transport_key`].
    pub transport: FieldCondition,
    /// The condition on the source port. If it is set, `transport` must be limited to TCP and UDP.
    pub source_port: FieldCondition,
    /// What extends `source` and `destination`, if they name a host or a missing list.
    pub dynamic: Option<Box<DynamicAddresses>>,
}

/// The number that represents an interface, or its absence, in a [`RangeSet`].
pub fn interface_key(interface: Option<Giid>) -> u128 {
    interface.map_or(NO_INTERFACE_MATCH_VALUE, |it| it.0.into())
}

impl FieldCondition {
    /// A condition that matches the values in `set`.
    pub fn matching_values_in(set: RangeSet) -> Self {
        Self {
            include: vec![Arc::new(set)],
            exclude: Vec::new(),
        }
    }

    /// Whether the condition is empty, and so matches every value.
    pub const fn is_unrestricted(&self) -> bool {
        self.include.is_empty() && self.exclude.is_empty()
    }

    /// Whether `key` meets the condition.
    pub fn matches(&self, key: u128) -> bool {
        let is_in = |sets: &[Arc<RangeSet>]| sets.iter().any(|it| it.contains(key));
        (self.include.is_empty() || is_in(&self.include)) && !is_in(&self.exclude)
    }

    /// All values that meet the condition.
    pub fn to_set(&self) -> RangeSet {
        let union = |sets: &[Arc<RangeSet>]| -> RangeSet {
            sets.iter().flat_map(|it| it.ranges()).copied().collect()
        };
        let others = union(&self.exclude).complement();
        if self.include.is_empty() {
            others
        } else {
            union(&self.include).intersection(&others)
        }
    }
}

impl FlowMatch {
    /// Whether `flow` meets every condition.
    pub fn matches(&self, flow: &Flow<'_>) -> bool {
        let FlowKey { src, dst, protocol } = flow.key;
        self.transport.matches(transport_key(protocol, dst.port))
            && self.source_port.matches(src.port.into())
            && self.matches_except_ports(flow)
    }

    /// Whether `flow` meets every condition except those on protocol and ports.
    pub(super) fn matches_except_ports(&self, flow: &Flow<'_>) -> bool {
        self.matches_sender(flow.ingress, flow.tenant)
            && self.egress.matches(interface_key(flow.egress))
            && match &self.dynamic {
                Some(dynamic) => dynamic.matches(self, flow),
                None => {
                    self.source.matches(address_key(flow.key.src.ip))
                        && self.destination.matches(address_key(flow.key.dst.ip))
                }
            }
    }

    /// Whether the ingress interface and the tenant meet their conditions.
    pub fn matches_sender(&self, ingress: Giid, tenant: Option<&Name>) -> bool {
        let is_in = |names: &[Name]| {
            tenant.is_some_and(|it| names.iter().any(|n| is_self_or_ancestor(n, it)))
        };
        self.ingress.matches(interface_key(Some(ingress)))
            && (self.tenants.is_empty() || is_in(&self.tenants))
            && !is_in(&self.excluded_tenants)
    }
}

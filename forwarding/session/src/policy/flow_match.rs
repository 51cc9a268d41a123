//! The conditions of a firewall rule or an assertion.

use std::sync::Arc;

use types::{FlowKey, Giid, Name};

use super::ranges::{RangeSet, address_key, transport_key};
use super::tenants::covers;

/// The interface key of a flow without an egress interface.
const NO_INTERFACE: u128 = u128::MAX;

/// A flow as rules see it.
#[derive(Clone, Copy, Debug)]
pub struct Flow<'a> {
    /// Where it arrives.
    pub ingress: Giid,
    /// Where it leaves; `None` if it is for the router or a peer, or has no route.
    pub egress: Option<Giid>,
    /// The sender's tenant; `None` is the global one.
    pub tenant: Option<&'a Name>,
    /// The original source, and the destination after translation.
    pub key: FlowKey,
}

/// A condition on one field. Sets are shared, so that a large one is stored once.
#[derive(Clone, Debug, Default)]
pub struct Condition {
    /// The value must be in one of these, unless there are none.
    pub include: Vec<Arc<RangeSet>>,
    /// The value must be in none of these.
    pub exclude: Vec<Arc<RangeSet>>,
}

/// Selects flows. The default selects all.
#[derive(Clone, Debug, Default)]
pub struct FlowMatch {
    /// The tenant must be one of these or a child, unless there are none.
    pub tenants: Vec<Name>,
    /// The tenant must not be one of these or a child.
    pub other_tenants: Vec<Name>,
    /// By [`interface_key`].
    pub ingress: Condition,
    /// By [`interface_key`].
    pub egress: Condition,
    /// By [`address_key`].
    pub source: Condition,
    /// By [`address_key`].
    pub destination: Condition,
    /// By [`transport_key`].
    pub transport: Condition,
    /// By port number. With this, `transport` must be limited to TCP and UDP.
    pub source_port: Condition,
}

/// The number of an interface in a [`RangeSet`].
pub fn interface_key(interface: Option<Giid>) -> u128 {
    interface.map_or(NO_INTERFACE, |it| it.0.into())
}

impl Condition {
    /// The condition that `set` has the value.
    pub fn within(set: RangeSet) -> Self {
        Self {
            include: vec![Arc::new(set)],
            exclude: Vec::new(),
        }
    }

    /// Whether it names no set.
    pub const fn is_any(&self) -> bool {
        self.include.is_empty() && self.exclude.is_empty()
    }

    /// Whether `key` meets it.
    pub fn matches(&self, key: u128) -> bool {
        let is_in = |sets: &[Arc<RangeSet>]| sets.iter().any(|it| it.contains(key));
        (self.include.is_empty() || is_in(&self.include)) && !is_in(&self.exclude)
    }

    /// All values that meet it.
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
            && self.matches_hosts(flow)
    }

    /// The same without the conditions on protocol and ports.
    pub(super) fn matches_hosts(&self, flow: &Flow<'_>) -> bool {
        self.matches_sender(flow.ingress, flow.tenant)
            && self.egress.matches(interface_key(flow.egress))
            && self.source.matches(address_key(flow.key.src.ip))
            && self.destination.matches(address_key(flow.key.dst.ip))
    }

    /// Whether the ingress interface and the tenant meet their conditions.
    pub fn matches_sender(&self, ingress: Giid, tenant: Option<&Name>) -> bool {
        let is_in = |names: &[Name]| tenant.is_some_and(|it| names.iter().any(|n| covers(n, it)));
        self.ingress.matches(interface_key(Some(ingress)))
            && (self.tenants.is_empty() || is_in(&self.tenants))
            && !is_in(&self.other_tenants)
    }
}

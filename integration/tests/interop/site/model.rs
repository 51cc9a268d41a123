//! Decides from the faults alone which services a node could provide. It never asks the nodes.

use lab::topology::Side;

use super::faults::{self, Fault, LinkFault, NodeFault, ProviderFault};
use super::layout::{HA, LAN, Lan, Layout, WAN};

/// Something that a service depends on, besides a running node. No service may depend on the disk, the clock or a quorum.
#[derive(Clone, Copy, Debug)]
pub(super) enum Need {
    Lan(Lan),
    /// IPv4 to the Internet through this device, with its usual public address.
    Uplink(&'static str),
    AnyUplink,
    Ipv6Uplink,
    /// The DHCP server of the provider on this device.
    ProviderDhcp(&'static str),
    Resolver,
    Dnsmasq,
}

#[derive(Clone, Copy)]
pub(super) struct Model<'a> {
    pub(super) layout: Layout,
    pub(super) faults: &'a [Fault],
}

impl Model<'_> {
    pub(super) fn can_provide(self, side: Side, needs: &[Need]) -> bool {
        self.runs(side) && needs.iter().all(|need| self.meets(side, *need))
    }

    /// The nodes that may be active. A node may not if its peer can provide all of its services, and more.
    pub(super) fn best_nodes(self, services: &[&[Need]]) -> Vec<Side> {
        let has_more = |side: Side| {
            services
                .iter()
                .any(|it| self.can_provide(side, it) && !self.can_provide(side.other(), it))
        };
        Side::BOTH
            .into_iter()
            .filter(|it| has_more(*it) || !has_more(it.other()))
            .collect()
    }

    /// The faults that take one of `needs`, or one of its alternatives, from a node.
    pub(super) fn causes(self, needs: &[Need]) -> Vec<Fault> {
        let mut needs = needs.to_vec();
        if needs.iter().any(|it| matches!(it, Need::AnyUplink)) {
            needs.extend(
                self.layout
                    .uplinks()
                    .iter()
                    .map(|it| Need::Uplink(it.device)),
            );
        }
        let is_cause = |fault: &Fault| {
            let alone = Model {
                layout: self.layout,
                faults: &[*fault],
            };
            Side::BOTH
                .iter()
                .any(|side| !alone.can_provide(*side, &needs))
        };
        self.faults.iter().copied().filter(is_cause).collect()
    }

    fn meets(self, side: Side, need: Need) -> bool {
        use ProviderFault::{Dead, DhcpDown, LeaseRunsOut, NoTransit, Renumbers};
        let reaches = |device, obstacles: &[ProviderFault]| {
            self.has_link(side, device)
                && !obstacles
                    .iter()
                    .any(|it| self.faults.contains(&Fault::Provider(device, *it)))
        };
        match need {
            Need::Lan(lan) => {
                self.has_link(side, LAN)
                    && lan
                        .vlan
                        .is_none_or(|it| self.is_free_of(side, &[NodeFault::DeadVlan(it)]))
            }
            Need::Uplink(device) => reaches(device, &[Dead, NoTransit, LeaseRunsOut, Renumbers]),
            Need::AnyUplink => self
                .layout
                .uplinks()
                .iter()
                .any(|it| reaches(it.device, &[Dead, NoTransit, LeaseRunsOut])),
            Need::Ipv6Uplink => reaches(WAN, &[Dead]),
            Need::ProviderDhcp(device) => reaches(device, &[Dead, DhcpDown, LeaseRunsOut]),
            Need::Resolver => !self.faults.contains(&Fault::ResolverDown),
            Need::Dnsmasq => self.is_free_of(side, &[NodeFault::DnsmasqMissing]),
        }
    }

    fn runs(self, side: Side) -> bool {
        self.is_free_of(
            side,
            &[NodeFault::PowerCut, NodeFault::Killed, NodeFault::Paused],
        )
    }

    /// If each node has lost a different cable, the active node uses its peer's over the HA link.
    fn has_link(self, side: Side, device: &'static str) -> bool {
        let is_pulled =
            |side, device| !self.is_free_of(side, &[NodeFault::Link(device, LinkFault::Pulled)]);
        let peer = side.other();
        self.has_own_link(side, device)
            || (is_pulled(side, device)
                && self.runs(peer)
                && self.has_own_link(peer, device)
                && self
                    .layout
                    .devices()
                    .into_iter()
                    .any(|it| is_pulled(peer, it))
                && Side::BOTH.iter().all(|it| self.has_own_link(*it, HA)))
    }

    fn has_own_link(self, side: Side, device: &str) -> bool {
        let faults = faults::of_node(self.faults, side, self.layout);
        !faults
            .iter()
            .any(|it| matches!(it, NodeFault::Link(at, _) if *at == device))
    }

    fn is_free_of(self, side: Side, any: &[NodeFault]) -> bool {
        !faults::of_node(self.faults, side, self.layout)
            .iter()
            .any(|it| any.contains(it))
    }
}

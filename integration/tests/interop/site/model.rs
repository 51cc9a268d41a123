//! Computes from the injected faults alone which services each node could provide. It never queries the nodes.

use lab::topology::Side;

use super::faults::{self, Fault, LinkFault, NodeFault, ProviderFault};
use super::layout::{HA_DEVICE, LAN_DEVICE, Lan, Layout, WAN_DEVICE};

/// Something that a network service of the test site needs, besides a running node. No service may depend on the disk,
/// the clock or a quorum.
#[derive(Clone, Copy, Debug)]
pub(super) enum Dependency {
    Lan(Lan),
    /// IPv4 connectivity to the Internet through the uplink with this device name, with its usual public address.
    Uplink(&'static str),
    /// IPv4 connectivity through the uplink with this device name, at whichever public address it has.
    CurrentAddress(&'static str),
    AnyUplink,
    Ipv6Uplink,
    /// The DHCP server of the provider on the uplink with this device name.
    ProviderDhcp(&'static str),
    Resolver,
    Dnsmasq,
}

#[derive(Clone, Copy)]
pub(super) struct AvailabilityModel<'a> {
    pub(super) layout: Layout,
    pub(super) faults: &'a [Fault],
}

impl AvailabilityModel<'_> {
    pub(super) fn can_provide(self, side: Side, needs: &[Dependency]) -> bool {
        self.is_running(side) && needs.iter().all(|need| self.is_dependency_met(side, *need))
    }

    /// The nodes that may be active. A node is excluded if its peer can provide all of its services, and more.
    pub(super) fn eligible_nodes(self, services: &[&[Dependency]]) -> Vec<Side> {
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

    /// The current faults that each deprive a node of one of `needs`, or of one alternative for it.
    pub(super) fn faults_affecting(self, needs: &[Dependency]) -> Vec<Fault> {
        let mut needs = needs.to_vec();
        if needs.iter().any(|it| matches!(it, Dependency::AnyUplink)) {
            needs.extend(
                self.layout
                    .uplinks()
                    .iter()
                    .map(|it| Dependency::Uplink(it.device)),
            );
        }
        let is_cause = |fault: &Fault| {
            let alone = AvailabilityModel {
                layout: self.layout,
                faults: &[*fault],
            };
            Side::BOTH
                .iter()
                .any(|side| !alone.can_provide(*side, &needs))
        };
        self.faults.iter().copied().filter(is_cause).collect()
    }

    fn is_dependency_met(self, side: Side, need: Dependency) -> bool {
        use ProviderFault::{
            ChangesSubnet, DhcpDown, LeaseExpires, NoTransit, Renumbers, Unreachable,
        };
        let reaches = |device, obstacles: &[ProviderFault]| {
            self.has_link(side, device)
                && !obstacles
                    .iter()
                    .any(|it| self.faults.contains(&Fault::Provider(device, *it)))
        };
        match need {
            Dependency::Lan(lan) => {
                self.has_link(side, LAN_DEVICE)
                    && lan
                        .vlan
                        .is_none_or(|it| self.has_none_of(side, &[NodeFault::DeadVlan(it)]))
            }
            Dependency::Uplink(device) => reaches(
                device,
                &[
                    Unreachable,
                    NoTransit,
                    LeaseExpires,
                    Renumbers,
                    ChangesSubnet,
                ],
            ),
            Dependency::CurrentAddress(device) => {
                reaches(device, &[Unreachable, NoTransit, LeaseExpires, Renumbers])
            }
            Dependency::AnyUplink => self
                .layout
                .uplinks()
                .iter()
                .any(|it| reaches(it.device, &[Unreachable, NoTransit, LeaseExpires])),
            Dependency::Ipv6Uplink => reaches(WAN_DEVICE, &[Unreachable]),
            Dependency::ProviderDhcp(device) => {
                reaches(device, &[Unreachable, DhcpDown, LeaseExpires])
            }
            Dependency::Resolver => !self.faults.contains(&Fault::ResolverDown),
            Dependency::Dnsmasq => self.has_none_of(side, &[NodeFault::DnsmasqMissing]),
        }
    }

    fn is_running(self, side: Side) -> bool {
        self.has_none_of(
            side,
            &[NodeFault::PowerCut, NodeFault::Killed, NodeFault::Paused],
        )
    }

    /// Whether node `side` can use `device`: by its own link or, if each node has lost a different cable, through its
    /// peer.
    fn has_link(self, side: Side, device: &'static str) -> bool {
        let is_pulled = |side, device| {
            !self.has_none_of(side, &[NodeFault::Link(device, LinkFault::Unplugged)])
        };
        let peer = side.other();
        self.has_own_link(side, device)
            || (is_pulled(side, device)
                && self.is_running(peer)
                && self.has_own_link(peer, device)
                && self
                    .layout
                    .devices()
                    .into_iter()
                    .any(|it| is_pulled(peer, it))
                && Side::BOTH
                    .iter()
                    .all(|it| self.has_own_link(*it, HA_DEVICE)))
    }

    fn has_own_link(self, side: Side, device: &str) -> bool {
        let faults = faults::node_faults(self.faults, side, self.layout);
        !faults
            .iter()
            .any(|it| matches!(it, NodeFault::Link(at, _) if *at == device))
    }

    fn has_none_of(self, side: Side, any: &[NodeFault]) -> bool {
        !faults::node_faults(self.faults, side, self.layout)
            .iter()
            .any(|it| any.contains(it))
    }
}

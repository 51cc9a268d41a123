//! Computes from the injected faults alone which services each node could provide. It never queries the nodes.

use lab::topology::Side;

use super::faults::{self, Fault, LinkFault, NodeFault, ProviderFault};
use super::layout::{HA_DEVICE, LAN_DEVICE, Lan, SiteLayout, WAN_DEVICE};

/// Something that a network service of the test site needs, besides a running node. No service may depend on the disk,
/// the clock or a quorum.
#[derive(Clone, Copy, Debug)]
pub(super) enum ServiceDependency {
    Lan(Lan),
    /// IPv4 connectivity to the Internet through the uplink with this device name, with its usual public address and,
    /// on a PPPoE line, without a break between two sessions.
    Uplink(&'static str),
    /// IPv4 connectivity through the uplink with this device name, at whichever public address it has.
    CurrentAddress(&'static str),
    AnyUplink,
    Ipv6Uplink,
    /// IPv6 connectivity through the uplink with this device name, with its usual delegated prefix.
    UsualPrefix(&'static str),
    /// The DHCP server of the provider on the uplink with this device name.
    ProviderDhcp(&'static str),
    Resolver,
    Dnsmasq,
}

#[derive(Clone, Copy)]
pub(super) struct AvailabilityModel<'a> {
    pub(super) layout: SiteLayout,
    pub(super) faults: &'a [Fault],
}

impl AvailabilityModel<'_> {
    pub(super) fn can_provide_service(self, side: Side, needs: &[ServiceDependency]) -> bool {
        self.is_running(side) && needs.iter().all(|need| self.is_dependency_met(side, *need))
    }

    /// The nodes that may be active. A node is excluded if its peer can provide all of its services, and more.
    pub(super) fn nodes_that_may_be_active(self, services: &[&[ServiceDependency]]) -> Vec<Side> {
        let has_more = |side: Side| {
            services.iter().any(|it| {
                self.can_provide_service(side, it) && !self.can_provide_service(side.other(), it)
            })
        };
        Side::BOTH
            .into_iter()
            .filter(|it| has_more(*it) || !has_more(it.other()))
            .collect()
    }

    /// The current faults that each deprive a node of one of `needs`, or of one alternative for it.
    pub(super) fn faults_affecting(self, needs: &[ServiceDependency]) -> Vec<Fault> {
        let mut needs = needs.to_vec();
        if needs
            .iter()
            .any(|it| matches!(it, ServiceDependency::AnyUplink))
        {
            needs.extend(
                self.layout
                    .uplinks()
                    .iter()
                    .map(|it| ServiceDependency::Uplink(it.device)),
            );
        }
        let is_cause = |fault: &Fault| {
            let alone = AvailabilityModel {
                layout: self.layout,
                faults: &[*fault],
            };
            Side::BOTH
                .iter()
                .any(|side| !alone.can_provide_service(*side, &needs))
        };
        self.faults.iter().copied().filter(is_cause).collect()
    }

    fn is_dependency_met(self, side: Side, need: ServiceDependency) -> bool {
        use ProviderFault::{
            ChangesSubnet, DhcpDown, EndsSession, LeaseExpires, LosesSession, NewAddress,
            NewPrefix, NoTransit, Renumbers, Unreachable,
        };
        let reaches = |device, obstacles: &[ProviderFault]| {
            self.can_use_link(side, device)
                && !obstacles
                    .iter()
                    .any(|it| self.faults.contains(&Fault::Provider(device, *it)))
        };
        match need {
            ServiceDependency::Lan(lan) => {
                self.can_use_link(side, LAN_DEVICE)
                    && lan
                        .vlan
                        .is_none_or(|it| self.has_none_of_faults(side, &[NodeFault::DeadVlan(it)]))
            }
            ServiceDependency::Uplink(device) => reaches(
                device,
                &[
                    Unreachable,
                    NoTransit,
                    LeaseExpires,
                    Renumbers,
                    ChangesSubnet,
                    EndsSession,
                    LosesSession,
                    NewAddress,
                ],
            ),
            ServiceDependency::CurrentAddress(device) => {
                reaches(device, &[Unreachable, NoTransit, LeaseExpires, Renumbers])
            }
            ServiceDependency::AnyUplink => self
                .layout
                .uplinks()
                .iter()
                .any(|it| reaches(it.device, &[Unreachable, NoTransit, LeaseExpires])),
            ServiceDependency::Ipv6Uplink => reaches(WAN_DEVICE, &[Unreachable]),
            ServiceDependency::UsualPrefix(device) => reaches(
                device,
                &[
                    Unreachable,
                    EndsSession,
                    LosesSession,
                    NewAddress,
                    NewPrefix,
                ],
            ),
            ServiceDependency::ProviderDhcp(device) => {
                reaches(device, &[Unreachable, DhcpDown, LeaseExpires])
            }
            ServiceDependency::Resolver => !self.faults.contains(&Fault::ResolverDown),
            ServiceDependency::Dnsmasq => {
                self.has_none_of_faults(side, &[NodeFault::DnsmasqMissing])
            }
        }
    }

    fn is_running(self, side: Side) -> bool {
        self.has_none_of_faults(
            side,
            &[NodeFault::PowerCut, NodeFault::Killed, NodeFault::Paused],
        )
    }

    /// Whether node `side` can use `device`: by its own link or, if each node has lost a different cable, through its
    /// peer.
    fn can_use_link(self, side: Side, device: &'static str) -> bool {
        let is_pulled = |side, device| {
            !self.has_none_of_faults(side, &[NodeFault::Link(device, LinkFault::Unplugged)])
        };
        let peer = side.other();
        self.has_working_local_link(side, device)
            || (is_pulled(side, device)
                && self.is_running(peer)
                && self.has_working_local_link(peer, device)
                && self
                    .layout
                    .devices()
                    .into_iter()
                    .any(|it| is_pulled(peer, it))
                && Side::BOTH
                    .iter()
                    .all(|it| self.has_working_local_link(*it, HA_DEVICE)))
    }

    fn has_working_local_link(self, side: Side, device: &str) -> bool {
        let faults = faults::node_faults(self.faults, side, self.layout);
        let is_filtered = device != HA_DEVICE && faults.contains(&NodeFault::SourceMacFilter);
        let is_broken = |it: &NodeFault| matches!(it, NodeFault::Link(at, _) if *at == device);
        !is_filtered && !faults.iter().any(is_broken)
    }

    fn has_none_of_faults(self, side: Side, any: &[NodeFault]) -> bool {
        !faults::node_faults(self.faults, side, self.layout)
            .iter()
            .any(|it| any.contains(it))
    }
}

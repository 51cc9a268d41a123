//! The multicast configuration of one node, and its sender and receiver policy.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use prefix_trie::joint::JointPrefixMap;
use serde::{Deserialize, Serialize};
use session::policy::{PolicyIngress, ServiceAccessList, Transport};
use types::{DropReason, Giid, Name};
use wire::IpPacket;
use wire::membership::MessageBuilder;

/// An address family.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub enum Family {
    /// IPv4, with IGMP.
    V4,
    /// IPv6, with MLD.
    V6,
}

impl Family {
    /// The family of `address`.
    pub const fn of(address: IpAddr) -> Self {
        if address.is_ipv4() {
            Self::V4
        } else {
            Self::V6
        }
    }
}

/// An interface and an address family, on which IGMP or MLD runs.
pub type Link = (Giid, Family);

/// The IGMP or MLD settings of an interface.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct LinkPlan {
    /// Whether this is the proxy's upstream interface, where the router sends reports instead of queries.
    pub is_proxy_upstream: bool,
    /// Whether the router uses IGMP version 2 or MLD version 1.
    pub uses_igmpv2_or_mldv1: bool,
    /// The time between general queries.
    pub query_interval: Duration,
    /// The source MAC and IP address of the active node's IGMP or MLD messages.
    pub active_node_message_builder: MessageBuilder,
    /// The source MAC and IP address of the standby node's membership reports.
    pub standby_node_message_builder: MessageBuilder,
    /// The router's addresses with their subnets, which reports and competing queries may come from.
    pub subnets: Vec<IpNet>,
}

/// The PIM settings. They apply to IPv4.
#[derive(Clone, Debug, Default)]
pub struct PimPlan {
    /// The interfaces that pimd routes between.
    pub interfaces: BTreeSet<Giid>,
    /// Source-specific groups besides 232.0.0.0/8.
    pub ssm_ranges: Vec<IpNet>,
    /// How long PIM routes are retained after a pimd restart unless pimd confirms them.
    pub stale_route_hold_time: Duration,
}

/// A multicast service: the sender and receiver policy for a range of groups.
#[derive(Clone, Debug)]
pub struct GroupRangePolicy {
    /// The service's name.
    pub name: Name,
    /// The protocols and ports that the service allows; empty for all.
    pub allowed_protocols_and_ports: Vec<Transport>,
    /// The access policy for senders.
    pub sender_access: ServiceAccessList,
    /// The access policy for receivers.
    pub receiver_access: ServiceAccessList,
}

/// The multicast configuration of a node.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// The IGMP and MLD interfaces.
    pub links: BTreeMap<Link, LinkPlan>,
    /// The PIM settings; `None` if PIM is disabled.
    pub pim: Option<PimPlan>,
    /// The services, by group prefix.
    pub group_range_policies: JointPrefixMap<IpNet, GroupRangePolicy>,
    /// The configured tenant (the identity that access policies match) of each interface that has one.
    pub interface_tenants: BTreeMap<Giid, Name>,
    /// The unicast policy, which determines a host's tenant on interfaces without a configured one.
    pub unicast_policy: Arc<session::Policy>,
}

impl Plan {
    /// Whether no IGMP, MLD or PIM is configured.
    pub fn is_empty(&self) -> bool {
        self.links.is_empty() && self.pim.is_none()
    }

    /// Whether PIM provides the routes of `family`.
    pub fn uses_pim(&self, family: Family) -> bool {
        family == Family::V4 && self.pim.is_some()
    }

    /// Whether multicast is routed on `link`.
    pub fn is_enabled(&self, link: Link) -> bool {
        let is_pim = |it: &PimPlan| link.1 == Family::V4 && it.interfaces.contains(&link.0);
        self.links.contains_key(&link) || self.pim.as_ref().is_some_and(is_pim)
    }

    /// The upstream interface of the IGMP or MLD proxy.
    pub fn proxy_upstream_interface(&self, family: Family) -> Option<Giid> {
        let mut links = self.links.iter();
        links.find_map(|(link, it)| (it.is_proxy_upstream && link.1 == family).then_some(link.0))
    }

    /// The service with the longest prefix that contains `group`.
    pub fn policy_for_group(&self, group: IpAddr) -> Option<&GroupRangePolicy> {
        Some(
            self.group_range_policies
                .cover(&IpNet::from(group))
                .last()?
                .1,
        )
    }

    /// Checks a data packet against its service's transports and sender policy.
    pub fn check_sender(&self, interface: Giid, packet: &IpPacket) -> Result<(), DropReason> {
        let service = self
            .policy_for_group(packet.dst)
            .ok_or(DropReason::NoService)?;
        // A later fragment has no port, and is useless without the first.
        let port = packet.flow_key().map(|it| it.dst.port);
        let covers = |it: &Transport| it.covers(packet.protocol, port.unwrap_or(*it.ports.start()));
        if !service.allowed_protocols_and_ports.is_empty()
            && !service.allowed_protocols_and_ports.iter().any(covers)
        {
            return Err(DropReason::NoService);
        }
        self.check_access(&service.sender_access, interface, packet.src)
    }

    /// Checks whether `host`, a receiver or a PIM router, may receive `group` under its service's access policy.
    pub fn check_receiver(
        &self,
        interface: Giid,
        host: IpAddr,
        group: IpAddr,
    ) -> Result<(), DropReason> {
        let service = self.policy_for_group(group).ok_or(DropReason::NoService)?;
        self.check_access(&service.receiver_access, interface, host)
    }

    /// Whether a join of `group` must name a source (RFC 4607).
    pub(crate) fn is_source_specific(&self, group: IpAddr) -> bool {
        match group {
            IpAddr::V4(ip) => {
                let mut ranges = self.pim.iter().flat_map(|it| &it.ssm_ranges);
                matches!(ip.octets(), [232, ..]) || ranges.any(|it| it.contains(&group))
            }
            IpAddr::V6(ip) => matches!(ip.segments(), [0xff30..=0xff3f, 0, 0, 0, 0, 0, ..]),
        }
    }

    fn check_access(
        &self,
        access: &ServiceAccessList,
        interface: Giid,
        host: IpAddr,
    ) -> Result<(), DropReason> {
        let tenant = self.interface_tenants.get(&interface);
        let ingress = PolicyIngress { interface, tenant };
        let is_admitted = access.allows_sender(self.unicast_policy.tenant(&ingress, host), host);
        is_admitted.then_some(()).ok_or(DropReason::AccessDenied)
    }
}

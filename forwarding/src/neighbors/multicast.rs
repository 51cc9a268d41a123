//! Sends IGMP and MLD reports, so that snooping switches deliver neighbour and router solicitations, VRRP, OSPF and mDNS.
//!
//! Both nodes report, from the device's own MAC address: the standby needs the groups at the moment of a takeover. On an
//! uplink with one MAC address, only the active node reports, from that address.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use types::net::solicited_node;
use types::{Giid, Instant};
use wire::membership::{igmp_report, mld_report};
use wire::ndp::ALL_ROUTERS;

use crate::model::plan::Interface;

/// The interval between unsolicited IGMP and MLD reports. A switch forgets the groups of a port that goes down, and may
/// not query for minutes.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// The minimum time between two IGMP or MLD reports in response to queries.
const MIN_REPORT_INTERVAL: Duration = Duration::from_millis(250);
/// The last byte of the groups of OSPF and VRRP, in 224.0.0.0/24 and `ff02::/16`.
const OSPF_AND_VRRP_GROUP_LAST_BYTES: [u8; 3] = [5, 6, 18];

/// When each interface last sent its IGMP and MLD reports, and the delay until its next ones.
#[derive(Default)]
pub(crate) struct ReportSchedule(BTreeMap<Giid, (Instant, Duration)>);

impl ReportSchedule {
    pub(crate) fn on_query(&mut self, interface: Giid) {
        if let Some((_, wait)) = self.0.get_mut(&interface) {
            *wait = MIN_REPORT_INTERVAL;
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.0.values().map(|(sent, wait)| *sent + *wait).min()
    }

    pub(crate) fn send_due(
        &mut self,
        interface: &Interface,
        is_active: bool,
        mut transmit: impl FnMut(&[u8]),
        now: Instant,
    ) {
        let only_mac = interface.plan.virtual_mac_v4;
        let only_mac = only_mac.filter(|_| interface.plan.has_one_mac);
        if only_mac.is_some() && !is_active {
            self.0.remove(&interface.plan.giid);
            return;
        }
        let mac = only_mac.unwrap_or(interface.mac);
        let wait = match self.0.get(&interface.plan.giid) {
            Some((sent, wait)) if now < *sent + *wait => return,
            Some(_) => REPORT_INTERVAL,
            // The first report is repeated, in case it is lost.
            None => MIN_REPORT_INTERVAL,
        };
        self.0.insert(interface.plan.giid, (now, wait));
        let mut addresses = interface.plan.addresses.iter();
        let source = addresses.find_map(|it| match it.utility? {
            IpAddr::V4(ip) => Some(ip),
            IpAddr::V6(_) => None,
        });
        let source = source.unwrap_or(Ipv4Addr::UNSPECIFIED);
        let mut frame = Vec::new();
        for group in groups_to_report(interface) {
            match group {
                IpAddr::V4(group) => igmp_report(&mut frame, mac, source, group),
                IpAddr::V6(group) => mld_report(&mut frame, mac, group),
            }
            transmit(&frame);
        }
    }
}

fn groups_to_report(interface: &Interface) -> BTreeSet<IpAddr> {
    let mut groups = BTreeSet::new();
    for address in interface.plan.all_addresses() {
        let (mdns_mac, mdns_group) = wire::mdns::multicast_group_addresses(address);
        groups.extend(
            interface
                .plan
                .extra_multicast_macs
                .contains(&mdns_mac)
                .then_some(mdns_group),
        );
        match address {
            IpAddr::V4(_) => groups
                .extend(OSPF_AND_VRRP_GROUP_LAST_BYTES.map(|it| IpAddr::from([224, 0, 0, it]))),
            IpAddr::V6(ip) => {
                groups.insert(solicited_node(ip).into());
                groups.insert(ALL_ROUTERS.into());
                let group = |id: u8| IpAddr::V6(Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, id.into()));
                groups.extend(OSPF_AND_VRRP_GROUP_LAST_BYTES.map(group));
            }
        }
    }
    groups
}

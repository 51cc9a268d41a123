//! Announces NAT addresses by gratuitous ARP and unsolicited neighbour advertisements.
//!
//! Neighbours need them when an address is new, and after a takeover with `use-physical-address`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use types::{Epoch, Giid};
use wire::{arp, build, ndp};

use crate::model::plan::Interface;

/// How many times, one second apart, NAT addresses are announced after a change.
const ANNOUNCEMENTS_PER_NAT_CHANGE: u8 = 2;

/// For each interface, the epoch and the NAT addresses that were last announced, and how often.
#[derive(Default)]
pub(crate) struct NatAnnouncements(BTreeMap<Giid, (Option<Epoch>, Vec<IpAddr>, u8)>);

impl NatAnnouncements {
    /// Passes the due announcements of the NAT addresses of `interface` to `send`. Call it once a second. `epoch` is
    /// `None` on the standby.
    pub(crate) fn send_due(
        &mut self,
        interface: &Interface,
        epoch: Option<Epoch>,
        mut send: impl FnMut(&[u8]),
    ) {
        let (known_epoch, addresses, rounds) = self.0.entry(interface.plan.giid).or_default();
        if *known_epoch != epoch || *addresses != interface.plan.extra_nat_addresses {
            addresses.clone_from(&interface.plan.extra_nat_addresses);
            (*known_epoch, *rounds) = (epoch, 0);
        }
        if epoch.is_none() || *rounds == ANNOUNCEMENTS_PER_NAT_CHANGE {
            return;
        }
        *rounds += 1;
        let mut frame = Vec::new();
        for &address in &*addresses {
            let mac = interface.source_mac_for_forwarding(address);
            match address {
                IpAddr::V4(ip) => {
                    build::arp_request(&mut frame, arp::HostAddresses { mac, ip }, ip);
                }
                IpAddr::V6(ip) => build::unsolicited_na(&mut frame, ndp::HostAddresses { mac, ip }),
            }
            send(&frame);
        }
    }
}

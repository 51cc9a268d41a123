//! Probes addresses on one interface: ARP for IPv4, Neighbor Discovery for IPv6.

use std::io;
use std::net::IpAddr;

use pnet_datalink::{Channel, NetworkInterface};
use runtime::Clock;
use types::{MacAddr, VlanId};
use wire::presence;

use super::{PROBE_TIMEOUT, READ_TIMEOUT, is_timeout};

/// The VLAN, source and target of a probe.
pub(super) type Probe = (VlanId, IpAddr, IpAddr);

/// Sends an ARP request or Neighbor Solicitation on `device` for each probe, and returns whether any target replied in
/// time.
pub(super) fn probe_any(device: &str, probes: &[Probe], clock: Clock) -> io::Result<bool> {
    let interface = interface(device)?;
    let mac = interface.mac.map(|mac| MacAddr(mac.octets()));
    let mac = mac.ok_or_else(|| io::Error::other("the device has no MAC address"))?;
    let config = pnet_datalink::Config {
        read_timeout: Some(READ_TIMEOUT),
        promiscuous: false,
        ..pnet_datalink::Config::default()
    };
    let Channel::Ethernet(mut sender, mut receiver) = pnet_datalink::channel(&interface, config)?
    else {
        return Err(io::Error::other("the device is not an Ethernet device"));
    };
    let mut frame = Vec::new();
    for (vlan, source, target) in probes {
        frame.clear();
        presence::neighbor_request(&mut frame, (mac, *source), (None, *target))
            .map_err(io::Error::other)?;
        let mut tagged = Vec::new();
        wire::vlan::push(&mut tagged, &frame, *vlan);
        sender
            .send_to(&tagged, None)
            .ok_or_else(|| io::Error::other("the send buffer is full"))??;
    }
    let until = clock.now() + PROBE_TIMEOUT;
    while clock.now() < until {
        match receiver.next() {
            Ok(frame) => {
                let mut asked = probes.iter();
                if asked.any(|(_, _, target)| presence::neighbor_reply(frame, *target).is_some()) {
                    return Ok(true);
                }
            }
            Err(error) if is_timeout(&error) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(false)
}

fn interface(device: &str) -> io::Result<NetworkInterface> {
    let known = pnet_datalink::interfaces();
    let found = known.into_iter().find(|interface| interface.name == device);
    found.ok_or_else(|| io::ErrorKind::NotFound.into())
}

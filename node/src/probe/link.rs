//! Probes addresses on one interface: ARP for IPv4, Neighbor Discovery for IPv6.

use std::io;
use std::net::IpAddr;

use pnet_datalink::{Channel, NetworkInterface};
use runtime::Clock;
use types::{MacAddr, VlanId};
use wire::presence;

use super::{PROBE_TIMEOUT, SLICE, is_timeout};

/// The VLAN, source and target of a probe.
pub(super) type Probe = (VlanId, IpAddr, IpAddr);

/// Asks on `device` who has each address, and waits for the first answer.
pub(super) fn ask(device: &str, questions: &[Probe], clock: Clock) -> io::Result<bool> {
    let interface = interface(device)?;
    let mac = interface.mac.map(|mac| MacAddr(mac.octets()));
    let mac = mac.ok_or_else(|| io::Error::other("the device has no MAC address"))?;
    let config = pnet_datalink::Config {
        read_timeout: Some(SLICE),
        promiscuous: false,
        ..pnet_datalink::Config::default()
    };
    let Channel::Ethernet(mut sender, mut receiver) = pnet_datalink::channel(&interface, config)?
    else {
        return Err(io::Error::other("the device is not an Ethernet device"));
    };
    let mut frame = Vec::new();
    for (vlan, source, target) in questions {
        frame.clear();
        presence::question(&mut frame, (mac, *source), (None, *target))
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
                let mut asked = questions.iter();
                if asked.any(|(_, _, target)| presence::answer(frame, *target).is_some()) {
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

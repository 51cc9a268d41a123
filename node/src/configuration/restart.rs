//! Detects configuration changes that need a restart: added or removed virtual routers, their VRIDs and their
//! timers.

use std::time::Duration;

use config::Valid;
use config::valid::{DeviceInterface, Member, Node, Router, Vrrp};
use ha::verdict::Outdated;
use types::{Giid, Name};

use crate::plan;
use crate::process::site::Site;

/// What an operator hears of it.
pub(crate) const WHAT: &str = "VRRP timers, priorities or VRIDs, the shared interfaces or the redundancy groups have changed \
 since this node started";

/// What a node that started with one configuration does not do of the next one until it starts again.
pub(crate) fn needed(started_with: &Valid, next: &Valid, site: &Site) -> Option<Outdated> {
    let shared = |valid| {
        let located = plan::locate(valid, &site.router, &site.node);
        located.ok().map(shared)
    };
    let (then, next) = (shared(started_with)?, shared(next)?);
    let served: Vec<_> = routers(&then).collect();
    let mut wanted = routers(&next);
    if wanted.any(|router| !served.contains(&router)) {
        Some(Outdated::Addresses)
    } else if then.0 != next.0 && then.0.len().max(next.0.len()) > 1 {
        Some(Outdated::Groups)
    } else {
        (then != next).then_some(Outdated::Settings)
    }
}

/// Interfaces and families that have shared addresses.
fn routers<'a>((_, devices): &'a Shared<'_>) -> impl Iterator<Item = (Giid, usize)> + 'a {
    let interfaces = devices.iter().flat_map(|(_, interfaces)| interfaces);
    interfaces.flat_map(|(giid, families)| {
        let families = families.iter().enumerate();
        families.filter_map(|(family, has_any)| has_any.then_some((*giid, family)))
    })
}

/// What the redundancy group is made of: it is built when the node starts.
type Shared<'a> = (
    Vec<(&'a Name, &'a [Member])>,
    Vec<(Option<Vrrp>, Vec<(Giid, [bool; 2])>)>,
);

fn shared<'a>((router, node): (&'a Router, &'a Node)) -> Shared<'a> {
    // Each family that an interface has addresses of is a virtual router. Its addresses may change while it runs.
    let families = |device: &DeviceInterface| {
        let interfaces = device.network_interfaces.iter();
        let families = interfaces.map(|interface| {
            let has = |is_v4| {
                let mut addresses = interface.addresses.iter();
                addresses.any(|address| address.interface.ip.is_ipv4() == is_v4)
            };
            (interface.giid, [has(true), has(false)])
        });
        families.collect()
    };
    let devices = node.device_interfaces.iter();
    let vrrp = |device: &DeviceInterface| {
        let mut vrrp = device.vrrp?;
        // So may its MAC address, how often it announces them, and whether they answer.
        vrrp.accept_mode = true;
        vrrp.use_physical_address = false;
        vrrp.max_garp_interval = Duration::ZERO;
        Some(vrrp)
    };
    let devices = devices
        .filter(|device| device.is_shared())
        .map(|device| (vrrp(device), families(device)));
    // What a group tracks may change while it runs.
    let groups = router.redundancy_groups.iter();
    let groups = groups.map(|group| (&group.name, &*group.members));
    (groups.collect(), devices.collect())
}

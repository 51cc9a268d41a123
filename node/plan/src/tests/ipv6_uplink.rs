//! Tests of the virtual routers of an IPv6 uplink.

use config::valid::{Ipv6Lease, Router, UplinkLeases};
use vrrp::{Family, MemberPlan};

use crate::redundancy::DevicesByInterface;
use crate::virtual_routers::compile_for_device;

const DUAL_STACK_UPLINK: &str = "\
config authority name lab
DEVICE lan interface-name lan0
DEVICE lan vrrp enabled true
DEVICE lan vrrp vrid 10
DEVICE lan network-interface lan address 2001:db8:1::1 prefix-length 64
DEVICE wan interface-name wan0
DEVICE wan vrrp enabled true
DEVICE wan vrrp vrid 20
DEVICE wan network-interface wan dhcp v4
DEVICE wan network-interface wan ipv6-client enabled true
config authority router pair node b mirror a
";

fn uplink_members(router: &Router) -> Vec<MemberPlan> {
    let mut devices = router.nodes[0].device_interfaces.iter();
    let wan = devices.find(|it| it.name.as_str() == "wan").unwrap();
    compile_for_device(wan, None, &DevicesByInterface::new())
}

#[test]
fn ipv6_lease_is_announced_but_adds_no_virtual_router_or_advertisement() {
    let device = "config authority router pair node a device-interface";
    let valid = config::check(&DUAL_STACK_UPLINK.replace("DEVICE", device)).unwrap();
    let before = uplink_members(&valid.routers()[0]);
    let lease = Ipv6Lease {
        link_local: "fe80::7".parse().unwrap(),
        router: Some("fe80::1".parse().unwrap()),
        addresses: vec!["2001:db8:2::7/64".parse().unwrap()],
        prefix: None,
        stale_prefixes: Vec::new(),
        resolvers: Vec::new(),
        mtu: None,
    };
    let leases = UplinkLeases {
        ipv6: [(before[0].giid, lease)].into(),
        ..UplinkLeases::default()
    };
    let after = uplink_members(&valid.routers()[0].with_leases(&leases));
    for members in [&before, &after] {
        let kinds: Vec<_> = members
            .iter()
            .map(|it| (it.addresses.family(), it.advertises))
            .collect();
        assert_eq!(kinds, [(Family::V4, false), (Family::V6, false)]);
    }
    let announced = after[1]
        .announced_addresses
        .iter()
        .map(|it| it.1.to_string());
    assert_eq!(announced.collect::<Vec<_>>(), ["fe80::7", "2001:db8:2::7"]);
}

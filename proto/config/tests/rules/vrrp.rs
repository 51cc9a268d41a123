//! Owners, unicast peers, and what both halves of a virtual router have to agree on.

use crate::rules::support::Site;

const LAN: &str = " node a device-interface lan vrrp";

#[test]
fn only_a_router_of_one_node_owns_addresses() {
    let owner = || {
        Site::good()
            .with("A device-interface lan vrrp priority 255")
            .with("A device-interface wan vrrp priority 255")
    };
    let both = |reason| {
        [
            (" node a device-interface lan vrrp priority", reason),
            (" node a device-interface wan vrrp priority", reason),
        ]
    };
    owner().fails(&both("before it has the other node's sessions"));
    let alone = || {
        owner()
            .without("B ")
            .without("R redundancy-group pair member b")
    };
    alone().is_good();
    alone()
        .with("R redundancy-group pair track 203.0.113.254 weight 50")
        .fails(&both("nothing that is tracked"));
    alone()
        .with("A device-interface lan vrrp accept-mode false")
        .fails(&[(&format!("{LAN} accept-mode"), "always answers")]);
}

#[test]
fn unicast_peers_are_others_on_the_link_and_the_other_node_is_one() {
    let line = |peer| format!("A device-interface lan vrrp unicast-peer {peer} ip-address {peer}");
    let pair = || Site::good().with(&line("192.0.2.3"));
    let valid = pair().with(&line("192.0.2.9")).is_good();
    assert_eq!(
        valid.routers()[0].nodes[0].device_interfaces[0]
            .unicast_peers
            .len(),
        2
    );
    for (peer, reason) in [
        ("203.0.113.3", "in no subnet of this port"),
        ("192.0.2.2", "of this port itself"),
        ("192.0.2.1", "of this port itself"),
    ] {
        let path = format!("{LAN} unicast-peer {peer} ip-address");
        pair().with(&line(peer)).fails(&[(&path, reason)]);
    }
    Site::good()
        .with(&line("192.0.2.9"))
        .fails(&[(LAN, "node b is none of its IPv4 unicast peers")]);
}

#[test]
fn both_halves_accept_or_neither_does() {
    Site::good()
        .with("A device-interface lan vrrp accept-mode false")
        .fails(&[(
            " node b device-interface lan vrrp accept-mode",
            "in the other half",
        )]);
}

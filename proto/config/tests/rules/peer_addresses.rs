//! Tests of peer paths without fixed addresses.

use config::valid::{LeasedAddress, Router, UplinkLeases};
use types::Giid;
use types::peering::PeerConnectivity;

const BRANCH_WAN: &str =
    "config authority router branch node a device-interface wan network-interface wan";
const HUB_WAN: &str =
    "config authority router hub node a device-interface wan network-interface wan";

/// Two routers with the settings `branch` and `hub` on their uplinks. The branch routes a service to the hub.
fn sites(branch: &[&str], hub: &[&str]) -> String {
    let mut lines = vec![
        "config authority name example".to_owned(),
        format!(
            "config authority security sites key 1 secret {}",
            "k".repeat(32)
        ),
        "config authority service files address 198.19.0.0/24".to_owned(),
        "config authority router branch service-route files service-name files".to_owned(),
        "config authority router branch service-route files peer hub".to_owned(),
    ];
    for (wan, settings) in [(BRANCH_WAN, branch), (HUB_WAN, hub)] {
        lines.push(wan.replace("network-interface wan", "interface-name wan0"));
        let settings = ["global-id 2", "inter-router-security sites"]
            .iter()
            .chain(settings);
        lines.extend(settings.map(|it| format!("{wan} {it}")));
    }
    lines.join("\n")
}

fn adjacencies(router: &Router) -> Vec<String> {
    let all = router.adjacencies.iter();
    all.map(|it| format!("{} {} {:?}", it.local, it.remote, it.gateway))
        .collect()
}

const FIXED_HUB: [&str; 2] = [
    "address 198.51.100.2 prefix-length 24",
    "neighborhood net topology hub",
];
const DHCP_SPOKE: [&str; 2] = ["dhcp v4", "neighborhood net topology spoke"];

#[test]
fn dhcp_member_of_a_neighborhood_is_learned_and_uses_its_lease() {
    let valid = config::check(&sites(&DHCP_SPOKE, &FIXED_HUB)).unwrap();
    assert_eq!(
        adjacencies(valid.router("hub").unwrap()),
        ["198.51.100.2 0.0.0.0 None"]
    );
    assert_eq!(
        adjacencies(valid.router("branch").unwrap()),
        ["0.0.0.0 198.51.100.2 None"]
    );
    let lease = LeasedAddress {
        address: "203.0.113.50/24".parse().unwrap(),
        gateway: Some([203, 0, 113, 10].into()),
        ..LeasedAddress::default()
    };
    let leased = valid
        .router("branch")
        .unwrap()
        .with_leases(&UplinkLeases::of_dhcp([(Giid(2), lease)]));
    assert_eq!(
        adjacencies(&leased),
        ["203.0.113.50 198.51.100.2 Some(203.0.113.10)"]
    );
}

#[test]
fn two_members_without_a_fixed_address_get_no_path() {
    let problems = config::check(&sites(&DHCP_SPOKE, &["dhcp v4", FIXED_HUB[1]])).unwrap_err();
    assert!(
        problems
            .iter()
            .any(|it| it.reason.contains("has a path to this peer")),
        "{problems:?}"
    );
}

#[test]
fn adjacency_may_learn_its_peer_but_needs_an_own_address_of_that_family() {
    let branch = ["dhcp v4", "adjacency 198.51.100.2 hub cost 1"];
    let valid = config::check(&sites(
        &branch,
        &[FIXED_HUB[0], "adjacency 0.0.0.0 branch cost 1"],
    ))
    .unwrap();
    assert_eq!(
        adjacencies(valid.router("hub").unwrap()),
        ["198.51.100.2 0.0.0.0 None"]
    );
    let problems = config::check(&sites(
        &branch,
        &[FIXED_HUB[0], "adjacency :: branch cost 1"],
    ))
    .unwrap_err();
    assert!(
        problems
            .iter()
            .any(|it| it.reason.contains("no address of the peer's family")),
        "{problems:?}"
    );
}

#[test]
fn only_an_explicit_setting_makes_a_hub_outbound_only() {
    let connectivity = |hub: &[&str]| {
        let valid = config::check(&sites(&DHCP_SPOKE, hub)).unwrap();
        ["branch", "hub"].map(|it| valid.router(it).unwrap().adjacencies[0].connectivity)
    };
    assert_eq!(
        connectivity(&FIXED_HUB),
        [PeerConnectivity::Auto, PeerConnectivity::Bidirectional]
    );
    let explicit = [
        FIXED_HUB[0],
        FIXED_HUB[1],
        "neighborhood net peer-connectivity outbound-only",
    ];
    assert_eq!(
        connectivity(&explicit),
        [PeerConnectivity::Auto, PeerConnectivity::OutboundOnly]
    );
}

#[test]
fn dhcp_member_behind_a_known_nat_gives_no_path_to_a_router_with_several_groups() {
    let spoke = [
        DHCP_SPOKE[0],
        DHCP_SPOKE[1],
        "neighborhood net external-nat-address 203.0.113.7",
    ];
    let groups = "\nconfig authority router hub redundancy-group one name one\n\
                  config authority router hub redundancy-group two name two";
    let problems = config::check(&(sites(&spoke, &FIXED_HUB) + groups)).unwrap_err();
    let has_reason = |text| problems.iter().any(|it| it.reason.contains(text));
    assert!(
        has_reason("has a path to this peer") && !has_reason("it has peers and several"),
        "{problems:?}"
    );
}

//! Redundancy-groups.

use super::support::Site;
use config::valid::Condition;

#[test]
fn a_member_brings_its_other_half() {
    Site::good()
        .without("R redundancy-group pair member b wan")
        .fails(&[
            (
                " redundancy-group pair member a wan",
                "its other half, b wan, is not in the group",
            ),
            (
                " node b device-interface wan vrrp",
                "this shared interface is in no redundancy-group",
            ),
        ]);
}

#[test]
fn every_shared_interface_is_in_the_group() {
    let apart = "this shared interface is in no redundancy-group";
    Site::good()
        .without("R redundancy-group pair member a wan")
        .without("R redundancy-group pair member b wan")
        .fails(&[
            (" node a device-interface wan vrrp", apart),
            (" node b device-interface wan vrrp", apart),
        ]);
}

#[test]
fn members_exist_and_can_move() {
    Site::good()
        .with("R redundancy-group pair member c lan node c")
        .fails(&[(
            " redundancy-group pair member c lan node",
            "there is no node of this name",
        )]);
    Site::good()
        .with("R redundancy-group pair member a dmz node a")
        .fails(&[(
            " redundancy-group pair member a dmz device-id",
            "there is no device-interface that is enabled of this name",
        )]);
    let fixed = "vrrp is not enabled on wan, so it cannot move";
    Site::good()
        .without("A device-interface wan vrrp")
        .without("B device-interface wan vrrp")
        .without("A device-interface wan network-interface wan address 203.0.113.1 utility")
        .without("B device-interface wan network-interface")
        .with("B device-interface wan network-interface wan global-id 3")
        .with("B device-interface wan network-interface wan address 198.51.100.1 prefix-length 24")
        .fails(&[
            (" redundancy-group pair member a wan device-id", fixed),
            (" redundancy-group pair member b wan device-id", fixed),
        ]);
}

#[test]
fn a_group_has_members() {
    Site::good()
        .with("R redundancy-group empty name empty")
        .fails(&[(" redundancy-group empty", "it has no member")]);
}

/// The WAN in a group of its own.
fn apart() -> Site {
    Site::good()
        .without("R redundancy-group pair member a wan")
        .without("R redundancy-group pair member b wan")
        .with("R redundancy-group west member a wan node a")
        .with("R redundancy-group west member b wan node b")
}

#[test]
fn each_group_has_priorities_of_its_own() {
    apart()
        .with("A device-interface lan vrrp priority 110")
        .with("B device-interface wan vrrp priority 110")
        .is_good();
}

#[test]
fn with_several_groups_every_interface_is_in_exactly_one() {
    let twice = "it is a member of another redundancy-group already";
    apart()
        .with("R redundancy-group west member a lan node a")
        .with("R redundancy-group west member b lan node b")
        .fails(&[
            (" redundancy-group west member a lan", twice),
            (" redundancy-group west member b lan", twice),
        ]);
    apart()
        .with("A device-interface dmz interface-name dmz0")
        .with("A device-interface dmz network-interface dmz global-id 3")
        .with("A device-interface dmz network-interface dmz address 198.51.100.1 prefix-length 24")
        .fails(&[(" node a device-interface dmz", "it is not shared")]);
}

#[test]
fn members_of_a_node_are_elected_together() {
    Site::good()
        .with("A device-interface lan vrrp priority 110")
        .fails(&[(
            " node a device-interface wan vrrp priority",
            "lan of the same group and node has a different value",
        )]);
    Site::good()
        .with("A device-interface lan vrrp priority 110")
        .with("A device-interface wan vrrp priority 110")
        .is_good();
    Site::good()
        .with("A device-interface lan vrrp advertisement-interval 20")
        .with("B device-interface lan vrrp advertisement-interval 20")
        .warns(&[
            (
                " node a device-interface wan vrrp advertisement-interval",
                "lan of the same group and node has a different value",
            ),
            (
                " node b device-interface wan vrrp advertisement-interval",
                "lan of the same group and node has a different value",
            ),
        ]);
}

#[test]
fn tracked_neighbours_are_on_a_shared_interface_and_somebody_else() {
    let site = Site::good()
        .with("R redundancy-group pair track 203.0.113.254 weight 50")
        .with("R redundancy-group pair track 192.0.2.250 ip-address 192.0.2.250")
        .is_good();
    let tracked = &site.routers()[0].redundancy_groups[0].tracked;
    let tracked: Vec<_> = tracked
        .iter()
        .map(|one| (one.address, one.weight))
        .collect();
    let expected = [("203.0.113.254", 50), ("192.0.2.250", 100)];
    assert_eq!(
        tracked,
        expected.map(|(text, weight)| (text.parse().unwrap(), weight))
    );
    Site::good()
        .with("R redundancy-group pair track 198.51.100.9 weight 50")
        .with("R redundancy-group pair track 203.0.113.3 weight 50")
        .fails(&[
            (
                " redundancy-group pair track 198.51.100.9 ip-address",
                "no shared interface of the group has a subnet with it",
            ),
            (
                " redundancy-group pair track 203.0.113.3 ip-address",
                "it is an address of this router itself",
            ),
        ]);
}

#[test]
fn a_service_is_tracked_where_it_can_answer_and_without_bfd() {
    let track = "R redundancy-group pair track 203.0.113.254";
    let site = Site::good()
        .with(&format!("{track} tcp-port 443"))
        .is_good();
    let tracked = &site.routers()[0].redundancy_groups[0].tracked[0];
    assert_eq!((tracked.tcp_port, tracked.gateway), (Some(443), None));
    Site::good()
        .with(&format!("{track} tcp-port 443"))
        .with(&format!("{track} bfd multiplier 3"))
        .fails(&[(
            " redundancy-group pair track 203.0.113.254 tcp-port",
            "only BFD determines",
        )]);
}

#[test]
fn of_the_node_itself_routing_counts_unasked_and_no_shared_link_twice() {
    let group = "R redundancy-group pair";
    let conditions = |site: Site| {
        site.is_good().routers()[0].redundancy_groups[0]
            .conditions
            .clone()
    };
    assert_eq!(conditions(Site::good()), [(Condition::Routing, 100)]);
    let site = Site::good()
        .with(&format!("{group} routing-weight 0"))
        .with(&format!("{group} sessions-weight 30"))
        .with(&format!("{group} track-process dnsmasq weight 20"));
    let process = Condition::Process("dnsmasq".into());
    assert_eq!(conditions(site), [(Condition::Sessions, 30), (process, 20)]);
    Site::good()
        .with(&format!("{group} track-interface a wan weight 20"))
        .fails(&[(
            " redundancy-group pair track-interface a wan device-id",
            "it is shared",
        )]);
}

#[test]
fn the_nodes_of_a_pair_may_speak_bfd() {
    Site::good()
        .with("R redundancy-group pair bfd multiplier 4")
        .is_good();
}

#[test]
fn a_pair_has_no_other_router() {
    let track = " redundancy-group pair track 192.0.2.9";
    Site::good()
        .with(&format!("R{track} other-router true"))
        .fails(&[(&format!("{track} other-router"), "two nodes")]);
}

#[test]
fn a_page_is_tracked_on_a_port_and_by_a_path() {
    let track = "R redundancy-group pair track 203.0.113.254";
    let page = |path| Site::good().with(&format!("{track} http-path {path}"));
    let port = format!("{track} tcp-port 80");
    let leaf = " redundancy-group pair track 203.0.113.254 http-path";
    page("/health?full=1").with(&port).is_good();
    page("/").fails(&[(leaf, "port of the HTTP probe")]);
    for wrong in ["health", "\"/a b\""] {
        page(wrong)
            .with(&port)
            .fails(&[(leaf, "not the path of a URL")]);
    }
}

#[test]
fn a_host_behind_a_neighbour_is_tracked_where_it_can_answer() {
    let track = "R redundancy-group pair track";
    let site = Site::good()
        .with(&format!("{track} 198.51.100.7 gateway-ip 203.0.113.254"))
        .is_good();
    let tracked = &site.routers()[0].redundancy_groups[0].tracked[0];
    assert_eq!(tracked.gateway, Some("203.0.113.254".parse().unwrap()));
    let site = Site::good()
        .with(&format!("{track} 198.51.100.7 gateway-ip 203.0.113.254"))
        .with(&format!("{track} 198.51.100.7 bfd multiplier 5"))
        .is_good();
    let tracked = &site.routers()[0].redundancy_groups[0].tracked[0];
    assert_eq!(tracked.bfd.map(|bfd| bfd.multiplier), Some(5));

    let fails = |host: &str, more: &[&str], leaf: &str, reason: &str| {
        let lines = more.iter().map(|line| format!("{track} {host} {line}"));
        let path = format!(" redundancy-group pair track {host} {leaf}");
        let site = lines.fold(Site::good(), |site, line| site.with(&line));
        site.fails(&[(&path, reason)]);
    };
    for (host, reason) in [
        ("127.0.0.1", "it is a loopback address"),
        ("224.0.0.1", "it is a multicast address"),
        ("fe80::7", "link-local"),
    ] {
        fails(host, &["gateway-ip 203.0.113.254"], "ip-address", reason);
    }
    fails(
        "203.0.113.9",
        &["gateway-ip 203.0.113.254"],
        "ip-address",
        "it is on a network of this router",
    );
    fails(
        "198.51.100.7",
        &["gateway-ip 198.51.100.1"],
        "gateway-ip",
        "no shared interface of the group has a subnet with it",
    );
    fails(
        "198.51.100.7",
        &["gateway-ip 203.0.113.1"],
        "gateway-ip",
        "it is an address of this router itself",
    );
    fails(
        "2001:db8:9::7",
        &["gateway-ip 203.0.113.254"],
        "gateway-ip",
        "of another address family",
    );
    fails(
        "198.51.100.7",
        &[
            "gateway-ip 203.0.113.254",
            "tcp-port 443",
            "bfd multiplier 3",
        ],
        "tcp-port",
        "only BFD determines",
    );
}

#[test]
fn what_no_neighbour_can_have_is_not_tracked() {
    for (address, reason) in [
        ("203.0.113.255", "it is the broadcast address"),
        ("203.0.113.0", "it is the network address"),
        ("fe80::1", "does not say on which interface it is"),
    ] {
        let path = format!(" redundancy-group pair track {address} ip-address");
        Site::good()
            .with(&format!(
                "R redundancy-group pair track {address} weight 50"
            ))
            .fails(&[(&path, reason)]);
    }
}

#[test]
fn a_group_tracks_sixteen_neighbours() {
    let many = (10..27).fold(Site::good(), |site, host| {
        site.with(&format!(
            "R redundancy-group pair track 203.0.113.{host} weight 9"
        ))
    });
    many.fails(&[(
        " redundancy-group pair track 203.0.113.26",
        "tracks 16 neighbours at most",
    )]);
}

#[test]
fn a_weight_that_moves_nothing_is_a_warning() {
    let better = |weight| {
        Site::good()
            .with("A device-interface lan vrrp priority 150")
            .with("A device-interface wan vrrp priority 150")
            .with(&format!(
                "R redundancy-group pair track 203.0.113.254 weight {weight}"
            ))
    };
    better(50).warns(&[(
        " redundancy-group pair track 203.0.113.254",
        "all weights together are 50, and the priorities of the nodes differ by 50",
    )]);
    better(51).is_good();
    // One complaint about a weight that is none.
    better(254).fails(&[(
        " redundancy-group pair track 203.0.113.254 weight",
        "it is outside 1–253",
    )]);
}

#[test]
fn the_role_has_one_way_back() {
    let policy = |policy: &str| format!("R redundancy-group pair revert policy {policy}");
    let better = || {
        Site::good()
            .with("A device-interface lan vrrp priority 110")
            .with("A device-interface wan vrrp priority 110")
    };
    Site::good().with(&policy("manual")).warns(&[(
        " redundancy-group pair revert policy",
        "both nodes have the same priority",
    )]);
    let valid = better()
        .with(&policy("at-window"))
        .with("R redundancy-group pair revert window-start 23")
        .is_good();
    let revert = valid.routers()[0].redundancy_groups[0].revert.unwrap();
    assert_eq!((revert.window_start, revert.window_hours), (23, 2));
    assert_eq!(revert.hold_time.as_secs(), 60);
    better()
        .with(&policy("when-ready"))
        .with("R redundancy-group pair revert window-start 23")
        .fails(&[(
            " redundancy-group pair revert window-start",
            "the policy does not use it",
        )]);
    let preempting = ["A", "B"].iter().fold(better(), |site, node| {
        site.with(&format!("{node} device-interface lan vrrp preempt true"))
            .with(&format!("{node} device-interface wan vrrp preempt true"))
    });
    preempting.with(&policy("when-ready")).fails(&[(
        " redundancy-group pair revert policy",
        "preempt is on in the group",
    )]);
}

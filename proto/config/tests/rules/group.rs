//! Validation of redundancy groups.

use super::support::TestConfig;
use config::valid::TrackedCondition;

#[test]
fn group_must_contain_a_shared_interface_on_both_nodes() {
    TestConfig::baseline()
        .without_lines_starting("R redundancy-group pair member b wan")
        .assert_errors(&[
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
fn shared_interface_outside_any_redundancy_group_is_rejected() {
    let apart = "this shared interface is in no redundancy-group";
    TestConfig::baseline()
        .without_lines_starting("R redundancy-group pair member a wan")
        .without_lines_starting("R redundancy-group pair member b wan")
        .assert_errors(&[
            (" node a device-interface wan vrrp", apart),
            (" node b device-interface wan vrrp", apart),
        ]);
}

#[test]
fn group_members_must_exist_and_have_vrrp_enabled() {
    TestConfig::baseline()
        .with_line("R redundancy-group pair member c lan node c")
        .assert_errors(&[(
            " redundancy-group pair member c lan node",
            "there is no node of this name",
        )]);
    TestConfig::baseline()
        .with_line("R redundancy-group pair member a dmz node a")
        .assert_errors(&[(
            " redundancy-group pair member a dmz device-id",
            "there is no device-interface that is enabled of this name",
        )]);
    let fixed = "vrrp is not enabled on wan, so it cannot move";
    TestConfig::baseline()
        .without_lines_starting("A device-interface wan vrrp")
        .without_lines_starting("B device-interface wan vrrp")
        .without_lines_starting(
            "A device-interface wan network-interface wan address 203.0.113.1 utility",
        )
        .without_lines_starting("B device-interface wan network-interface")
        .with_line("B device-interface wan network-interface wan global-id 3")
        .with_line(
            "B device-interface wan network-interface wan address 198.51.100.1 prefix-length 24",
        )
        .assert_errors(&[
            (" redundancy-group pair member a wan device-id", fixed),
            (" redundancy-group pair member b wan device-id", fixed),
        ]);
}

#[test]
fn redundancy_group_without_members_is_rejected() {
    TestConfig::baseline()
        .with_line("R redundancy-group empty name empty")
        .assert_errors(&[(" redundancy-group empty", "it has no member")]);
}

/// The test site with the WAN interfaces in a second redundancy-group.
fn two_group_site() -> TestConfig {
    TestConfig::baseline()
        .without_lines_starting("R redundancy-group pair member a wan")
        .without_lines_starting("R redundancy-group pair member b wan")
        .with_line("R redundancy-group west member a wan node a")
        .with_line("R redundancy-group west member b wan node b")
}

#[test]
fn vrrp_priorities_may_differ_between_groups() {
    two_group_site()
        .with_line("A device-interface lan vrrp priority 110")
        .with_line("B device-interface wan vrrp priority 110")
        .assert_valid();
}

#[test]
fn with_several_groups_each_interface_must_be_in_exactly_one() {
    let twice = "it is a member of another redundancy-group already";
    two_group_site()
        .with_line("R redundancy-group west member a lan node a")
        .with_line("R redundancy-group west member b lan node b")
        .assert_errors(&[
            (" redundancy-group west member a lan", twice),
            (" redundancy-group west member b lan", twice),
        ]);
    two_group_site()
        .with_line("A device-interface dmz interface-name dmz0")
        .with_line("A device-interface dmz network-interface dmz global-id 3")
        .with_line(
            "A device-interface dmz network-interface dmz address 198.51.100.1 prefix-length 24",
        )
        .assert_errors(&[(" node a device-interface dmz", "it is not shared")]);
}

#[test]
fn group_members_on_one_node_need_the_same_vrrp_settings() {
    TestConfig::baseline()
        .with_line("A device-interface lan vrrp priority 110")
        .assert_errors(&[(
            " node a device-interface wan vrrp priority",
            "lan of the same group and node has a different value",
        )]);
    TestConfig::baseline()
        .with_line("A device-interface lan vrrp priority 110")
        .with_line("A device-interface wan vrrp priority 110")
        .assert_valid();
    TestConfig::baseline()
        .with_line("A device-interface lan vrrp advertisement-interval 20")
        .with_line("B device-interface lan vrrp advertisement-interval 20")
        .assert_warnings(&[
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
fn tracked_neighbour_must_be_another_host_on_a_shared_subnet() {
    let site = TestConfig::baseline()
        .with_line("R redundancy-group pair track 203.0.113.254 weight 50")
        .with_line("R redundancy-group pair track 192.0.2.250 ip-address 192.0.2.250")
        .assert_valid();
    let tracked = &site.routers()[0].redundancy_groups[0].tracked_hosts;
    let tracked: Vec<_> = tracked
        .iter()
        .map(|one| (one.address, one.priority_penalty))
        .collect();
    let expected = [("203.0.113.254", 50), ("192.0.2.250", 100)];
    assert_eq!(
        tracked,
        expected.map(|(text, weight)| (text.parse().unwrap(), weight))
    );
    TestConfig::baseline()
        .with_line("R redundancy-group pair track 198.51.100.9 weight 50")
        .with_line("R redundancy-group pair track 203.0.113.3 weight 50")
        .assert_errors(&[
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
fn tcp_port_tracking_cannot_be_combined_with_bfd() {
    let track = "R redundancy-group pair track 203.0.113.254";
    let site = TestConfig::baseline()
        .with_line(&format!("{track} tcp-port 443"))
        .assert_valid();
    let tracked = &site.routers()[0].redundancy_groups[0].tracked_hosts[0];
    assert_eq!((tracked.tcp_port, tracked.gateway), (Some(443), None));
    TestConfig::baseline()
        .with_line(&format!("{track} tcp-port 443"))
        .with_line(&format!("{track} bfd multiplier 3"))
        .assert_errors(&[(
            " redundancy-group pair track 203.0.113.254 tcp-port",
            "only BFD determines",
        )]);
}

#[test]
fn group_tracks_routing_health_by_default_and_cannot_track_vrrp_interfaces() {
    let group = "R redundancy-group pair";
    let conditions = |site: TestConfig| {
        site.assert_valid().routers()[0].redundancy_groups[0]
            .tracked_condition_penalties
            .clone()
    };
    assert_eq!(
        conditions(TestConfig::baseline()),
        [(TrackedCondition::Routing, 100)]
    );
    let site = TestConfig::baseline()
        .with_line(&format!("{group} routing-weight 0"))
        .with_line(&format!("{group} sessions-weight 30"))
        .with_line(&format!("{group} track-process dnsmasq weight 20"));
    let process = TrackedCondition::Process("dnsmasq".into());
    assert_eq!(
        conditions(site),
        [(TrackedCondition::Sessions, 30), (process, 20)]
    );
    TestConfig::baseline()
        .with_line(&format!("{group} track-interface a wan weight 20"))
        .assert_errors(&[(
            " redundancy-group pair track-interface a wan device-id",
            "it is shared",
        )]);
}

#[test]
fn bfd_between_the_nodes_of_a_pair_is_valid() {
    TestConfig::baseline()
        .with_line("R redundancy-group pair bfd multiplier 4")
        .assert_valid();
}

#[test]
fn tracking_a_foreign_vrrp_router_is_rejected_on_a_two_node_router() {
    let track = " redundancy-group pair track 192.0.2.9";
    TestConfig::baseline()
        .with_line(&format!("R{track} other-router true"))
        .assert_errors(&[(&format!("{track} other-router"), "two nodes")]);
}

#[test]
fn http_tracking_requires_a_tcp_port_and_a_valid_path() {
    let track = "R redundancy-group pair track 203.0.113.254";
    let page = |path| TestConfig::baseline().with_line(&format!("{track} http-path {path}"));
    let port = format!("{track} tcp-port 80");
    let leaf = " redundancy-group pair track 203.0.113.254 http-path";
    page("/health?full=1").with_line(&port).assert_valid();
    page("/").assert_errors(&[(leaf, "port of the HTTP probe")]);
    for wrong in ["health", "\"/a b\""] {
        page(wrong)
            .with_line(&port)
            .assert_errors(&[(leaf, "not the path of a URL")]);
    }
}

#[test]
fn tracking_via_a_gateway_requires_a_remote_host_and_an_on_link_gateway() {
    let track = "R redundancy-group pair track";
    let site = TestConfig::baseline()
        .with_line(&format!("{track} 198.51.100.7 gateway-ip 203.0.113.254"))
        .assert_valid();
    let tracked = &site.routers()[0].redundancy_groups[0].tracked_hosts[0];
    assert_eq!(tracked.gateway, Some("203.0.113.254".parse().unwrap()));
    let site = TestConfig::baseline()
        .with_line(&format!("{track} 198.51.100.7 gateway-ip 203.0.113.254"))
        .with_line(&format!("{track} 198.51.100.7 bfd multiplier 5"))
        .assert_valid();
    let tracked = &site.routers()[0].redundancy_groups[0].tracked_hosts[0];
    assert_eq!(tracked.bfd.map(|bfd| bfd.multiplier), Some(5));

    let fails = |host: &str, more: &[&str], leaf: &str, reason: &str| {
        let lines = more.iter().map(|line| format!("{track} {host} {line}"));
        let path = format!(" redundancy-group pair track {host} {leaf}");
        let site = lines.fold(TestConfig::baseline(), |site, line| site.with_line(&line));
        site.assert_errors(&[(&path, reason)]);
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
fn broadcast_network_and_link_local_addresses_cannot_be_tracked() {
    for (address, reason) in [
        ("203.0.113.255", "it is the broadcast address"),
        ("203.0.113.0", "it is the network address"),
        ("fe80::1", "does not say on which interface it is"),
    ] {
        let path = format!(" redundancy-group pair track {address} ip-address");
        TestConfig::baseline()
            .with_line(&format!(
                "R redundancy-group pair track {address} weight 50"
            ))
            .assert_errors(&[(&path, reason)]);
    }
}

#[test]
fn group_tracks_at_most_sixteen_neighbours() {
    let many = (10..27).fold(TestConfig::baseline(), |site, host| {
        site.with_line(&format!(
            "R redundancy-group pair track 203.0.113.{host} weight 9"
        ))
    });
    many.assert_errors(&[(
        " redundancy-group pair track 203.0.113.26",
        "tracks 16 neighbours at most",
    )]);
}

#[test]
fn tracking_weight_too_small_for_a_switchover_causes_a_warning() {
    let better = |weight| {
        TestConfig::baseline()
            .with_line("A device-interface lan vrrp priority 150")
            .with_line("A device-interface wan vrrp priority 150")
            .with_line(&format!(
                "R redundancy-group pair track 203.0.113.254 weight {weight}"
            ))
    };
    better(50).assert_warnings(&[(
        " redundancy-group pair track 203.0.113.254",
        "all weights together are 50, and the priorities of the nodes differ by 50",
    )]);
    better(51).assert_valid();
    // An out-of-range weight causes only one error.
    better(254).assert_errors(&[(
        " redundancy-group pair track 203.0.113.254 weight",
        "it is outside 1–253",
    )]);
}

#[test]
fn revert_policy_is_checked_against_priorities_window_and_preempt() {
    let policy = |policy: &str| format!("R redundancy-group pair revert policy {policy}");
    let better = || {
        TestConfig::baseline()
            .with_line("A device-interface lan vrrp priority 110")
            .with_line("A device-interface wan vrrp priority 110")
    };
    TestConfig::baseline()
        .with_line(&policy("manual"))
        .assert_warnings(&[(
            " redundancy-group pair revert policy",
            "both nodes have the same priority",
        )]);
    let valid = better()
        .with_line(&policy("at-window"))
        .with_line("R redundancy-group pair revert window-start 23")
        .assert_valid();
    let revert = valid.routers()[0].redundancy_groups[0].revert.unwrap();
    assert_eq!((revert.window_start_utc_hour, revert.window_hours), (23, 2));
    assert_eq!(revert.revert_delay.as_secs(), 60);
    better()
        .with_line(&policy("when-ready"))
        .with_line("R redundancy-group pair revert window-start 23")
        .assert_errors(&[(
            " redundancy-group pair revert window-start",
            "the policy does not use it",
        )]);
    let preempting = ["A", "B"].iter().fold(better(), |site, node| {
        site.with_line(&format!("{node} device-interface lan vrrp preempt true"))
            .with_line(&format!("{node} device-interface wan vrrp preempt true"))
    });
    preempting
        .with_line(&policy("when-ready"))
        .assert_errors(&[(
            " redundancy-group pair revert policy",
            "preempt is on in the group",
        )]);
}

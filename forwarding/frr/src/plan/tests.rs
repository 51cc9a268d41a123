use super::*;

const BASE_CONFIG: &str = "
A name example
R node a device-interface wan interface-name wan0
R node a device-interface wan network-interface wan global-id 2
R node a device-interface wan network-interface wan address 203.0.113.2 prefix-length 24
I router-id 203.0.113.1
I policy some statement 20 match 198.18.0.0/15 up-to 24
I policy some statement 20 set prepend 1
I policy some statement 10 match 2001:db8::/32 up-to 48
I policy some statement 5 match 198.18.5.0/24 up-to 24
I policy some statement 5 permission deny
B local-as 64500
B standby prepend 2
B standby med 50
B neighbor 203.0.113.10 neighbor-as 64510
";

#[test]
fn default_export_has_only_local_routes_with_the_virtual_address_as_next_hop() {
    let text = shorten_route_map_names(&render_commands(&bgpd_stanzas("", false))).join("\n");
    let out = "route-map out permit 1\nmatch as-path own\nset ip next-hop 203.0.113.1\nexit";
    assert!(text.contains(out), "{text}");
}

#[test]
fn policy_statements_keep_their_order_and_skip_the_other_address_family() {
    let mut text = shorten_route_map_names(&render_commands(&bgpd_stanzas(
        "B neighbor 203.0.113.10 outbound-policy some",
        true,
    )));
    text.retain(|line| line.contains(" out") || line.starts_with("set as-path"));
    let expected = [
        "ip prefix-list out seq 1 permit 198.18.5.0/24",
        "route-map out deny 5",
        "match ip address prefix-list out",
        "set as-path prepend 64500 64500",
        "ip prefix-list out seq 1 permit 198.18.0.0/15 le 24",
        "route-map out permit 20",
        "match ip address prefix-list out",
        "set as-path prepend 64500 64500 64500",
        "route-map out deny 65535",
        "neighbor 203.0.113.10 route-map out out",
    ];
    assert_eq!(text, expected);
}

#[test]
fn takeover_installs_the_new_route_map_before_removing_the_old_one() {
    let (standby, active) = (bgpd_stanzas("", true), bgpd_stanzas("", false));
    let sent = full_update_commands(&standby, &active).unwrap();
    let (last, rest) = sent.split_last().unwrap();
    assert_eq!(rest, full_update_commands(&active, &active).unwrap());
    let old = last.strip_prefix("no ").unwrap().to_owned();
    assert!(
        old.starts_with("route-map out-") && render_commands(&standby).contains(&old),
        "{last}"
    );
}

#[test]
fn neighbour_is_removed_before_its_route_maps() {
    let old = bgpd_stanzas("B neighbor 203.0.113.11 neighbor-as 64511", false);
    let mut sent =
        shorten_route_map_names(&full_update_commands(&old, &bgpd_stanzas("", false)).unwrap());
    sent.retain(|line| line.starts_with("no neighbor") || line.starts_with("no route-map"));
    let expected = [
        "no neighbor 203.0.113.11 activate",
        "no neighbor 203.0.113.11 timers connect 2",
        "no neighbor 203.0.113.11 remote-as 64511",
        "no route-map out permit 1",
        "no route-map in permit 1",
    ];
    assert_eq!(sent, expected);
}

#[test]
fn graceful_restart_mode_is_not_resent_and_changing_it_needs_a_restart() {
    let (helper, enabled) = (
        bgpd_stanzas("", false),
        bgpd_stanzas("B graceful-restart mode enabled", false),
    );
    assert_eq!(full_update_commands(&helper, &enabled), None);
    let line = "bgp graceful-restart".to_owned();
    assert!(render_commands(&enabled).contains(&line));
    assert!(
        !full_update_commands(&enabled, &enabled)
            .unwrap()
            .contains(&line)
    );
}

#[test]
fn static_route_uses_its_lowest_distance_and_is_updated_without_removal() {
    let routes = |distances: &[u8]| {
        let route = |&distance| StaticRoute {
            prefix: "198.18.7.0/24".parse().unwrap(),
            distance,
            target: StaticTarget::Blackhole,
        };
        static_route_stanzas(&distances.iter().map(route).collect::<Vec<_>>(), &[])
    };
    let sent = |old, new| full_update_commands(&routes(old), &routes(new)).unwrap();
    assert_eq!(sent(&[1], &[7, 9]), ["ip route 198.18.7.0/24 blackhole 7"]);
    assert_eq!(sent(&[1], &[]), ["no ip route 198.18.7.0/24 blackhole"]);
}

#[test]
fn static_route_is_onlink_only_if_its_gateway_is_outside_the_subnets() {
    let interfaces = [PuntInterface {
        giid: Giid(2),
        mtu: 1500,
        addresses: vec!["203.0.113.2/24".parse().unwrap()],
        advertised_next_hops: Vec::new(),
    }];
    for (gateway, flag) in [("203.0.113.9", ""), ("198.51.100.1", " onlink")] {
        let route = StaticRoute {
            prefix: "0.0.0.0/0".parse().unwrap(),
            distance: 5,
            target: StaticTarget::Gateway {
                gateway: gateway.parse().unwrap(),
                via: Some(Giid(2)),
            },
        };
        assert_eq!(
            render_commands(&static_route_stanzas(&[route], &interfaces)),
            [format!("ip route 0.0.0.0/0 {gateway} g2{flag} 5")]
        );
    }
}

#[test]
fn each_configuration_leaf_generates_its_frr_command() {
    const COMMON_SETTINGS: &str =
        "N outbound-policy some\nB graceful-restart mode enabled\nO hello-interval 10\n";
    let sent = |more: &str| {
        let plan = build_plan(&format!("{COMMON_SETTINGS}{more}"), false);
        plan.configs
            .values()
            .flat_map(|text| render_commands(text))
            .collect::<Vec<_>>()
    };
    let without = sent("");
    for line in ["bgp router-id 203.0.113.1", "ospf router-id 203.0.113.1"] {
        assert!(without.contains(&line.to_owned()), "{line}");
    }
    for (typed, line) in [
        ("B timers hold-time 33", "timers bgp 11 33"),
        (
            "B graceful-restart restart-time 77",
            "bgp graceful-restart restart-time 77",
        ),
        (
            "B graceful-restart stale-routes-time 88",
            "bgp graceful-restart stalepath-time 88",
        ),
        ("B maximum-paths 5", "maximum-paths 5"),
        ("N shutdown true", "neighbor 203.0.113.10 shutdown"),
        ("N multihop-ttl 6", "neighbor 203.0.113.10 ebgp-multihop 6"),
        (
            "N maximum-prefixes 99",
            "neighbor 203.0.113.10 maximum-prefix 99 75",
        ),
        (
            "I ospf ospfv2 area 0.0.0.0 interface a wan bfd interval 70",
            "ip ospf bfd",
        ),
        (
            "I policy some statement 20 set local-preference 222",
            "set local-preference 222",
        ),
        ("I policy some statement 20 set med 44", "set metric 44"),
        (
            "I ospf ospfv2 advertise-default true",
            "default-information originate always",
        ),
        ("I ospf ospfv2 redistribute static", "redistribute static"),
        ("O cost 55", "ip ospf cost 55"),
        ("O priority 66", "ip ospf priority 66"),
        (
            "O network-type point-to-point",
            "ip ospf network point-to-point",
        ),
        ("O passive true", "ip ospf passive"),
    ] {
        let has = |lines: &[String]| lines.iter().any(|it| it == line);
        assert!(
            has(&sent(typed)) && !has(&without),
            "{typed}: {:#?}",
            sent(typed)
        );
    }
}

#[test]
fn neighbour_settings_override_the_bgp_defaults() {
    for (typed, words) in [
        ("N timers hold-time 9", "timers 3 9"),
        (
            "B timers keepalive-interval 5\nN timers hold-time 60",
            "timers 5 60",
        ),
        (
            "B timers connect-retry 9\nN timers connect-retry 7",
            "timers connect 7",
        ),
        ("N next-hop-self true", "next-hop-self"),
        ("N transport passive-mode true", "passive"),
        (
            "N maximum-prefixes 9\nN maximum-prefixes-warning 50\nN maximum-prefixes-restart 3",
            "maximum-prefix 9 50 restart 3",
        ),
    ] {
        let has = |more| {
            render_commands(&bgpd_stanzas(more, false))
                .contains(&format!("neighbor 203.0.113.10 {words}"))
        };
        assert!(has(typed) && !has(""), "{typed}");
    }
}

#[test]
fn expected_ospf_adjacencies_have_the_configured_interface_name() {
    let plan = build_plan("O hello-interval 10\n", false);
    assert_eq!(
        plan.ospf_adjacency_interface_names
            .into_values()
            .collect::<Vec<_>>(),
        ["wan"]
    );
}

#[test]
fn ospf_is_never_without_a_key_while_keys_change() {
    let ospf = |key: &str| {
        build_plan(
            &format!("O authentication-type md5\nO message-digest-key {key}"),
            false,
        )
        .configs[&Daemon::Ospf]
            .clone()
    };
    let commands = |new: &str| {
        let mut lines = full_update_commands(&ospf("1 secret old"), &ospf(new)).unwrap();
        lines.retain(|it| it.contains("-key"));
        lines
    };
    assert_eq!(
        commands("1 secret new"),
        ["ip ospf message-digest-key 1 md5 new"]
    );
    assert_eq!(
        commands("2 secret new"),
        [
            "ip ospf message-digest-key 2 md5 new",
            "no ip ospf message-digest-key 1"
        ]
    );
}

#[test]
fn standby_route_attributes_are_set_only_on_the_standby() {
    let by_role = ["set local-preference 7", "set metric 50"];
    for is_standby in [false, true] {
        let text = render_commands(&bgpd_stanzas("B standby local-preference 7", is_standby));
        assert_eq!(
            by_role.map(|line| text.contains(&line.to_owned())),
            [is_standby; 2]
        );
    }
}

#[test]
fn commands_go_to_the_daemon_that_owns_them_in_each_frr_version() {
    use Daemon::{Bgp, Mgmt, Static, Zebra};
    for (major, expected) in [
        (8, [Some(Static), Some(Zebra), None]),
        (9, [Some(Mgmt), Some(Zebra), None]),
        (10, [Some(Mgmt), Some(Mgmt), Some(Bgp)]),
    ] {
        let plan = build_plan_for_version(Version { major, minor: 4 }, "", false);
        let owner = |command| {
            plan.daemons().find(|it| {
                render_commands(&plan.configs[it])
                    .concat()
                    .contains(command)
            })
        };
        assert_eq!(
            ["ip route", "ip nht", "enforce-first-as"].map(owner),
            expected,
            "{major}"
        );
    }
}

/// Shortens the names of route-maps and their lists to the direction (`in` or `out`).
fn shorten_route_map_names(lines: &[String]) -> Vec<String> {
    let line = |line: &String| {
        let words = line.split(' ');
        let words = words.map(|word| word.split("-203.").next().unwrap_or(word));
        words.collect::<Vec<_>>().join(" ")
    };
    lines.iter().map(line).collect()
}

fn bgpd_stanzas(more: &str, is_standby: bool) -> Vec<Stanza> {
    build_plan(more, is_standby).configs[&Daemon::Bgp].clone()
}

fn build_plan(more: &str, is_standby: bool) -> Plan {
    build_plan_for_version(Version::OLDEST_SUPPORTED, more, is_standby)
}

fn build_plan_for_version(version: Version, more: &str, is_standby: bool) -> Plan {
    let text = format!("{BASE_CONFIG}{more}\n")
        .replace("\nN ", "\nB neighbor 203.0.113.10 ")
        .replace("\nO ", "\nI ospf ospfv2 area 0.0.0.0 interface a wan ")
        .replace("\nB ", "\nI routing-protocol bgp ")
        .replace("\nI ", "\nR routing default-instance ")
        .replace("\nR ", "\nA router edge ")
        .replace("\nA ", "\nconfig authority ");
    let valid = config::check(&text).unwrap();
    let interface = PuntInterface {
        giid: Giid(2),
        mtu: 1500,
        addresses: vec!["203.0.113.2/24".parse().unwrap()],
        advertised_next_hops: vec!["203.0.113.1/24".parse().unwrap()],
    };
    Plan::new(PlanInputs {
        protocols: valid.routers()[0].protocols.as_ref().unwrap(),
        interfaces: &[interface],
        interface_names: &[(Giid(2), "wan".into())].into(),
        static_routes: &[StaticRoute {
            prefix: "198.18.7.0/24".parse().unwrap(),
            distance: 1,
            target: StaticTarget::Blackhole,
        }],
        version,
        is_standby,
    })
}

//! Reviews of changes to the example configurations.

mod delegation;
mod egress;
mod matrix;
mod restrictions;
mod scale;

use super::*;

const OFFICE_CONFIG: &str = include_str!("../../../proto/config/examples/office.conf");

/// The example office configuration without its firewall section, and with the edits `lines` applied.
fn office_config_with(lines: &[&str]) -> Valid {
    let mut candidate = config::parse(OFFICE_CONFIG).unwrap();
    for line in ["delete firewall"].iter().chain(lines) {
        let line = line.strip_prefix("delete ").map_or_else(
            || format!("config authority {line}"),
            |it| format!("delete config authority {it}"),
        );
        candidate
            .apply(&config::edit::Edit::read(&line).unwrap())
            .unwrap();
    }
    candidate.validate().unwrap()
}

fn firewall_rule_lines(number: u32, settings: &[&str]) -> Vec<String> {
    settings
        .iter()
        .map(|it| format!("firewall rule {number} {it}"))
        .collect()
}

fn review_office_change(lines: &[impl AsRef<str>]) -> ConfigReview {
    let lines: Vec<_> = lines.iter().map(AsRef::as_ref).collect();
    review_config(
        Some(&office_config_with(&[])),
        &office_config_with(&lines),
        None,
    )
}

/// Asserts that the review has exactly one problem, with each of `parts` in its text.
#[track_caller]
fn assert_only_problem(review: &ConfigReview, parts: &[&str]) {
    let texts: Vec<_> = review.problems.iter().map(ToString::to_string).collect();
    assert!(
        matches!(&texts[..], [text] if parts.iter().all(|it| text.contains(it))),
        "{texts:#?}"
    );
}

#[test]
fn review_of_unchanged_example_configs_finds_no_problem_or_access_change() {
    for text in [
        OFFICE_CONFIG,
        include_str!("../../../proto/config/examples/dual-stack.conf"),
        include_str!("../../../proto/config/examples/site.conf"),
        include_str!("../../../proto/config/examples/pair.conf"),
        include_str!("../../../proto/config/examples/dual-router.conf"),
        include_str!("../../../proto/config/examples/peers-shared-key.conf"),
    ] {
        let valid = config::check(&config::secrets::replace_masks_with_dummy_secrets(
            &config::secrets::mask_secrets(text),
        ))
        .unwrap();
        let ConfigReview {
            access_changes,
            problems,
        } = review_config(Some(&valid), &valid, None);
        assert_eq!((access_changes, problems), (Vec::new(), Vec::new()));
    }
}

#[test]
fn peers_example_needs_new_keys_and_then_has_no_problem_on_any_router() {
    let example = include_str!("../../../proto/config/examples/peers.conf");
    assert!(config::check(example).is_err());
    let keys = [("hub", 1), ("north", 2), ("south", 3)]
        .map(|(name, byte)| (name, config::key_pair::PrivateKey::from_bytes([byte; 32])));
    let mut example = example.to_owned();
    for (name, key) in &keys {
        let placeholder = format!("{}-PUBLIC-KEY", name.to_uppercase());
        example = example.replace(&placeholder, &key.public_key().to_string());
    }
    for (name, key) in &keys {
        let key = key.to_base64();
        let text = format!("{example}config authority router {name} private-key {key}\n");
        let valid = config::check(&text).unwrap();
        assert_eq!(valid.warnings(), []);
        assert_eq!(review_config(None, &valid, None).problems, []);
    }
}

#[test]
fn access_changes_name_senders_ports_and_destinations() {
    let ssh = [
        "tenant guest",
        "destination 192.0.2.0/24",
        "egress-interface staff",
        "protocol tcp",
        "destination-port 22",
        "action allow",
    ];
    assert_eq!(
        review_office_change(&firewall_rule_lines(10, &ssh)).access_changes,
        ["guest gains TCP 22 to 192.0.2.0/24"]
    );
    let mail = [
        "source 192.0.2.11",
        "destination 198.51.100.0/24",
        "protocol tcp",
        "destination-port 25",
        "action reject",
    ];
    assert_eq!(
        review_office_change(&firewall_rule_lines(10, &mail)).access_changes,
        ["staff (192.0.2.11) loses TCP 25 to 198.51.100.0/24"]
    );
    let backup = [
        "tenant guest",
        "egress-interface cable",
        "destination 198.51.100.7",
        "action drop",
    ];
    assert_eq!(
        review_office_change(&firewall_rule_lines(10, &backup)).access_changes,
        ["guest loses all traffic to 198.51.100.7 through cable, but another path stays open"]
    );
}

#[test]
fn new_route_that_a_rule_closes_is_no_change_of_access() {
    let rule = firewall_rule_lines(
        10,
        &["tenant guest", "egress-interface cable", "action drop"],
    );
    let rule: Vec<_> = rule.iter().map(String::as_str).collect();
    let no_backup = ["delete router pair service-route cable"];
    let with_closed_backup = office_config_with(&rule);
    // The rule exists before the route, or comes with it.
    for lines in [&[&rule[..], &no_backup].concat()[..], &no_backup] {
        let without_backup = office_config_with(lines);
        let configs = [&without_backup, &with_closed_backup];
        for [old, new] in [configs, [configs[1], configs[0]]] {
            let changes = review_config(Some(old), new, None).access_changes;
            assert_eq!(changes, [""; 0]);
        }
    }
}

#[test]
fn review_says_that_a_network_without_its_tunnel_can_leave_unencrypted() {
    let lines = [
        "router pair tunnel vpn ipsec remote-address 198.18.7.7",
        "router pair tunnel vpn ipsec pre-shared-key example",
        "router pair tunnel vpn remote-network 198.18.5.0/24",
        "router pair tunnel vpn enabled false",
    ];
    let exposed = |count: usize| {
        let (old, new) = (
            office_config_with(&lines[..3]),
            office_config_with(&lines[..count]),
        );
        review_config(Some(&old), &new, None)
            .access_changes
            .into_iter()
            .find(|it| it.contains("unencrypted"))
    };
    assert!(exposed(0).unwrap().contains("the deleted tunnel vpn"));
    assert!(exposed(2).unwrap().contains("198.18.5.0/24"));
    assert_eq!(exposed(4), None);
}

#[test]
fn review_names_a_tunnel_that_is_switched_on_or_off() {
    let lines = [
        "router pair tunnel vpn ipsec remote-address 198.18.7.7",
        "router pair tunnel vpn ipsec pre-shared-key example",
        "router pair tunnel vpn enabled false",
    ];
    let (on, off) = (office_config_with(&lines[..2]), office_config_with(&lines));
    let changes = |old, new| {
        review_config(Some(old), new, None)
            .access_changes
            .join("\n")
    };
    assert!(changes(&on, &off).contains("loses the access that leads through tunnel vpn"));
    assert!(changes(&off, &on).contains("gains the access that leads through tunnel vpn"));
    assert_eq!(changes(&off, &off), "");
}

#[test]
fn review_lists_the_ports_that_a_tunnel_opens_unless_a_rule_drops_them() {
    let tunnel = [
        "uplink fibre",
        "ipsec remote-address 198.18.7.7",
        "ipsec pre-shared-key correct-horse-battery-staple",
    ];
    let lines = tunnel
        .map(|it| format!("router pair tunnel vpn {it}"))
        .to_vec();
    let changes_with = |more: Vec<String>| {
        review_office_change(&[lines.clone(), more].concat())
            .access_changes
            .join("\n")
    };
    assert_eq!(
        changes_with(Vec::new()),
        "anyone on fibre (198.18.7.7) gains UDP 500, UDP 4500 and protocol 50 to the router at 203.0.113.1"
    );
    for closing in [
        firewall_rule_lines(
            1,
            &["source 198.18.7.7", "destination router", "action drop"],
        ),
        vec!["router pair tunnel vpn enabled false".to_owned()],
    ] {
        let changes = changes_with(closing);
        assert!(!changes.contains("4500"), "{changes}");
    }
}

#[test]
fn review_lists_only_senders_that_lose_router_dns_when_one_tenant_gets_a_nat_target() {
    let redirect = [
        "service dns address 192.0.2.1",
        "service dns transport udp port-range 53",
        "service dns access-policy staff permission allow",
        "service dns access-policy 192.0.2.128/25 permission deny",
        "router pair service-route dns service-name dns",
        "router pair service-route dns tenant guest",
        "router pair service-route dns nat-target 198.19.20.80",
    ];
    assert_eq!(
        review_office_change(&redirect).access_changes,
        ["guest, servers and staff lose UDP 53 to the router at 192.0.2.1"]
    );
    let direct = [
        "router pair service-route direct service-name dns",
        "router pair service-route direct next-hop a fibre",
    ];
    assert_eq!(
        review_office_change(&[&redirect[..], &direct].concat()).access_changes,
        ["guest, servers and staff (192.0.2.128/25) lose UDP 53 to the router at 192.0.2.1"]
    );
}

#[test]
fn redirected_flows_reach_the_router_instead_of_their_destination() {
    let review = |more: &[&str], assertion: &[&str]| {
        let rule = [
            "tenant guest",
            "destination 198.51.100.0/24",
            "destination-port 53",
            "action redirect",
        ];
        let rule = rule
            .iter()
            .chain(more)
            .map(|it| format!("router pair nat-rule 10 {it}"));
        let assertion = assertion
            .iter()
            .map(|it| format!("firewall assertion dns {it}"));
        review_office_change(&rule.chain(assertion).collect::<Vec<_>>())
    };
    let loss = "guest loses TCP 53 and UDP 53 to 198.51.100.0/24";
    let gain = "guest gains TCP 53 and UDP 53 to 198.51.100.0/24, redirected to the router";
    assert_eq!(review(&[], &[]).access_changes, [gain, loss]);
    assert_eq!(review(&["to-port 54"], &[]).access_changes, [loss]);
    let asserted = |reaches| {
        review(
            &[],
            &[
                "tenant guest",
                "destination 198.51.100.0/24",
                "destination-port 53",
                reaches,
            ],
        )
    };
    assert_eq!(asserted("reaches never").problems, []);
    assert_only_problem(&asserted("reaches always"), &["a nat-rule takes"]);
}

fn nat_rule_lines(number: u32, settings: &str) -> Vec<String> {
    let line = |it| format!("router pair nat-rule {number} {it}");
    settings.split(", ").map(line).collect()
}

#[test]
fn redirect_to_a_port_without_a_service_causes_a_warning() {
    let review = |settings: &str, guest_setting: Option<&str>| {
        let mut lines = nat_rule_lines(10, &format!("action redirect, {settings}"));
        let guest = "router pair node a device-interface trunk network-interface guest";
        lines.extend(guest_setting.map(|it| format!("{guest} {it}")));
        review_office_change(&lines)
    };
    let (dns, ntp) = (
        "tenant guest, destination-port 53",
        "tenant guest, destination-port 123",
    );
    let ntp_server = Some("host-service ntp access-policy guest permission allow");
    let ipv4_ntp_server =
        Some("address 198.19.30.1 host-service ntp access-policy guest permission allow");
    for (settings, service) in [
        (dns, None),
        (ntp, ntp_server),
        ("source 198.19.30.0/24, destination-port 123", ntp_server),
        ("tenant guest, destination-port 5353, to-port 53", None),
    ] {
        assert_eq!(review(settings, service).problems, [], "{settings}");
    }
    let changed = |base: &str, more: &str| format!("{base}, {more}");
    for (settings, service, place) in [
        (ntp, None, "port 123 on guest,"),
        (dns, Some("dns-forwarder false"), "port 53 on guest,"),
        (&changed(dns, "to-port 54"), None, "port 54 on guest,"),
        (&changed(dns, "destination-port 123"), None, "port 123 on"),
        (&changed(ntp, "protocol tcp"), ntp_server, "port 123 on"),
        (&changed(ntp, "tenant staff"), ntp_server, "123 on staff,"),
        (ntp, ipv4_ntp_server, "port 123 on guest (IPv6),"),
    ] {
        let parts = ["warning", "router pair nat-rule 10", place];
        assert_only_problem(&review(settings, service), &parts);
    }
}

#[test]
fn review_lists_flows_whose_source_address_a_nat_rule_changes() {
    let changes = |old: &str, new: &str| {
        let [old, new] = [old, new].map(|settings| {
            let mut lines = nat_rule_lines(10, settings);
            lines.retain(|_| !settings.is_empty());
            office_config_with(&lines.iter().map(String::as_str).collect::<Vec<_>>())
        });
        review_config(Some(&old), &new, None).access_changes
    };
    let exempt = "destination 198.51.100.7, action no-nat";
    let flows =
        "guest, servers and staff now send all traffic to 198.51.100.7 through cable and fibre";
    assert_eq!(changes("", exempt), [format!("{flows} without source NAT")]);
    assert_eq!(changes(exempt, ""), [format!("{flows} with source NAT")]);
    let mail = "source 192.0.2.25, destination 198.51.100.0/24, protocol tcp, destination-port 25, \
        egress-interface fibre, action source-nat";
    assert_eq!(
        changes("", &format!("{mail}, to-address 203.0.113.26")),
        [
            "staff (192.0.2.25) now sends TCP 25 to 198.51.100.0/24 through fibre with source address 203.0.113.26"
        ]
    );
    let inner = "destination 198.19.20.9, egress-interface servers, action source-nat";
    assert_eq!(
        changes("", inner),
        ["staff now sends all traffic to 198.19.20.9 through servers with source NAT"]
    );
    let untranslated = "destination 198.19.20.9, action no-nat";
    for (old, new) in [(exempt, exempt), ("", mail), ("", untranslated)] {
        assert_eq!(changes(old, new), [""; 0], "{new}");
    }
}

#[test]
fn adding_a_narrower_service_reports_the_tenants_that_gain_and_lose_access() {
    let review = review_office_change(&[
        "service lobby address 198.19.20.80",
        "service lobby access-policy guest permission allow",
        "router pair service-route lobby service-name lobby",
        "router pair service-route lobby use-learned-routes true",
    ]);
    assert_eq!(
        review.access_changes,
        [
            "guest gains all traffic to 198.19.20.80",
            "staff loses all traffic to 198.19.20.80"
        ]
    );
}

#[test]
fn rule_allowing_a_newly_connected_subnet_is_reported_as_gained_access() {
    let vlan = ["vlan 40", "address 198.19.40.1 prefix-length 24"];
    let vlan = vlan.map(|it| {
        format!("router pair node a device-interface trunk network-interface cameras {it}")
    });
    let transit = |lines: &[String]| {
        let mut access = review_office_change(lines).access_changes;
        access.retain(|it| !it.contains("the router") && !it.starts_with("anyone on cameras"));
        access
    };
    assert_eq!(transit(&vlan), [""; 0]);
    let connected = [
        vlan.into(),
        firewall_rule_lines(
            10,
            &["tenant staff", "egress-interface cameras", "action allow"],
        ),
    ];
    assert_eq!(
        transit(&connected.concat()),
        ["staff gains all traffic to 198.19.40.0/24"]
    );
}

#[test]
fn enabling_ipv6_on_an_uplink_reports_access_gained_by_outside_senders() {
    let open = firewall_rule_lines(
        10,
        &[
            "ingress-interface fibre",
            "destination 2001:db8:20::80",
            "action allow",
        ],
    );
    let open: Vec<_> = open.iter().map(String::as_str).collect();
    let wan =
        "router pair node a device-interface fibre network-interface fibre address 2001:db8:2::1";
    let without_ipv6 = office_config_with(&[
        &format!("delete {wan}"),
        "delete router pair service-route internet6",
    ]);
    let access =
        review_config(Some(&without_ipv6), &office_config_with(&open), None).access_changes;
    assert!(
        access
            .iter()
            .any(|it| it.starts_with("anyone on fibre") && it.contains("2001:db8:20::80")),
        "{access:#?}"
    );
}

#[test]
fn widened_port_forward_is_reported_as_gained_access_on_each_public_address() {
    let access = review_office_change(&["service web transport tcp port-range 81 end-port 81"])
        .access_changes
        .join("\n");
    for part in [
        "anyone on fibre",
        "gain TCP 81 to",
        "the leased address of cable and 203.0.113.1",
        "forwarded to 198.19.20.80:8080",
    ] {
        assert!(
            access.contains(part) && !access.contains("lose"),
            "{access}"
        );
    }
}

#[test]
fn review_names_a_host_that_loses_access() {
    let mut lines = firewall_rule_lines(10, &["source tv", "destination !router", "action reject"]);
    lines.push("host tv mac-address 02:00:00:00:00:07".to_owned());
    let review = review_office_change(&lines);
    assert_eq!(review.problems, []);
    let names_host = |it: &String| it.contains("host tv at 02:00:00:00:00:07");
    let changes = review.access_changes;
    assert!(
        !changes.is_empty() && changes.iter().all(names_host),
        "{changes:#?}"
    );
}

#[test]
fn address_that_stands_for_a_host_stays_in_the_ranges_of_a_review() {
    let lines = [
        firewall_rule_lines(10, &["source tv", "destination !router", "action reject"]),
        firewall_rule_lines(11, &["destination 198.51.100.70", "action reject"]),
        firewall_rule_lines(
            12,
            &[
                "tenant servers",
                "destination subnet:guest",
                "destination !tv",
                "action allow",
            ],
        ),
        vec!["host tv mac-address 02:00:00:00:00:07".to_owned()],
    ];
    let changes = review_office_change(&lines.concat()).access_changes;
    assert!(!changes.concat().contains(".253"), "{changes:#?}");
    let excepted = "to 198.19.30.0/24 without host tv at 02:00:00:00:00:07";
    assert!(
        changes.iter().any(|it| it.ends_with(excepted)),
        "{changes:#?}"
    );
}

#[test]
fn review_names_fetched_address_sets_and_truncates_long_change_lists() {
    let mut lines = firewall_rule_lines(10, &["tenant guest", "destination listed", "action drop"]);
    lines.push("address-set listed url https://lists.example/drop.txt".to_owned());
    let review = review_office_change(&lines);
    assert_eq!(review.problems, []);
    assert!(
        review
            .access_changes
            .iter()
            .all(|it| it.contains("the fetched members of listed")),
        "{:?}",
        review.access_changes
    );
    assert!(!review.access_changes.is_empty());
    let many = (1..200).flat_map(|it| {
        firewall_rule_lines(
            it,
            &[
                &format!("destination 198.51.100.{it}"),
                &format!("destination-port {it}"),
                "action drop",
            ],
        )
    });
    assert_eq!(
        review_office_change(&many.collect::<Vec<_>>())
            .access_changes
            .len(),
        MAX_LISTED_ITEMS + 1
    );
}

#[test]
fn firewall_rules_that_cannot_match_cause_warnings() {
    let shadowed = [
        firewall_rule_lines(10, &["destination 198.51.100.0/25", "action drop"]),
        firewall_rule_lines(20, &["destination 198.51.100.128/25", "action drop"]),
        firewall_rule_lines(30, &["destination 198.51.100.0/24", "action allow"]),
    ];
    assert_only_problem(
        &review_office_change(&shadowed.concat()),
        &["warning", "rule 30", "earlier rules such as 10"],
    );
    for impossible in [
        ["source 192.0.2.11", "destination ::/0"],
        ["tenant guest", "ingress-interface staff"],
    ] {
        let lines = [
            firewall_rule_lines(10, &impossible),
            firewall_rule_lines(10, &["action drop"]),
        ]
        .concat();
        assert_only_problem(
            &review_office_change(&lines),
            &["rule 10", "no flow that can arrive"],
        );
    }
    let closed = firewall_rule_lines(
        10,
        &[
            "destination router",
            "destination-port 4444",
            "action allow",
        ],
    );
    assert_only_problem(
        &review_office_change(&closed),
        &["rule 10", "allows nothing"],
    );
}

#[test]
fn services_with_shadowed_access_policies_or_wrong_routes_cause_warnings() {
    let any = [
        "service internet access-policy guest permission deny",
        "service internet access-policy 198.19.30.5 permission allow",
    ];
    assert_only_problem(
        &review_office_change(&any),
        &["service internet", "'allow 198.19.30.5/32' can never match"],
    );
    let partner = [
        "service partner address 198.51.100.0/24",
        "service partner access-policy staff permission allow",
        "router pair service-route partner service-name partner",
    ];
    let by_fibre = "router pair service-route partner next-hop a fibre";
    assert_eq!(
        review_office_change(&[&partner[..], &[by_fibre]].concat()).problems,
        []
    );
    let inner = [
        &["service partner address 198.19.20.80"],
        &partner[1..],
        &[by_fibre],
    ]
    .concat();
    let problems = review_office_change(&inner).problems;
    assert!(problems[0].is_error() && problems[0].reason.contains("interface servers"));
    assert!(problems[1].reason.contains("leads to an uplink") && problems.len() == 2);
    let unrouted = [
        &["service partner address 2001:db8:99::/48"],
        &partner[1..],
        &["router pair service-route partner use-learned-routes true"],
    ]
    .concat();
    assert_only_problem(
        &review_office_change(&unrouted),
        &["service partner", "usable route"],
    );
}

#[test]
fn access_loss_message_merges_tenants_and_lists_the_ports_still_allowed() {
    let mut lines = firewall_rule_lines(
        10,
        &[
            "destination listed",
            "protocol tcp",
            "destination-port !80",
            "destination-port !443",
            "action drop",
        ],
    );
    lines.push("address-set listed host-name ads.example".to_owned());
    assert_eq!(
        review_office_change(&lines).access_changes,
        ["guest, servers and staff lose TCP (not 80 and 443) to the fetched members of listed"]
    );
}

#[test]
fn rule_that_blocks_ssh_to_the_router_causes_a_lockout_warning() {
    assert_only_problem(
        &review_office_change(&firewall_rule_lines(
            10,
            &["destination router", "action drop"],
        )),
        &["warning", "locks staff out of ssh"],
    );
}

#[test]
fn violated_firewall_assertion_is_an_error_with_an_example_flow() {
    let assertion = |reaches: &str, more: &[&str]| {
        let lines = ["tenant guest", &format!("reaches {reaches}")]
            .map(str::to_owned)
            .into_iter();
        lines
            .chain(more.iter().map(ToString::to_string))
            .map(|it| format!("firewall assertion it {it}"))
            .collect::<Vec<_>>()
    };
    let isolated = assertion("never", &["destination subnet:staff"]);
    assert_eq!(review_office_change(&isolated).problems, []);
    let opened = [
        isolated,
        firewall_rule_lines(
            5,
            &[
                "destination 192.0.2.50",
                "destination-port 631",
                "action allow",
            ],
        ),
    ]
    .concat();
    assert_only_problem(
        &review_office_change(&opened),
        &[
            "error",
            "assertion it",
            "(tenant guest, interface guest) to 192.0.2.50:631",
            "firewall rule 5",
        ],
    );
    assert_only_problem(
        &review_office_change(&assertion("never", &["destination subnet:servers"])),
        &["error", "forwarded to 198.19.20.80:8080", "service web"],
    );
    let online = assertion("always", &["destination 198.51.100.7", "protocol tcp"]);
    assert_eq!(review_office_change(&online).problems, []);
    let backup_closed = [
        online,
        firewall_rule_lines(5, &["egress-interface cable", "action drop"]),
    ]
    .concat();
    assert_only_problem(
        &review_office_change(&backup_closed),
        &["error", "refused by firewall rule 5"],
    );
    assert_only_problem(
        &review_office_change(&assertion("never", &["destination 192.0.2.1"])),
        &["warning", "destination router"],
    );
}

//! Reviews of changes to the example configurations.

use super::*;

const OFFICE: &str = include_str!("../../../proto/config/examples/office.conf");

/// The office without its assertions, and with more lines.
fn office(lines: &[&str]) -> Valid {
    let mut candidate = config::parse(OFFICE).unwrap();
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

fn rule(number: u32, settings: &[&str]) -> Vec<String> {
    settings
        .iter()
        .map(|it| format!("firewall rule {number} {it}"))
        .collect()
}

fn change(lines: &[impl AsRef<str>]) -> Review {
    let lines: Vec<_> = lines.iter().map(AsRef::as_ref).collect();
    review(Some(&office(&[])), &office(&lines), None)
}

/// Asserts that the review has exactly one problem, with each of `parts` in its text.
#[track_caller]
fn only_problem(review: &Review, parts: &[&str]) {
    let texts: Vec<_> = review.problems.iter().map(ToString::to_string).collect();
    assert!(
        matches!(&texts[..], [text] if parts.iter().all(|it| text.contains(it))),
        "{texts:#?}"
    );
}

#[test]
fn the_examples_have_no_problems_and_no_change_against_themselves() {
    for text in [
        OFFICE,
        include_str!("../../../proto/config/examples/site.conf"),
        include_str!("../../../proto/config/examples/pair.conf"),
        include_str!("../../../proto/config/examples/dual-router.conf"),
        include_str!("../../../proto/config/examples/peers.conf"),
    ] {
        let valid = config::check(&config::secrets::fill_placeholders(&config::secrets::hide(
            text,
        )))
        .unwrap();
        let Review { access, problems } = review(Some(&valid), &valid, None);
        assert_eq!((access, problems), (Vec::new(), Vec::new()));
    }
}

#[test]
fn gains_and_losses_name_senders_ports_and_destinations() {
    let ssh = [
        "tenant guest",
        "destination 192.0.2.0/24",
        "egress-interface staff",
        "protocol tcp",
        "destination-port 22",
        "action allow",
    ];
    assert_eq!(
        change(&rule(10, &ssh)).access,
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
        change(&rule(10, &mail)).access,
        ["staff (192.0.2.11) loses TCP 25 to 198.51.100.0/24"]
    );
    let backup = [
        "tenant guest",
        "egress-interface cable",
        "destination 198.51.100.7",
        "action drop",
    ];
    assert_eq!(
        change(&rule(10, &backup)).access,
        ["guest loses all traffic to 198.51.100.7 through cable, but another path stays open"]
    );
}

#[test]
fn a_narrower_service_shows_who_loses_its_destination() {
    let review = change(&[
        "service lobby address 198.19.20.80",
        "service lobby access-policy guest permission allow",
        "router pair service-route lobby service-name lobby",
        "router pair service-route lobby use-learned-routes true",
    ]);
    assert_eq!(
        review.access,
        [
            "guest gains all traffic to 198.19.20.80",
            "staff loses all traffic to 198.19.20.80"
        ]
    );
}

#[test]
fn access_to_a_new_network_is_a_gain_although_its_addresses_led_to_the_uplink_before() {
    let vlan = ["vlan 40", "address 198.19.40.1 prefix-length 24"];
    let vlan = vlan.map(|it| {
        format!("router pair node a device-interface trunk network-interface cameras {it}")
    });
    let transit = |lines: &[String]| {
        let mut access = change(lines).access;
        access.retain(|it| !it.contains("the router") && !it.starts_with("anyone on cameras"));
        access
    };
    assert_eq!(transit(&vlan), [""; 0]);
    let connected = [
        vlan.into(),
        rule(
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
fn senders_that_are_new_on_an_uplink_are_a_gain() {
    let open = rule(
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
    let without_ipv6 = office(&[
        &format!("delete {wan}"),
        "delete router pair service-route internet6",
    ]);
    let access = review(Some(&without_ipv6), &office(&open), None).access;
    assert!(
        access
            .iter()
            .any(|it| it.starts_with("anyone on fibre") && it.contains("2001:db8:20::80")),
        "{access:#?}"
    );
}

#[test]
fn a_widened_port_forward_is_a_gain_on_each_public_address() {
    let access = change(&["service web transport tcp port-range 81 end-port 81"])
        .access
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
fn fetched_sets_are_named_and_long_lists_are_cut() {
    let mut lines = rule(10, &["tenant guest", "destination listed", "action drop"]);
    lines.push("address-set listed url https://lists.example/drop.txt".to_owned());
    let review = change(&lines);
    assert_eq!(review.problems, []);
    assert!(
        review
            .access
            .iter()
            .all(|it| it.contains("the fetched members of listed")),
        "{:?}",
        review.access
    );
    assert!(!review.access.is_empty());
    let many = (1..200).flat_map(|it| {
        rule(
            it,
            &[
                &format!("destination 198.51.100.{it}"),
                &format!("destination-port {it}"),
                "action drop",
            ],
        )
    });
    assert_eq!(change(&many.collect::<Vec<_>>()).access.len(), LISTED + 1);
}

#[test]
fn rules_that_cannot_match_are_warnings() {
    let shadowed = [
        rule(10, &["destination 198.51.100.0/25", "action drop"]),
        rule(20, &["destination 198.51.100.128/25", "action drop"]),
        rule(30, &["destination 198.51.100.0/24", "action allow"]),
    ];
    only_problem(
        &change(&shadowed.concat()),
        &["warning", "rule 30", "earlier rules such as 10"],
    );
    for impossible in [
        ["source 192.0.2.11", "destination ::/0"],
        ["tenant guest", "ingress-interface staff"],
        ["source router", "destination 198.51.100.7"],
        ["protocol icmp", "icmp-type time-exceeded"],
    ] {
        let lines = [rule(10, &impossible), rule(10, &["action drop"])].concat();
        only_problem(&change(&lines), &["rule 10", "no flow that can arrive"]);
    }
    let closed = rule(
        10,
        &[
            "destination router",
            "destination-port 4444",
            "action allow",
        ],
    );
    only_problem(&change(&closed), &["rule 10", "allows nothing"]);
}

#[test]
fn surprising_services_are_warnings() {
    let any = [
        "service internet access-policy guest permission deny",
        "service internet access-policy 0.0.0.0/0 permission allow",
    ];
    only_problem(
        &change(&any),
        &["service internet", "'deny guest' can never match"],
    );
    let partner = [
        "service partner address 198.51.100.0/24",
        "service partner access-policy staff permission allow",
        "router pair service-route partner service-name partner",
    ];
    let by_fibre = "router pair service-route partner next-hop a fibre";
    let lifted = [
        &partner[..],
        &[
            by_fibre,
            "service internet access-policy 192.0.2.11 permission deny",
        ],
    ]
    .concat();
    only_problem(
        &change(&lifted),
        &[
            "service partner",
            "lifts 'deny 192.0.2.11/32' of service internet",
        ],
    );
    assert_eq!(change(&[&partner[..], &[by_fibre]].concat()).problems, []);
    let inner = [
        &["service partner address 198.19.20.80"],
        &partner[1..],
        &[by_fibre],
    ]
    .concat();
    only_problem(&change(&inner), &["service partner", "leads to an uplink"]);
    let unrouted = [
        &["service partner address 2001:db8:99::/48"],
        &partner[1..],
        &["router pair service-route partner use-learned-routes true"],
    ]
    .concat();
    only_problem(&change(&unrouted), &["service partner", "usable route"]);
    let joined = [
        "service inside enabled false",
        "delete router pair service-route internet6 next-hop a fibre",
        "router pair service-route internet6 use-learned-routes true",
    ];
    only_problem(
        &change(&joined),
        &["service internet6", "reaches the network of tenant"],
    );
}

#[test]
fn a_rule_for_the_public_side_of_a_port_forward_is_a_warning() {
    let closing = |address: &str, port: u16| {
        let settings = [
            "ingress-interface fibre",
            &format!("destination {address}"),
            &format!("destination-port {port}"),
            "action drop",
        ];
        change(&rule(10, &settings))
    };
    for address in ["203.0.113.1", "198.19.20.80"] {
        only_problem(
            &closing(address, 80),
            &[
                "rule 10",
                "destination 198.19.20.80 and destination-port 8080",
            ],
        );
    }
    assert_eq!(closing("198.19.20.80", 8080).problems, []);
}

#[test]
fn a_sentence_names_each_sender_once_and_the_few_ports_that_remain() {
    let mut lines = rule(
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
        change(&lines).access,
        ["guest, servers and staff lose TCP (not 80 and 443) to the fetched members of listed"]
    );
}

#[test]
fn losing_ssh_is_a_warning() {
    only_problem(
        &change(&rule(10, &["destination router", "action drop"])),
        &["warning", "locks staff out of ssh"],
    );
}

#[test]
fn a_broken_assertion_is_an_error_with_an_example() {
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
    assert_eq!(change(&isolated).problems, []);
    let opened = [
        isolated,
        rule(
            5,
            &[
                "destination 192.0.2.50",
                "destination-port 631",
                "action allow",
            ],
        ),
    ]
    .concat();
    only_problem(
        &change(&opened),
        &[
            "error",
            "assertion it",
            "(tenant guest, interface guest) to 192.0.2.50:631",
            "firewall rule 5",
        ],
    );
    only_problem(
        &change(&assertion("never", &["destination subnet:servers"])),
        &["error", "forwarded to 198.19.20.80:8080", "service web"],
    );
    let online = assertion("always", &["destination 198.51.100.7", "protocol tcp"]);
    assert_eq!(change(&online).problems, []);
    let backup_closed = [online, rule(5, &["egress-interface cable", "action drop"])].concat();
    only_problem(
        &change(&backup_closed),
        &["error", "refused by firewall rule 5"],
    );
    only_problem(
        &change(&assertion("never", &["destination 192.0.2.1"])),
        &["warning", "destination router"],
    );
}

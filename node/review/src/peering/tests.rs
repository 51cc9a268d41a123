//! One faulty change of the shared-key example for each warning.

use crate::review_config;

const EXAMPLE: &str = include_str!("../../../../proto/config/examples/peers-shared-key.conf");
const ENCRYPTED: &str = "service files security sites";

/// The example after the edits `lines`. `BRANCH-WAN` and the like stand for the network-interfaces.
fn config_with(lines: &[&str]) -> config::Valid {
    let mut candidate = config::parse(&EXAMPLE.replace("replace-me", &"5e".repeat(32))).unwrap();
    for line in lines {
        let mut line = line.strip_prefix("delete ").map_or_else(
            || format!("config authority {line}"),
            |it| format!("delete config authority {it}"),
        );
        for (router, port) in [
            ("branch", "wan"),
            ("branch", "lan"),
            ("hub", "wan"),
            ("hub", "lan"),
        ] {
            let path =
                format!("router {router} node a device-interface {port} network-interface {port}");
            line = line.replace(&format!("{router}-{port}").to_uppercase(), &path);
        }
        candidate
            .apply(&config::edit::Edit::read(&line).unwrap())
            .unwrap();
    }
    candidate.validate().unwrap()
}

fn warnings_with(lines: &[&str]) -> Vec<String> {
    let problems = review_config(None, &config_with(lines), None).problems;
    problems.iter().map(ToString::to_string).collect()
}

#[track_caller]
fn assert_warns(lines: &[&str], text: &str) {
    let warnings = warnings_with(lines);
    assert!(
        warnings.iter().any(|it| it.contains(text)),
        "{text}: {warnings:#?}"
    );
}

#[test]
fn working_configurations_get_no_warning() {
    let permitted = [
        "router hub peer branch tenant staff",
        "router hub peer branch prefix 192.0.2.0/24",
        ENCRYPTED,
    ];
    let outbound = ["BRANCH-WAN neighborhood internet peer-connectivity outbound-only"];
    let internet = [
        ENCRYPTED,
        "service files address 0.0.0.0/0",
        "HUB-WAN source-nat true",
        "router hub routing default-instance static-route 0.0.0.0/0 1 next-hop 198.51.100.1",
    ];
    for lines in [&[ENCRYPTED][..], &permitted, &outbound, &internet] {
        assert_eq!(warnings_with(lines), [""; 0], "{lines:?}");
    }
}

#[test]
fn paths_that_cannot_come_up_get_a_warning() {
    let alone = [
        "delete BRANCH-WAN neighborhood internet",
        "delete HUB-WAN neighborhood internet",
    ];
    let with = |more: &[&'static str]| [&alone[..], more].concat();
    assert_warns(
        &with(&["BRANCH-WAN adjacency 198.51.100.2 hub"]),
        "router hub has no IPv4 path back",
    );
    let learning = with(&[
        "BRANCH-WAN adjacency 0.0.0.0 hub",
        "HUB-WAN adjacency 0.0.0.0 branch",
    ]);
    assert_warns(&learning, "both routers wait to learn");
    assert_warns(
        &with(&["BRANCH-WAN adjacency 0.0.0.0 hub peer-connectivity outbound-only"]),
        "no address to send to",
    );
    let outbound = [
        "BRANCH-WAN neighborhood internet peer-connectivity outbound-only",
        "HUB-WAN neighborhood internet peer-connectivity outbound-only",
    ];
    assert_warns(&outbound, "both routers are outbound-only");
    let other_key = [
        "security other key 1 secret another-secret-of-enough-length",
        "HUB-WAN inter-router-security other",
    ];
    assert_warns(&other_key, "other keys or settings");
}

#[test]
fn services_that_cannot_cross_between_peers_get_a_warning() {
    assert_warns(
        &["service files ip-protocol 47"],
        "peers carry no IP protocol 47",
    );
    let back = [
        "delete router hub service-route files use-learned-routes",
        "router hub service-route files peer branch",
    ];
    assert_warns(&back, "only pass it to each other");
    assert_warns(
        &["router hub peer branch prefix 198.18.0.0/24"],
        "does not permit the prefix 192.0.2.0/24",
    );
    assert_warns(
        &[
            "tenant guest description visitors",
            "router hub peer branch tenant guest",
        ],
        "does not permit the tenant staff",
    );
    assert_warns(
        &["router branch peer hub prefix 198.18.0.0/24"],
        "none of its addresses is in a prefix",
    );
    let never = [
        "BRANCH-WAN neighborhood internet vector lte",
        "service-policy resilient vector lte never true",
    ];
    assert_warns(&never, "excludes the vectors of all paths");
    assert_warns(
        &[
            "service files address 2001:db8:4::/64",
            "BRANCH-WAN mtu 1300",
        ],
        "needs an MTU of 1353",
    );
    let rule = [
        "router hub nat-rule 10 action source-nat",
        "router hub nat-rule 10 egress-interface lan",
    ];
    assert_warns(&rule, "nat-rule 10 does not translate");
}

#[test]
fn addresses_and_ports_that_conflict_with_a_peer_get_a_warning() {
    assert_warns(
        &["router hub peer branch prefix 198.19.0.128/25"],
        "is in the local subnet 198.19.0.0/24",
    );
    assert_warns(
        &["service files address 192.0.2.64/26"],
        "192.0.2.64/26 is in the local subnet",
    );
    assert_warns(
        &["BRANCH-LAN address 198.19.0.2 prefix-length 24"],
        "cannot tell the sites apart",
    );
    let forward = |ports| {
        [
            "service game address 198.51.100.2",
            "service game scope public",
            "router hub service-route game service-name game",
            "router hub service-route game nat-target 198.19.0.10",
            ports,
        ]
    };
    assert_warns(
        &forward("service game transport udp port-range 1280"),
        "forwards UDP port 1280",
    );
    assert_warns(
        &forward("service game transport tcp port-range 20000 end-port 30000"),
        "forwards waypoint ports",
    );
    assert_eq!(
        warnings_with(&forward("service game transport tcp port-range 1280")),
        [""; 0]
    );
}

#[test]
fn gaps_in_the_protection_of_an_encrypted_service_are_refused_or_closed() {
    assert_warns(
        &[ENCRYPTED, "HUB-WAN adjacency 203.0.113.77 shop"],
        "error: authority router hub peer shop: its networks are unknown",
    );
    let narrower = [
        ENCRYPTED,
        "service web address 198.19.0.10",
        "service web access-policy staff permission allow",
        "router branch service-route web service-name web",
        "router branch service-route web peer hub",
    ];
    let valid = config_with(&narrower);
    let (authority, branch) = (valid.authority(), valid.router("branch").unwrap());
    let web = authority
        .services
        .iter()
        .find(|it| it.name.as_str() == "web");
    assert!(plan::peers::is_encrypted(authority, branch, web.unwrap()));
    assert_warns(
        &[
            ENCRYPTED,
            "router branch service-route files next-hop a wan",
        ],
        "error: authority router branch service-route files: service files is encrypted",
    );
    assert_warns(
        &[
            ENCRYPTED,
            "router branch dns domain corp.example server 198.19.0.53",
        ],
        "DNS server 198.19.0.53",
    );
}

#[test]
fn encrypted_service_with_only_a_default_route_gets_a_warning() {
    let elsewhere = |prefix| {
        [
            ENCRYPTED,
            "delete service files address",
            prefix,
            "HUB-WAN source-nat true",
            "router hub routing default-instance static-route 0.0.0.0/0 1 next-hop 198.51.100.1",
        ]
    };
    assert_warns(
        &elsewhere("service files address 198.18.7.0/24"),
        "would send it to the WAN in the clear",
    );
    assert_warns(
        &[
            &elsewhere("service files address 2001:db8:7::/48")[..],
            &[
                "HUB-LAN address 2001:db8:4::1 prefix-length 64",
                "HUB-WAN address 2001:db8:3::2 prefix-length 64",
                "router hub routing default-instance static-route ::/0 1 next-hop 2001:db8:3::1",
            ],
        ]
        .concat(),
        "would send it to the WAN in the clear",
    );
}

//! Tests of security policies, adjacencies and neighborhoods.

use config::edit::{Edit, Path, diff};
use config::valid::{Delivery, SessionRecovery};

use crate::rules::support::Site;

const WAN: &str = "device-interface wan network-interface wan";
const SECRET: &str = "secret 0123456789abcdefghijklmn";

fn on_both(site: Site, line: &str) -> Site {
    site.with(&format!("A {WAN} {line}"))
        .with(&format!("B {WAN} {line}"))
}

fn secured() -> Site {
    let site = Site::baseline().with(&format!("authority security lab key 1 {SECRET}"));
    on_both(site, "inter-router-security lab")
}

fn with_hub(site: Site) -> Site {
    on_both(site, "adjacency 203.0.113.9 hub cost 5").replacing(
        "R service-route internet use-learned",
        "R service-route internet peer hub peer hub",
    )
}

#[test]
fn peer_route_needs_an_adjacency_with_a_security_policy() {
    let valid = with_hub(secured()).assert_valid();
    let router = &valid.routers()[0];
    assert_eq!(
        router.service_routes[0].delivery,
        Delivery::Peers(vec!["hub".into()])
    );
    let paths = router
        .adjacencies
        .iter()
        .map(|it| format!("{} {} {}", it.via.node, it.local, it.cost));
    assert_eq!(
        paths.collect::<Vec<_>>(),
        ["a 203.0.113.1 5", "b 203.0.113.1 5"]
    );
    assert_eq!(
        valid.authority().session_recovery,
        SessionRecovery::PacketBased
    );
    assert!(!format!("{valid:?}").contains("abcdefgh"));

    let [a, b] = ["a", "b"].map(|node| format!(" node {node} {WAN}"));
    with_hub(Site::baseline()).assert_errors(&[
        (&a, "no inter-router-security"),
        (&b, "no inter-router-security"),
    ]);
    with_hub(secured())
        .with("R service-route internet peer other peer other")
        .assert_errors(&[(
            " service-route internet peer other",
            "has a path to this peer",
        )]);
    with_hub(secured())
        .with("R service-route internet use-learned-routes true")
        .assert_errors(&[(" service-route internet", "use-learned-routes and peer")]);
}

#[test]
fn adjacency_must_name_another_router_at_a_usable_address() {
    for (key, reason) in [
        ("203.0.113.9 pair", "this router itself"),
        ("192.0.2.1 hub", "one of this router"),
        ("224.0.0.1 hub", "no router can have"),
        ("2001:db8::1 hub", "no address of the peer's family"),
    ] {
        let [a, b] = ["a", "b"].map(|node| format!(" node {node} {WAN} adjacency {key}"));
        on_both(secured(), &format!("adjacency {key} cost 1"))
            .assert_errors(&[(&a, reason), (&b, reason)]);
    }
}

#[test]
fn security_policy_needs_long_keys_and_an_existing_send_key() {
    let security = "authority security lab";
    let with = |line: &str| secured().with(&format!("{security} {line}"));
    with("key 2 secret short").assert_errors(&[(&format!("{security} key 2"), "fewer than 24")]);
    with("send-key 2").assert_errors(&[(&format!("{security} send-key"), "no key with this id")]);
    Site::baseline()
        .with(&format!("{security} encrypt false"))
        .assert_errors(&[(security, "no key")]);
    let signs = |site: Site| site.assert_valid().authority().securities[0].keys[0].0;
    let two = || with(&format!("key 7 {SECRET}"));
    assert_eq!(
        [
            signs(two()),
            signs(two().with(&format!("{security} send-key 7")))
        ],
        [1, 7]
    );
}

#[test]
fn max_loss_is_a_percentage_with_up_to_two_decimals() {
    let policy = "authority service-policy voice";
    let site = |loss| {
        Site::baseline()
            .with("authority service internet service-policy voice")
            .with(&format!("{policy} path-quality-filter true"))
            .with(&format!("{policy} max-loss {loss}"))
    };
    let hundredths = |loss| {
        site(loss).assert_valid().authority().service_policies[0]
            .paths
            .limits
            .unwrap()
            .loss
    };
    assert_eq!(
        ["0.5", "0.05", "2", "100.00"].map(hundredths),
        [50, 5, 200, 10_000]
    );
    for wrong in ["100.01", "0.005", ".5", "1.", "+1", "700"] {
        site(wrong).assert_errors(&[(&format!("{policy} max-loss"), "not a percentage")]);
    }
}

#[test]
fn a_neighborhood_gives_a_spoke_a_path_to_its_hub_and_none_to_another_spoke() {
    let example = include_str!("../../examples/peers.conf");
    assert!(
        config::check(example).is_err(),
        "everybody knows its secret"
    );
    let example = example.replace("secret replace-me", SECRET);
    let valid = config::check(&example).unwrap();
    assert_eq!(valid.warnings(), []);
    let paths = valid
        .routers()
        .iter()
        .flat_map(|router| &router.adjacencies);
    let paths: Vec<_> = paths
        .map(|it| format!("{} {}", it.peer, it.remote))
        .collect();
    assert_eq!(paths, ["hub 198.51.100.2", "branch 198.51.100.1"]);
    let problems = config::check(&example.replace("topology  hub", "topology  spoke")).unwrap_err();
    assert!(
        problems[0].reason.contains("has a path to this peer"),
        "{problems:?}"
    );
}

#[test]
fn overridden_adjacency_applies_to_both_nodes_and_ignores_neighborhood_changes() {
    const HUB: &str = "authority router hub node h device-interface wan";
    let site = on_both(
        on_both(secured(), "neighborhood net cost 7"),
        "neighborhood net bfd multiplier 5",
    );
    let hub = [
        "global-id 1",
        "address 198.51.100.2 prefix-length 24",
        "inter-router-security lab",
        "neighborhood net topology hub",
        "neighborhood net port-range start-port 2000",
    ];
    let site = hub.iter().fold(site, |site, line| {
        site.with(&format!("{HUB} network-interface wan {line}"))
    });
    let mut tree = site.with(&format!("{HUB} interface-name wan0")).candidate();
    let paths =
        |tree: &config::Candidate| tree.validate().unwrap().routers()[0].adjacencies.clone();
    let (before, node) = (
        paths(&tree),
        Edit::read("authority router pair node a").unwrap(),
    );
    let lines = diff(&config::Candidate::default(), &tree.generated(node.path()));
    let place = format!("config authority router pair node a {WAN} adjacency 198.51.100.2 hub");
    assert_eq!(
        lines
            .iter()
            .map(|it| it.edit.to_string())
            .collect::<Vec<_>>(),
        [
            format!("{place} cost 7"),
            format!("{place} port-range start-port 2000"),
            format!("{place} bfd multiplier 5")
        ]
    );

    let (bare, mut typed) = (Edit::read(&place).unwrap(), tree.clone());
    typed.apply(&bare).unwrap();
    assert!(
        typed.override_generated(node.path()).is_empty(),
        "typed with its defaults"
    );
    assert_eq!(typed.override_generated(bare.path()).len(), 2);
    assert_eq!(tree.override_generated(node.path()).len(), 2);
    assert_eq!(tree, typed);
    assert!(
        tree.generated(node.path()).is_empty() && tree.override_generated(node.path()).is_empty()
    );
    assert!(
        !tree.generated(&Path::default()).is_empty(),
        "the hub's own"
    );
    for node in ["a", "b"] {
        let dearer = format!("authority router pair node {node} {WAN} neighborhood net cost 8");
        tree.apply(&Edit::read(&dearer).unwrap()).unwrap();
    }
    assert_eq!((before.len(), paths(&tree)), (2, before));
}

#[test]
fn waypoint_port_range_needs_at_least_512_ports() {
    const RANGE: &str = "adjacency 203.0.113.9 hub port-range";
    let site = |last: u16| on_both(with_hub(secured()), &format!("{RANGE} end-port {last}"));
    assert_eq!(
        site(16_895).assert_valid().routers()[0].adjacencies[0].ports,
        16_384..=16_895
    );
    let [a, b] = ["a", "b"].map(|node| format!(" node {node} {WAN} {RANGE}"));
    for last in [16_894, 2_000] {
        site(last).assert_errors(&[(&a, "fewer than 512"), (&b, "fewer than 512")]);
    }
}

//! Tests of security policies, adjacencies and neighborhoods.

use config::edit::{Edit, Path, diff};
use config::valid::{ForwardingMethod, LostSessionDetection};

use crate::rules::support::TestConfig;

const WAN_PATH: &str = "device-interface wan network-interface wan";
const SAMPLE_SECRET_SETTING: &str = "secret 0123456789abcdefghijklmn";

fn with_wan_line(site: TestConfig, line: &str) -> TestConfig {
    site.with_line(&format!("A {WAN_PATH} {line}"))
        .with_line(&format!("B {WAN_PATH} {line}"))
}

fn site_with_security_policy() -> TestConfig {
    let site = TestConfig::baseline().with_line(&format!(
        "authority security lab key 1 {SAMPLE_SECRET_SETTING}"
    ));
    with_wan_line(site, "inter-router-security lab")
}

fn with_route_via_hub_router(site: TestConfig) -> TestConfig {
    with_wan_line(site, "adjacency 203.0.113.9 hub cost 5").with_lines_replaced(
        "R service-route internet use-learned",
        "R service-route internet peer hub peer hub",
    )
}

#[test]
fn peer_route_needs_an_adjacency_with_a_security_policy() {
    let valid = with_route_via_hub_router(site_with_security_policy()).assert_valid();
    let router = &valid.routers()[0];
    assert_eq!(
        router.service_routes[0].forwarding_method,
        ForwardingMethod::Peers(vec!["hub".into()])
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
        LostSessionDetection::PacketBased
    );
    assert!(!format!("{valid:?}").contains("abcdefgh"));

    let [a, b] = ["a", "b"].map(|node| format!(" node {node} {WAN_PATH}"));
    with_route_via_hub_router(TestConfig::baseline()).assert_errors(&[
        (&a, "no inter-router-security"),
        (&b, "no inter-router-security"),
    ]);
    with_route_via_hub_router(site_with_security_policy())
        .with_line("R service-route internet peer other peer other")
        .assert_errors(&[(
            " service-route internet peer other",
            "has a path to this peer",
        )]);
    with_route_via_hub_router(site_with_security_policy())
        .with_line("R service-route internet use-learned-routes true")
        .assert_valid();
}

#[test]
fn adjacency_must_name_another_router_at_a_usable_address() {
    for (key, reason) in [
        ("203.0.113.9 pair", "this router itself"),
        ("192.0.2.1 hub", "one of this router"),
        ("224.0.0.1 hub", "no router can have"),
        ("2001:db8::1 hub", "no address of the peer's family"),
    ] {
        let [a, b] = ["a", "b"].map(|node| format!(" node {node} {WAN_PATH} adjacency {key}"));
        with_wan_line(
            site_with_security_policy(),
            &format!("adjacency {key} cost 1"),
        )
        .assert_errors(&[(&a, reason), (&b, reason)]);
    }
}

#[test]
fn security_policy_needs_long_secrets_and_an_existing_signing_key() {
    let security = "authority security lab";
    let with = |line: &str| site_with_security_policy().with_line(&format!("{security} {line}"));
    with("key 2 secret short").assert_errors(&[(&format!("{security} key 2"), "fewer than 24")]);
    with("send-key 2").assert_errors(&[(&format!("{security} send-key"), "no key with this id")]);
    TestConfig::baseline()
        .with_line(&format!("{security} encrypt false"))
        .assert_valid();
    let signs = |site: TestConfig| {
        site.assert_valid().authority().security_policies[0].pre_shared_keys[0].0
    };
    let two = || with(&format!("key 7 {SAMPLE_SECRET_SETTING}"));
    assert_eq!(
        [
            signs(two()),
            signs(two().with_line(&format!("{security} send-key 7")))
        ],
        [1, 7]
    );
}

#[test]
fn max_loss_is_a_percentage_with_up_to_two_decimals() {
    let policy = "authority service-policy voice";
    let site = |loss| {
        TestConfig::baseline()
            .with_line("authority service internet service-policy voice")
            .with_line(&format!("{policy} path-quality-filter true"))
            .with_line(&format!("{policy} max-loss {loss}"))
    };
    let hundredths = |loss| {
        site(loss).assert_valid().authority().service_policies[0]
            .path_policy
            .quality_limits
            .unwrap()
            .loss_basis_points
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
    let example = include_str!("../../examples/peers-shared-key.conf");
    assert!(
        config::check(example).is_err(),
        "the example's secret is public"
    );
    let example = example.replace("secret replace-me", SAMPLE_SECRET_SETTING);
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
    const HUB_WAN_PATH: &str = "authority router hub node h device-interface wan";
    let site = with_wan_line(
        with_wan_line(site_with_security_policy(), "neighborhood net cost 7"),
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
        site.with_line(&format!("{HUB_WAN_PATH} network-interface wan {line}"))
    });
    let mut tree = site
        .with_line(&format!("{HUB_WAN_PATH} interface-name wan0"))
        .candidate();
    let paths =
        |tree: &config::Candidate| tree.validate().unwrap().routers()[0].adjacencies.clone();
    let before = paths(&tree);
    let node = Edit::read("authority router pair node a").unwrap();
    let generated = tree.generated_adjacency_config(node.path());
    let lines = diff(&config::Candidate::default(), &generated);
    let place =
        format!("config authority router pair node a {WAN_PATH} adjacency 198.51.100.2 hub");
    let edits: Vec<_> = lines.iter().map(|it| it.edit.to_string()).collect();
    assert_eq!(
        edits,
        [
            format!("{place} cost 7"),
            format!("{place} port-range start-port 2000"),
            format!("{place} bfd multiplier 5")
        ]
    );

    let (bare, mut typed) = (Edit::read(&place).unwrap(), tree.clone());
    typed.apply(&bare).unwrap();
    assert!(
        typed.make_adjacencies_explicit(node.path()).is_empty(),
        "typed with its defaults"
    );
    assert_eq!(typed.make_adjacencies_explicit(bare.path()).len(), 2);
    assert_eq!(tree.make_adjacencies_explicit(node.path()).len(), 2);
    assert_eq!(tree, typed);
    assert!(
        tree.generated_adjacency_config(node.path()).is_empty()
            && tree.make_adjacencies_explicit(node.path()).is_empty()
    );
    let remaining = tree.generated_adjacency_config(&Path::default());
    assert!(!remaining.is_empty(), "the hub's own");
    for node in ["a", "b"] {
        let dearer =
            format!("authority router pair node {node} {WAN_PATH} neighborhood net cost 8");
        tree.apply(&Edit::read(&dearer).unwrap()).unwrap();
    }
    assert_eq!((before.len(), paths(&tree)), (2, before));
}

#[test]
fn peer_path_port_range_needs_at_least_512_ports() {
    const PORT_RANGE_PATH: &str = "adjacency 203.0.113.9 hub port-range";
    let site = |last: u16| {
        with_wan_line(
            with_route_via_hub_router(site_with_security_policy()),
            &format!("{PORT_RANGE_PATH} end-port {last}"),
        )
    };
    assert_eq!(
        site(16_895).assert_valid().routers()[0].adjacencies[0].peer_port_range,
        16_384..=16_895
    );
    let [a, b] = ["a", "b"].map(|node| format!(" node {node} {WAN_PATH} {PORT_RANGE_PATH}"));
    for last in [16_894, 2_000] {
        site(last).assert_errors(&[(&a, "fewer than 512"), (&b, "fewer than 512")]);
    }
}

//! Tests the plans of the branch router in the peering example.

use super::*;

const BRANCH_WAN_PATH: &str = "router branch node a device-interface wan network-interface wan";

/// Validates the peering example with extra settings: `lines` below the authority, and the lines of `path` below
/// `block` of the branch router's WAN interface.
fn peering_config_with(lines: &str, block: &str, path: &str) -> Valid {
    let example = include_str!("../../../../proto/config/examples/peers-shared-key.conf")
        .replace("replace-me", &"k".repeat(32));
    let path = path
        .lines()
        .map(|line| format!("{BRANCH_WAN_PATH} {block} {}", line.trim()));
    let lines = lines.lines().map(|line| line.trim().to_owned());
    validated_with_lines(&example, &lines.chain(path).collect::<Vec<_>>())
}

fn svr_plan_of(valid: &Valid, router: &str) -> svr::Plan {
    let (router, node) = find_router_and_node(valid, router, "a").unwrap();
    super::super::peers::compile(valid.authority(), router, node)
}

#[test]
fn peer_path_takes_timers_vector_and_cost_from_its_neighborhood_or_adjacency() {
    let leaves = "vector lte
        cost 42
        bfd desired-tx-interval 111
        bfd required-min-rx-interval 222
        bfd multiplier 7
        bfd hold-down-time 33
        bfd link-test-interval 44
        bfd link-test-length 55";
    let timers = svr::PathTimers {
        desired_min_tx: Duration::from_millis(111),
        required_min_rx: Duration::from_millis(222),
        detect_mult: 7.try_into().unwrap(),
        hold_down: Duration::from_secs(33),
        test_interval: Duration::from_secs(44),
        probes_per_test: 55,
    };
    for (block, peer) in [
        ("neighborhood internet", "hub"),
        ("adjacency 198.51.100.9 third", "third"),
    ] {
        let plan = svr_plan_of(&peering_config_with("", block, leaves), "branch");
        let path = plan
            .paths
            .iter()
            .find(|it| it.peer.as_str().ends_with(peer))
            .unwrap();
        assert_eq!(
            (path.timers, &path.path_label, path.cost),
            (timers, &Some("lte".into()), 42),
            "{block}"
        );
    }
}

#[test]
fn hub_uses_the_spokes_external_nat_address_and_spokes_do_not_peer() {
    let valid = peering_config_with("", "", "");
    let remotes = svr_plan_of(&valid, "hub")
        .paths
        .into_iter()
        .map(|it| it.remote_ip.to_string());
    assert_eq!(remotes.collect::<Vec<_>>(), ["198.51.100.1"]);
    let text = config::render(
        &config::parse(include_str!(
            "../../../../proto/config/examples/peers-shared-key.conf"
        ))
        .unwrap(),
    );
    let spokes = text
        .replace("replace-me", &"k".repeat(32))
        .replace("topology  hub", "topology  spoke");
    assert!(
        !config::check(&spokes).is_ok_and(|valid| !svr_plan_of(&valid, "hub").paths.is_empty())
    );
}

#[test]
fn security_policy_signs_with_the_configured_send_key_and_secret() {
    let security = |secret: &str, lines: &str| {
        let lines = format!("security sites key 2 secret {}\n{lines}", secret.repeat(32));
        svr_plan_of(&peering_config_with(&lines, "", ""), "branch").paths[0]
            .security
            .clone()
    };
    let plain = security(
        "x",
        "security sites send-key 2\nsecurity sites encrypt false\nsecurity sites hmac-mode regular",
    );
    let usual = security("y", "security sites send-key 1");
    let marks = [&plain, &usual].map(|it| {
        (
            it.authentication_keys[0].0,
            it.encrypts_attributes,
            it.signatures_expire,
        )
    });
    assert_eq!(marks, [(2, false, false), (1, true, true)]);
    let signature = |security: &svr::SecurityPolicy, id| {
        let (_, key) = security
            .authentication_keys
            .iter()
            .find(|(its, _)| *its == id)
            .unwrap();
        let mut signed = b"anything".to_vec();
        key.sign(&mut signed, None);
        signed
    };
    assert_eq!(signature(&plain, 1), signature(&usual, 1));
    assert_ne!(signature(&plain, 2), signature(&usual, 2));
}

#[test]
fn service_policy_vectors_sla_limits_and_recovery_timeout_reach_the_plan() {
    let lines = "session-recovery-detection mode inactivity-based
        session-recovery-detection inactivity-timeout 17
        P path-quality-filter true
        P max-latency 11
        P max-jitter 22
        P max-loss 3.3
        P best-effort false
        P vector lte priority 5
        P vector dsl never true";
    let valid = peering_config_with(&lines.replace("P ", "service-policy resilient "), "", "");
    let timeout = svr::LostSessionDetection::InactivityBased(Duration::from_secs(17));
    assert_eq!(
        svr_plan_of(&valid, "branch").lost_session_detection,
        timeout
    );
    let preference = |valid: &Valid| {
        super::super::peers::path_preference(valid.authority(), &valid.authority().services[0], &[])
    };
    let sla = svr::Sla {
        max_latency: Duration::from_millis(11),
        max_jitter: Duration::from_millis(22),
        max_loss_basis_points: 330,
        allows_noncompliant_fallback: false,
    };
    assert_eq!(preference(&valid).sla, Some(sla));
    assert_eq!(
        preference(&valid).path_label_costs,
        [("lte".into(), Some(5)), ("dsl".into(), None)]
    );
    assert_eq!(preference(&peering_config_with("", "", "")).sla, None);
}

#[test]
fn neighborhood_sets_the_local_waypoint_limit_and_the_remote_port_range() {
    let leaves = "max-way-points 70000\nport-range start-port 2000\nport-range end-port 3000";
    let valid = peering_config_with("", "neighborhood internet", leaves);
    let limits = ["branch", "hub"].map(|router| {
        let path = &svr_plan_of(&valid, router).paths[0];
        (path.max_sessions, path.responder_ports.clone())
    });
    assert_eq!(limits, [(70_000, 16_384..=65_535), (50_000, 2_000..=3_000)]);
}

#[test]
fn only_a_router_with_a_private_key_recognizes_its_sessions() {
    let key = "router branch private-key AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";
    let valid = peering_config_with(key, "", "");
    let keys = ["branch", "hub"].map(|it| svr_plan_of(&valid, it).trust.session_uuid_key);
    assert_eq!(keys.map(|it| it.is_some()), [true, false]);
}

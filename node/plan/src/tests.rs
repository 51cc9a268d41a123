//! Tests that configuration leaves reach the plans. Every value differs from its default and from its
//! neighbours, so a dropped or swapped leaf fails a test.

mod delegation;
mod ipv6_uplink;
mod leases;
mod peers;

use std::sync::Arc;
use std::time::Duration;

use config::Valid;
use ha::placement::{FailbackPolicy, HourWindow};
use session::PolicyIngress;
use session::policy::{NextHop, ServiceRouting, Timeouts};
use types::{DropReason, Endpoint, Epoch, FlowKey, Giid, GroupId, Protocol};

use super::*;
use crate::test_support::{compile_first_node, first_node};

const SITE_CONFIG: &str = include_str!("../../../proto/config/examples/site.conf");

/// The example configuration with `lines` added below the authority. The prefix `R` expands to its router, and `N` to
/// each of its nodes.
fn site_config_with(lines: &str) -> Valid {
    let lines = lines
        .lines()
        .map(str::trim)
        .flat_map(|line| match line.strip_prefix("N ") {
            Some(rest) => vec![format!("R node a {rest}"), format!("R node b {rest}")],
            None => vec![line.to_owned()],
        });
    let lines = lines.map(|line| line.replacen("R ", "router pair ", 1));
    validated_with_lines(SITE_CONFIG, &lines.collect::<Vec<_>>())
}

fn validated_with_lines(example: &str, lines: &[String]) -> Valid {
    let lines = lines
        .iter()
        .flat_map(|line| ["config authority ", line, "\n"]);
    config::check(&(example.to_owned() + &lines.collect::<String>())).unwrap()
}

fn policy_of(valid: &Valid) -> session::Policy {
    let config = Operational::without_leases(Arc::new(valid.clone()));
    Arc::unwrap_or_clone(compile_first_node(&config).policy)
}

/// Evaluates the policy for a UDP packet received on the WAN interface, which has no tenant.
fn evaluate_wan_udp<'a>(
    policy: &'a session::Policy,
    from: &str,
    to: &str,
) -> Result<session::AllowVerdict<'a>, DropReason> {
    let [src, dst] = [from, to].map(|it| {
        let end: std::net::SocketAddr = it.parse().unwrap();
        Endpoint::new(end.ip(), end.port())
    });
    let ingress = PolicyIngress {
        interface: Giid(2),
        tenant: None,
    };
    let protocol = Protocol::UDP;
    evaluate_policy(policy, &ingress, &FlowKey { src, dst, protocol })
}

fn evaluate_policy<'a>(
    policy: &'a session::Policy,
    ingress: &PolicyIngress<'a>,
    key: &FlowKey,
) -> Result<session::AllowVerdict<'a>, DropReason> {
    let selection = policy.classify_flow(ingress, key);
    let flow = session::policy::Flow {
        ingress: ingress.interface,
        egress: None,
        tenant: selection.tenant,
        key: *key,
        facts: session::policy::FlowFacts::default(),
    };
    Ok(policy.authorize(selection, (&flow, key.dst), None, || true)?)
}

#[test]
fn service_scope_ports_gateway_and_timeouts_reach_the_policy() {
    let lines = "service s address 198.51.100.0/24
        service s transport udp port-range 100 end-port 200
        session-type t transport udp port-range 100 end-port 150
        session-type t timeout 7000
        session-type t initial-timeout 3000
        R service-route s service-name s
        R service-route s next-hop a wan gateway-ip 203.0.113.77
        R service-route s next-hop b wan gateway-ip 203.0.113.77";
    let of = |port| format!("198.51.100.1:{port}");
    let private = policy_of(&site_config_with(&format!(
        "{lines}\nservice s access-policy lan"
    )));
    assert_eq!(
        evaluate_wan_udp(&private, "203.0.113.9:1", &of(100)).err(),
        Some(DropReason::AccessDenied)
    );

    let public = policy_of(&site_config_with(&format!(
        "{lines}\nservice s scope public"
    )));
    let to = |port| evaluate_wan_udp(&public, "203.0.113.9:1", &of(port));
    let hop = NextHop {
        interface: Giid(2),
        gateway_v4: "203.0.113.77".parse().ok(),
        dhcp_lease_routes: std::collections::BTreeMap::new(),
        gateway_v6: None,
        pool: None,
    };
    let ServiceRouting::ServiceRoutes(set) = to(200).unwrap().service_routing else {
        panic!("the service has next hops")
    };
    assert_eq!(set.routes.len(), 1);
    assert_eq!(set.routes[0].next_hops, Some(vec![hop]));
    assert!(to(201).is_err());
    let timeouts = Timeouts {
        until_established_ms: 3_000,
        established_ms: 7_000,
    };
    assert_eq!(to(150).unwrap().timeouts, timeouts);
    assert_ne!(to(151).unwrap().timeouts, timeouts);
}

#[test]
fn tenant_is_selected_by_neighborhood_and_source_prefix() {
    let policy = policy_of(&site_config_with(
        "N device-interface wan network-interface wan neighborhood office
        tenant lan member office address 203.0.113.128/25",
    ));
    let tenant =
        |from| evaluate_wan_udp(&policy, from, "198.51.100.1:53").map(|it| it.tenant.cloned());
    assert_eq!(tenant("203.0.113.200:1"), Ok(Some("lan".into())));
    assert_eq!(tenant("203.0.113.100:1"), Err(DropReason::AccessDenied));
}

#[test]
fn vrrp_plan_has_the_configured_mac_garp_interval_and_tiebreaker() {
    let valid = site_config_with(
        "N device-interface lan shared-phys-address 02:00:00:00:00:63
        N device-interface wan vrrp use-physical-address true
        N device-interface lan vrrp max-garp-interval 77
        N device-interface wan vrrp max-garp-interval 77
        N device-interface lan vrrp use-uptime-tiebreaker true
        N device-interface wan vrrp use-uptime-tiebreaker true",
    );
    let bootstrap =
        config::bootstrap::read(include_str!("../../../proto/config/examples/node.toml")).unwrap();
    let (router, node) = first_node(&valid);
    let group = (GroupId::First, &router.redundancy_groups[0]);
    let (found, key) = (
        redundancy::DevicesByInterface::new(),
        wire::SharedHmacKey::default(),
    );
    let plan = redundancy::compile(
        &bootstrap,
        (router, node),
        group,
        &found,
        (Epoch::NONE, types::ClusterVersion::NEWEST_SUPPORTED),
        (None, &key),
    )
    .unwrap();
    assert!(plan.settings.uptime_tiebreaker);
    let members = plan.settings.members.iter().map(|it| {
        (
            it.mac.map(|mac| mac.to_string()),
            it.max_announcement_interval.as_secs(),
        )
    });
    let (lan, wan) = ((Some("02:00:00:00:00:63".to_owned()), 77), (None, 77));
    assert_eq!(
        members.collect::<Vec<_>>(),
        [lan.clone(), lan, wan.clone(), wan]
    );
}

#[test]
fn each_revert_policy_compiles_with_its_hold_time_and_window() {
    let window = FailbackPolicy::AtWindow(HourWindow {
        start_hour: 5,
        length_hours: 3,
    });
    for (lines, policy, seconds) in [
        ("never", FailbackPolicy::Never, 60),
        ("manual", FailbackPolicy::Manual, 60),
        ("immediate", FailbackPolicy::Immediate, 60),
        ("when-ready\nG hold-time 17", FailbackPolicy::WhenReady, 17),
        ("at-window\nG window-start 5\nG window-hours 3", window, 60),
    ] {
        let lines = format!("G policy {lines}").replace("G ", "R redundancy-group pair revert ");
        let revert = redundancy::failback_policy(
            &site_config_with(&lines).routers()[0].redundancy_groups[0],
        );
        assert_eq!(revert, Some((policy, Duration::from_secs(seconds))));
    }
}

#[test]
fn static_route_to_an_interface_compiles_to_an_on_link_target() {
    let valid = site_config_with(
        "R routing default-instance static-route 198.18.7.0/24 1 next-hop-interface a wan",
    );
    let (router, node) = first_node(&valid);
    let targets = routes::ConfiguredRouting::of(router, node)
        .plain_static_routes
        .into_iter()
        .map(|it| it.target);
    assert_eq!(
        targets.collect::<Vec<_>>(),
        [routing::StaticTarget::OnLink(Giid(2))]
    );
}

#[test]
fn websocket_limits_use_defaults_unless_configured() {
    use std::time::Duration;

    let limits = |settings: &str| {
        let lines = settings
            .split_terminator(',')
            .map(|it| format!("\nR system api {it}"));
        let valid = site_config_with(
            &lines.fold("R node a api-address 198.18.0.1".to_owned(), |all, it| {
                all + &it
            }),
        );
        management::api_settings(&valid.routers()[0], "a", None)
            .unwrap()
            .hub
            .limits
    };
    assert_eq!(limits(""), recovery::Limits::default());
    let settings = "session-recovery false,recovery-messages 111,recovery-size 2222,recovery-replication async,claim-wait 444,\
        recoveries-per-address 5,ping-interval 6,pong-timeout 7,queue-soft-limit 88,queue-hard-limit 999";
    let wanted = recovery::Limits {
        offers_recovery: false,
        buffers: recovery::BufferLimits {
            max_messages: 111,
            max_bytes: 2_222 << 10,
            lag_threshold_bytes: 88 << 10,
            disconnect_threshold_bytes: 999 << 10,
        },
        replication: recovery::ReplicationMode::Async,
        session_handover_timeout: Duration::from_millis(444),
        max_recoveries_per_address: 5,
        ping_interval: Duration::from_secs(6),
        idle_timeout: Duration::from_secs(13),
        ..recovery::Limits::default()
    };
    assert_eq!(limits(settings), wanted);
}

#[test]
fn api_telemetry_and_report_settings_reach_their_plans() {
    let lines = "R node a api-address 198.18.0.1
        R system api recovery-ttl 45
        R system api peer-ack-timeout 333
        R system api allowed-origin https://noc.example
        R system opentelemetry endpoint https://collector.example:4318
        R system opentelemetry ca-file /etc/noc.pem
        report r graph g metric /stats/system/cpu/usage
        report r graph g node-name b";
    for has_prometheus in [false, true] {
        let valid = site_config_with(&format!(
            "{lines}\nR system api prometheus {has_prometheus}"
        ));
        let router = &valid.routers()[0];
        let api = management::api_settings(router, "a", None).unwrap();
        let limits = api.hub.limits;
        assert_eq!(
            (
                limits.session_ttl.as_secs(),
                limits.peer_ack_timeout.as_millis()
            ),
            (45, 333)
        );
        assert_eq!(api.prometheus_enabled, has_prometheus);
        assert_eq!(api.allowed_origins.last().unwrap(), "https://noc.example");
        assert_eq!(
            management::collector_options(
                router.otlp_collector.as_ref().unwrap(),
                ::telemetry::Signal::Logs
            )
            .ca_file
            .unwrap(),
            "/etc/noc.pem"
        );
        let reports = management::saved_web_ui_reports(valid.authority());
        assert_eq!(reports[0].graphs[0].node_name.as_deref(), Some("b"));
    }
}

#[test]
fn an_ip_protocol_selects_a_service_and_a_session_type() {
    let policy = policy_of(&site_config_with(
        "service s address 198.51.100.0/24
         service s scope public
         service s ip-protocol 50 number 50
         session-type t ip-protocol 50 number 50
         session-type t timeout 7000",
    ));
    let timeout = |number| {
        let [src, dst] =
            [[203, 0, 113, 9], [198, 51, 100, 1]].map(|it| Endpoint::new(it.into(), 0));
        let ingress = PolicyIngress {
            interface: Giid(2),
            tenant: None,
        };
        evaluate_policy(
            &policy,
            &ingress,
            &FlowKey {
                src,
                dst,
                protocol: Protocol(number),
            },
        )
        .map(|it| it.timeouts.established_ms)
    };
    assert_eq!(
        [50, 47].map(timeout),
        [Ok(7_000), Err(DropReason::AccessDenied)]
    );
    assert!(
        config::check(&format!(
            "{SITE_CONFIG}config authority service internet ip-protocol 6 number 6\n"
        ))
        .is_err()
    );
}

#[test]
fn dns_has_its_own_timeout_unless_a_session_type_covers_it() {
    for (line, expected) in [
        ("R sessions max-sessions 5000", 30_000),
        ("R sessions dns-timeout 4000", 4_000),
        ("session-type t transport udp protocol udp", 180_000),
    ] {
        let policy = policy_of(&site_config_with(&format!(
            "service internet access-policy 203.0.113.0/24\n{line}"
        )));
        let verdict = evaluate_wan_udp(&policy, "203.0.113.9:1", "198.51.100.1:53").unwrap();
        assert_eq!(verdict.timeouts.established_ms, expected);
    }
}

//! No general permission lifts a restriction, and `tandem validate` names what is overruled.

use super::*;
use crate::overruled::overruled_access;

const PARTNER: &str = "service partner address 198.51.100.0/24; service partner access-policy staff
    router pair service-route partner service-name partner; router pair service-route partner next-hop a fibre";
const RPC: &str = "service rpc address 0.0.0.0/0; service rpc transport tcp port-range 7001
    service rpc access-policy staff permission deny";
const TO_PARTNER: &str =
    "tenant staff, destination 198.51.100.7, protocol tcp, destination-port 7001";
const TO_WEB: &str =
    "ingress-interface fibre, destination 203.0.113.1, protocol tcp, destination-port 80";

/// The office with `lines`, which are separated by semicolons or line breaks.
fn office(lines: &str) -> Valid {
    let lines = lines.split([';', '\n']).map(str::trim);
    office_config_with(&lines.filter(|it| !it.is_empty()).collect::<Vec<_>>())
}

fn rule(number: u32, settings: &str) -> String {
    firewall_rule_lines(number, &settings.split(", ").collect::<Vec<_>>()).join(";")
}

/// Asserts that the flows that meet `conditions` `reach` their destination `always` or `never`.
#[track_caller]
fn assert_reaches(lines: &str, conditions: &str, reach: &str) {
    let conditions = format!("{conditions}, reaches {reach}");
    let assertion = conditions
        .split(", ")
        .map(|it| format!("firewall assertion it {it}"));
    let valid = office(&format!(
        "{lines};{}",
        assertion.collect::<Vec<_>>().join(";")
    ));
    let mut problems = review_config(None, &valid, None).problems;
    problems.retain(|it| it.path.contains("assertion"));
    assert_eq!(problems, []);
}

#[track_caller]
fn assert_listed(lines: &str, parts: &[&str]) {
    let all = overruled_access(&office(lines));
    let texts: Vec<_> = all.iter().map(ToString::to_string).collect();
    let has_parts = |text: &String| parts.iter().all(|it| text.contains(it));
    assert!(texts.iter().any(has_parts), "{texts:#?}");
}

#[test]
fn rule_for_the_nodes_linux_causes_no_warning() {
    for settings in ["source router, action allow", "source router, action drop"] {
        assert_eq!(
            review_config(None, &office(&rule(5, settings)), None).problems,
            []
        );
    }
}

#[test]
fn office_example_overrules_nothing() {
    assert_eq!(overruled_access(&office("")), []);
}

#[test]
fn denial_of_a_wider_or_disabled_service_holds() {
    assert_reaches(PARTNER, TO_PARTNER, "always");
    let host = "service internet access-policy 192.0.2.11 permission deny";
    assert_reaches(
        &format!("{PARTNER};{host}"),
        "source 192.0.2.11, destination 198.51.100.7",
        "never",
    );
    for more in ["", "service rpc enabled false"] {
        let lines = format!("{PARTNER};{RPC};{more}");
        assert_reaches(&lines, TO_PARTNER, "never");
        assert_listed(&lines, &["service partner", "'deny staff' of service rpc"]);
    }
    let disabled = format!("{PARTNER}; service partner enabled false");
    assert_reaches(&disabled, "tenant guest, destination 198.51.100.7", "never");
    assert_reaches(&disabled, TO_PARTNER, "always");
}

#[test]
fn denial_of_the_internet_covers_neither_inner_networks_nor_forwards() {
    let lines = "service internet access-policy staff permission deny";
    assert_reaches(lines, "tenant staff, destination 198.19.20.9", "always");
    assert_reaches(
        lines,
        "tenant staff, destination 203.0.113.1, protocol tcp, destination-port 80",
        "always",
    );
}

#[test]
fn only_an_entry_that_names_the_denied_tenant_is_an_exception() {
    let with = |source| {
        format!(
            "service internet access-policy guest permission deny; service internet access-policy {source}"
        )
    };
    let flows = "source 198.19.30.5, destination 198.51.100.7";
    for prefix in ["0.0.0.0/0", "198.19.30.5/32"] {
        assert_reaches(&with(prefix), flows, "never");
        assert_listed(
            &with(prefix),
            &["service internet", "no exception to 'deny guest'"],
        );
    }
    assert_reaches(&with("guest@198.19.30.5/32"), flows, "always");
}

#[test]
fn allow_rule_passes_a_denial_only_if_it_names_sender_and_service() {
    let with = |settings| {
        format!(
            "{PARTNER};{RPC};{};firewall rule 10 action allow",
            rule(10, settings)
        )
    };
    for general in [
        "ingress-interface staff",
        "tenant staff",
        "tenant staff, destination 198.51.100.7",
        "destination 198.51.100.7, destination-port 7001",
    ] {
        assert_reaches(&with(general), TO_PARTNER, "never");
        assert_listed(
            &with(general),
            &["firewall rule 10", "'deny staff' of service rpc"],
        );
    }
    assert_reaches(&with(TO_PARTNER), TO_PARTNER, "always");
}

#[test]
fn only_a_rule_that_names_the_router_opens_a_host_service() {
    let ssh = "router pair node a device-interface trunk network-interface guest host-service ssh access-policy";
    let with = |destination| {
        let rule = rule(
            10,
            &format!("ingress-interface guest, destination {destination}, action allow"),
        );
        format!("{ssh} 198.19.30.5/32; {ssh} 198.19.30.7/32 permission deny; {rule}")
    };
    let from = |host| {
        format!(
            "source {host}, destination router, destination !0.0.0.0-198.19.30.0, destination !198.19.30.2-255.255.255.255, protocol tcp, destination-port 22"
        )
    };
    for general in ["0.0.0.0/0", "subnet:guest"] {
        assert_reaches(&with(general), &from("198.19.30.6"), "never");
        assert_listed(&with(general), &["firewall rule 10", "host-service holds"]);
    }
    for router in ["router", "198.19.30.1"] {
        assert_reaches(&with(router), &from("198.19.30.6"), "always");
        assert_reaches(&with(router), &from("198.19.30.7"), "never");
    }
}

#[test]
fn allowed_source_restricts_a_public_forward_against_general_rules() {
    let restricted = "service web access-policy 198.51.100.0/24";
    let from = |source| format!("{TO_WEB}, source {source}");
    assert_listed(
        restricted,
        &["service web", "although its scope is not private"],
    );
    let server = "destination 198.19.20.80, destination-port 8080, action allow";
    for more in [String::new(), rule(10, "action allow"), rule(10, server)] {
        let lines = format!("{restricted};{more}");
        assert_reaches(&lines, &from("198.51.100.7"), "always");
        assert_reaches(&lines, &from("198.18.9.9"), "never");
    }
    let named = rule(10, &format!("source 198.18.9.9, {server}"));
    assert_reaches(
        &format!("{restricted};{named}"),
        &from("198.18.9.9"),
        "always",
    );
}

#[test]
fn only_scope_rules_and_a_stored_import_leave_a_forward_to_general_rules() {
    let denial = "service web access-policy 0.0.0.0/0 permission deny";
    let stored = format!(
        "delete service web scope; {denial}
        service web access-policy 0.0.0.0/0 description \"only firewall rules allow this service\""
    );
    let flows = format!("{TO_WEB}, source 198.18.9.9");
    for (lines, reach) in [
        ("service web scope rules".to_owned(), "always"),
        (stored.clone(), "always"),
        (
            format!("{stored}; service web access-policy guest permission deny"),
            "always",
        ),
        (format!("{stored}; service web scope private"), "never"),
        (format!("service web scope private; {denial}"), "never"),
        (format!("service web scope rules; {denial}"), "never"),
        (
            "service web scope rules; service web access-policy 198.51.100.0/24".to_owned(),
            "never",
        ),
    ] {
        assert_reaches(&lines, &flows, "never");
        let allowed = format!("{lines};{}", rule(10, "action allow"));
        assert_reaches(&allowed, &flows, reach);
    }
}

#[test]
fn rule_for_one_forward_opens_no_other_way_to_its_server() {
    let forward = |name: &str, port: u16| {
        let settings = format!(
            "public-interface fibre, protocol tcp, public-port {port}, server 198.19.20.9, server-port 22, scope private"
        );
        let lines = settings
            .split(", ")
            .map(|it| format!("router pair port-forward {name} {it};"));
        lines.collect::<Vec<_>>().concat()
    };
    let allow = "service b, source 198.51.100.7, destination 198.19.20.9, destination-port 22, action allow";
    let lines = forward("a", 8001) + &forward("b", 8002) + &rule(7, allow);
    for (destination, port, reach) in [
        ("203.0.113.1", 8002, "always"),
        ("203.0.113.1", 8001, "never"),
    ] {
        let flows = format!(
            "ingress-interface fibre, source 198.51.100.7, protocol tcp, destination {destination}, destination-port {port}"
        );
        assert_reaches(&lines, &flows, reach);
    }
    let gains = review_config(Some(&office("")), &office(&lines), None).access_changes;
    assert!(
        gains.len() == 1 && gains[0].contains("TCP 8002"),
        "{gains:?}"
    );
}

#[test]
fn rate_limit_admits_nothing_and_hides_no_later_rule() {
    let limit = rule(
        10,
        "destination 198.19.20.80, destination-port 8080, action allow, rate-limit 20",
    );
    assert_eq!(review_config(None, &office(&limit), None).problems, []);
    assert_eq!(
        review_config(Some(&office("")), &office(&limit), None).access_changes,
        [""; 0]
    );
    assert_eq!(overruled_access(&office(&limit)), []);
    let blocked = format!("{limit};{}", rule(20, "source 198.18.9.9, action drop"));
    assert_reaches(&blocked, &format!("{TO_WEB}, source 198.18.9.9"), "never");
    let idle = rule(
        10,
        "tenant guest, destination 192.0.2.9, action allow, rate-limit 20",
    );
    assert_only_problem(
        &review_config(None, &office(&idle), None),
        &["rule 10", "limits nothing"],
    );
    assert_listed(&idle, &["firewall rule 10", "only limits"]);
}

#[test]
fn negation_narrows_an_allow_rule_to_its_family_but_no_denial() {
    let allow = rule(10, "tenant guest, destination !192.0.2.0/24, action allow");
    assert_reaches(&allow, "tenant guest, destination subnet:staff", "never");
    assert_reaches(&allow, "tenant guest, destination 198.19.20.9", "always");
    assert_listed(&allow, &["firewall rule 10", "nothing in ::/0"]);
    let drop = rule(10, "tenant staff, destination !198.19.20.0/24, action drop");
    assert_reaches(&drop, "tenant staff, destination 2001:db8:20::9", "never");
}

#[test]
fn default_service_that_follows_the_fib_reaches_no_other_inner_network() {
    let lines = "delete router pair service-route inside; delete service inside
        delete router pair service-route internet6 next-hop a fibre
        router pair service-route internet6 use-learned-routes true";
    assert_reaches(lines, "tenant guest, destination subnet:staff", "never");
    assert_reaches(lines, "tenant guest, destination 2001:db8:2::9", "always");
    assert_listed(
        lines,
        &["service internet6", "does not deliver to inner networks"],
    );
}

#[test]
fn denial_that_names_the_public_address_or_port_stops_a_forward() {
    let flows = format!("{TO_WEB}, source 198.18.9.9");
    let with = |settings| {
        rule(
            10,
            &format!("ingress-interface fibre, {settings}, action drop"),
        )
    };
    for named in [
        "destination-port 80",
        "destination 203.0.113.1",
        "destination router, destination-port 80",
        "destination 198.19.20.80, destination-port 80",
    ] {
        assert_reaches(&with(named), &flows, "never");
        assert_listed(
            &with(named),
            &["firewall rule 10", "public address or port"],
        );
    }
    for other in [
        "destination router",
        "destination router, destination-port 8080",
        "destination-port !8080",
        "destination 0.0.0.0/0, destination !198.19.20.80",
    ] {
        assert_reaches(&with(other), &flows, "always");
    }
}

#[test]
fn restriction_behind_a_wider_allow_rule_is_an_error() {
    let review = |first, second| {
        review_config(
            None,
            &office(&[rule(10, first), rule(20, second)].join(";")),
            None,
        )
    };
    let wide = "tenant staff, action allow";
    for restriction in [
        "tenant staff, action drop",
        "tenant staff, destination-port 25, action reject",
        "tenant staff, destination-port 25, action allow, rate-limit 5",
    ] {
        let parts = ["error", "earlier rule 10", "'delete firewall rule 20'"];
        assert_only_problem(&review(wide, restriction), &parts);
    }
    // Rule 30 repeats a part of rule 20, and rule 10 is an exception to both.
    let repeated = [
        rule(10, "destination 198.51.100.7, action allow"),
        rule(20, "tenant staff, action drop"),
        rule(30, "tenant staff, source 192.0.2.9, action drop"),
    ];
    let found = review_config(None, &office(&repeated.join(";")), None);
    assert_only_problem(&found, &["warning", "rule 30", "can never match"]);
    let exception = "source 192.0.2.9, destination 198.51.100.7, action allow";
    assert_eq!(
        review(exception, "destination 198.51.100.7, action drop").problems,
        []
    );
}

#[test]
fn wider_denial_does_not_open_a_restricted_forward_to_others() {
    let lines = "service web access-policy 198.51.100.7/32 permission allow
        service web access-policy 198.51.100.0/24 permission deny";
    assert_reaches(lines, &format!("{TO_WEB}, source 198.51.100.7"), "always");
    assert_reaches(lines, &format!("{TO_WEB}, source 198.18.200.7"), "never");
}

#[test]
fn denial_of_all_senders_yields_only_to_a_rule_that_names_the_service() {
    let lines = format!(
        "{PARTNER}; service closed address 198.51.0.0/16; service closed access-policy 0.0.0.0/0 permission deny
        router pair service-route closed service-name closed; router pair service-route closed next-hop a fibre"
    );
    assert_reaches(&lines, TO_PARTNER, "never");
    let general = format!("{lines};{}", rule(10, "tenant staff, action allow"));
    assert_reaches(&general, TO_PARTNER, "never");
    let named = format!("{general}; firewall rule 10 destination 198.51.100.0/24");
    assert_reaches(&named, TO_PARTNER, "always");
}

#[test]
fn uplink_accepts_no_private_source_whichever_route_leads_back_to_it() {
    let lines = "router pair tunnel vpn ipsec remote-address 198.51.100.3; router pair tunnel vpn global-id 77
        router pair tunnel vpn ipsec pre-shared-key the-key-of-the-unit-test; router pair tunnel vpn remote-network 0.0.0.0/0
        service far address 198.18.9.0/24; service far access-policy staff
        router pair service-route far service-name far; router pair service-route far next-hop a vpn";
    assert_reaches(lines, &format!("{TO_WEB}, source 198.18.9.9"), "never");
    assert_reaches(lines, &format!("{TO_WEB}, source 198.18.200.9"), "always");
}

#[test]
fn subnet_of_a_disabled_port_follows_no_shorter_route() {
    let port = "router pair node a device-interface lab";
    let with = |more: &str| {
        format!(
            "router pair routing default-instance static-route 198.18.0.0/16 1 next-hop 198.19.20.9;{};{more}",
            rule(10, "tenant staff, action allow")
        )
    };
    let disabled = format!(
        "{port} interface-name lab0; {port} enabled false; {port} network-interface lab global-id 99
        {port} network-interface lab address 198.18.77.1 prefix-length 24"
    );
    let flows = "tenant staff, destination 198.18.77.10";
    assert_reaches(&with(""), flows, "always");
    assert_reaches(&with(&disabled), flows, "never");
}

#[test]
fn service_for_all_global_addresses_opens_no_inner_network() {
    let lines = "delete router pair service-route inside; delete service inside
        service wide address 2000::/3; service wide access-policy guest
        router pair service-route wide service-name wide; router pair service-route wide use-learned-routes true";
    let flows = "tenant guest, source 2001:db8:30::10, destination 2001:db8:10::10";
    assert_reaches(lines, flows, "never");
    let allowed = format!("{lines};{}", rule(10, "tenant guest, action allow"));
    assert_reaches(&allowed, flows, "always");
}

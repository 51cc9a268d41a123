//! What the operator sees of the firewall: `show firewall`, `trace`, the log, and the review of a change.

use anyhow::{Result, ensure};
use integration::reply::{array_field, string_field, u64_field};
use integration::sockets::{bind_udp, check_two_way_bulk_transfer, connect_client_to_server};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, SERVER};

use crate::TANDEM_BINARY;

pub(crate) const CASES: &[Case] = &[
    case!(show_trace_and_log_report_the_matching_firewall_rule),
    case!(restrictions_hold_against_general_permissions),
    case!(policy_change_shows_warnings_failed_assertions_and_access_diff),
    case!(wan_address_change_reports_how_many_sessions_will_end),
];

const FIREWALL_CONFIG: &str = "\
address-set blocked address 203.0.113.16/28
firewall rule 20 destination router
firewall rule 20 protocol udp
firewall rule 20 destination-port 161
firewall rule 20 action drop
firewall rule 10 destination blocked
firewall rule 10 protocol udp
firewall rule 10 action reject
firewall rule 10 log true
service web interface-address wan
service web scope public
service web transport tcp port-range 443
service web access-policy 198.51.100.0/24 permission deny
router pair service-route web service-name web
router pair service-route web nat-target 192.0.2.100
router pair service-route web use-learned-routes true
";

/// Runs a command line, which must succeed and print all of `expected`.
fn expect_cli_output(pair: &Pair, side: Side, line: &str, expected: &[&str]) -> Result<()> {
    pair.expect_cli(side, line, 0, expected)
}

fn show_trace_and_log_report_the_matching_firewall_rule(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::start_with_settings(sandbox, TANDEM_BINARY, FIREWALL_CONFIG)?;
    let client = bind_udp(&pair.network.client, CLIENT.into())?;
    for _ in 0..3 {
        client.send_to(b"x", ("203.0.113.20", 99))?;
    }
    let _connection = connect_client_to_server(&pair.network, SERVER.into())?;
    let listed = |name| -> Result<Vec<String>> {
        let entries = pair.show_nonempty_array(active, "firewall", name)?;
        let line = |it| {
            let words = ["kind", "name", "action", "source"].map(|key| string_field(it, key));
            format!("{} {}", words.join(" "), u64_field(it, "hits"))
        };
        Ok(entries.iter().map(line).collect())
    };
    wait::until("the hits of the rules", || {
        let rules = listed("rules")?;
        ensure!(
            rules == ["rule 10 reject any 3", "rule 20 drop any 0"],
            "{rules:?}"
        );
        Ok(Some(()))
    })?;
    let services = listed("service_policy")?;
    let expected = [
        "port-forward web drop 198.51.100.0/24 0",
        "port-forward web allow any 0",
        "service internet allow tenant lan 1",
        "service internet drop any 0",
        "service internet6 allow tenant lan 0",
        "service internet6 drop any 0",
        "default default drop any 0",
    ];
    ensure!(services == expected, "{services:?}");
    let rejects = "firewall rule 10 reject";
    for (line, expected) in [
        (
            "show firewall",
            &["forward to 192.0.2.100", "203.0.113.16/28", "ping"][..],
        ),
        ("show drops recent", &["firewall-rejected", rejects]),
        (
            "trace 192.0.2.100 203.0.113.20:99 protocol udp",
            &[rejects, "TCP reset"],
        ),
        (
            "trace 192.0.2.100 192.0.2.1:161 protocol udp",
            &["is 'firewall rule 20 drop'"],
        ),
    ] {
        expect_cli_output(&pair, active, line, expected)?;
    }
    wait::until_true("three lines in the log", || {
        let line =
            "rule=10 action=reject interface=lan tenant=lan protocol=UDP source=192.0.2.100:";
        let log = pair.log_tail(Member::Node(active), 1_000);
        Ok(log.matches(line).count() == 3)
    })?;
    check_trace_suggests_rule(&pair, active)
}

fn check_trace_suggests_rule(pair: &Pair, active: Side) -> Result<()> {
    let vlan = ["a", "b"].map(|node| {
        let path = format!("router pair node {node} device-interface lan network-interface guest");
        [
            "global-id 3",
            "vlan 30",
            "address 198.19.30.1 prefix-length 24",
        ]
        .map(|it| format!("{path} {it}"))
    });
    let uplink = [
        "service uplink address 198.0.0.0/8",
        "service uplink access-policy lan",
        "router pair service-route uplink service-name uplink",
        "router pair service-route uplink next-hop a wan gateway-ip 203.0.113.10",
        "router pair service-route uplink next-hop b wan gateway-ip 203.0.113.10",
    ];
    let settings: Vec<_> = vlan
        .iter()
        .flatten()
        .map(String::as_str)
        .chain(uplink)
        .collect();
    pair.commit_settings(active, &settings)?;
    let trace = "trace 192.0.2.100 198.19.30.9:22";
    let advice = "'ingress-interface lan', 'destination subnet:guest' and 'action allow'";
    expect_cli_output(pair, active, trace, &["inner-destination", advice])?;
    let rule = [
        "ingress-interface lan",
        "destination subnet:guest",
        "action allow",
    ];
    let rule = rule.map(|it| format!("firewall rule 30 {it}"));
    pair.commit_settings(active, &rule.each_ref().map(String::as_str))?;
    expect_cli_output(
        pair,
        active,
        trace,
        &["firewall rule 30 allow", "it follows the FIB"],
    )
}

/// Restrictions, each with a narrower service, a wider prefix or a general rule that must not lift it.
const RESTRICTIONS_CONFIG: &str = "\
service rpc address 0.0.0.0/0
service rpc transport udp port-range 7001
service rpc access-policy lan permission deny
service rpc access-policy 0.0.0.0/0 permission allow
service partner address 203.0.113.0/25
service partner access-policy lan
router pair service-route partner service-name partner
router pair service-route partner use-learned-routes true
service web interface-address wan
service web scope public
service web transport udp port-range 443
service web access-policy 203.0.113.10/31
router pair service-route web service-name web
router pair service-route web nat-target 192.0.2.100
router pair service-route web port-target 8443
router pair node NODE device-interface lan network-interface lan host-service ssh access-policy 192.0.2.10/32
firewall rule 10 source 203.0.113.11
firewall rule 10 destination-port 443
firewall rule 10 action drop
firewall rule 20 action allow
";

fn restrictions_hold_against_general_permissions(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::start_with_settings(sandbox, TANDEM_BINARY, RESTRICTIONS_CONFIG)?;
    let _connection = connect_client_to_server(&pair.network, SERVER.into())?;
    bind_udp(&pair.network.client, CLIENT.into())?.send_to(b"x", (SERVER, 7001))?;
    wait::until("the denial among the drops", || {
        expect_cli_output(
            &pair,
            active,
            "show drops recent",
            &["access-denied", "deny lan"],
        )
        .map(Some)
    })?;
    for (flow, expected) in [
        (
            "192.0.2.100 203.0.113.10:7001 protocol udp",
            "Service rpc refuses",
        ),
        ("192.0.2.100 192.0.2.1:22", "host-service-denied"),
        (
            "203.0.113.10 203.0.113.1:443 protocol udp",
            "192.0.2.100:8443",
        ),
        (
            "203.0.113.11 203.0.113.1:443 protocol udp",
            "firewall-dropped",
        ),
        (
            "203.0.113.12 203.0.113.1:443 protocol udp",
            "Service web refuses",
        ),
    ] {
        expect_cli_output(&pair, active, &format!("trace {flow}"), &[expected])?;
    }
    let late = "set firewall rule 30 source 192.0.2.50 action drop";
    pair.run_cli(active, &["shell", late, "commit"])?
        .expect_exit(1, &["the earlier rule 20 allows its flows"])
}

const POLICY_ASSERTION_CONFIG: &str = "\
firewall assertion no-ssh tenant lan
firewall assertion no-ssh destination 203.0.113.10
firewall assertion no-ssh protocol tcp
firewall assertion no-ssh destination-port 22
firewall assertion no-ssh reaches never
service ssh address 203.0.113.0/24
service ssh transport tcp port-range 22
service ssh access-policy lan permission deny
router pair service-route ssh service-name ssh
router pair service-route ssh use-learned-routes true
";

/// Valid but questionable settings, each with the text of the warning that validation must print.
const SETTINGS_WITH_EXPECTED_WARNINGS: [(&[&str], &str); 2] = [
    (
        &[
            "service internet access-policy lan permission deny",
            "service internet access-policy 192.0.2.100 permission allow",
        ],
        "'allow 192.0.2.100/32' can never match",
    ),
    (
        &[
            "service far address 198.51.100.0/24",
            "service far access-policy lan",
            "router pair service-route far service-name far",
            "router pair service-route far use-learned-routes true",
        ],
        "service far: none of its destinations has a usable route",
    ),
];

fn policy_change_shows_warnings_failed_assertions_and_access_diff(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) =
        Pair::start_with_settings(sandbox, TANDEM_BINARY, POLICY_ASSERTION_CONFIG)?;
    let shell = |settings: &[&str], command: &str| {
        let lines: Vec<_> = settings
            .iter()
            .map(|it| format!("config authority {it}"))
            .collect();
        let lines = lines.iter().map(String::as_str);
        let words: Vec<_> = ["shell"]
            .into_iter()
            .chain(lines)
            .chain([command])
            .collect();
        let printed = pair.run_cli(active, &words)?;
        println!("# {command}\n{}", printed.text);
        anyhow::Ok(printed)
    };
    for (settings, warning) in SETTINGS_WITH_EXPECTED_WARNINGS {
        shell(settings, "validate")?.expect_exit(0, &["is valid", warning])?;
    }
    let open = ["service ssh access-policy lan permission allow"];
    for command in ["validate", "commit"] {
        shell(&open, command)?.expect_exit(1, &["fails its review", "no-ssh", "203.0.113.10"])?;
    }
    let rule = [
        "tenant lan",
        "destination 203.0.113.64/26",
        "protocol tcp",
        "destination-port 22",
        "action allow",
    ];
    let rule = rule.map(|it| format!("firewall rule 10 {it}"));
    let gain = "gains TCP 22 to 203.0.113.64/26";
    for command in ["compare", "compare | json", "validate", "commit"] {
        shell(&rule.each_ref().map(String::as_str), command)?.expect_success(gain)?;
    }
    let loss = "loses TCP 22 to 203.0.113.64/26";
    expect_cli_output(&pair, active, "configure compare", &["# Access:", gain])?;
    expect_cli_output(&pair, active, "configure compare 2 1 --json", &[loss])?;
    expect_cli_output(&pair, active, "configure rollback --dry-run", &[loss])?;
    check_offline_config_comparison(&pair, &rule, gain)
}

fn check_offline_config_comparison(pair: &Pair, rule: &[String], gain: &str) -> Result<()> {
    let old = pair.member_dir(Member::Node(Side::A)).join("site.conf");
    let new = pair.directory().join("new.conf");
    let validate = |settings: &[String]| {
        let lines = settings
            .iter()
            .flat_map(|it| ["config authority ", it, "\n"]);
        std::fs::write(
            &new,
            std::fs::read_to_string(&old)? + &lines.collect::<String>(),
        )?;
        let mut command = pair.cli_command(&["validate"]);
        let output = command.arg(&new).arg("--against").arg(&old).output()?;
        anyhow::Ok((output.status.code(), String::from_utf8(output.stdout)?))
    };
    let (exit, text) = validate(rule)?;
    ensure!(exit == Some(0) && text.contains(gain), "{text}");
    let (exit, text) = validate(&["firewall rule 1 action allow".to_owned()])?;
    ensure!(
        exit == Some(0) && text.contains("'deny lan' of service ssh holds"),
        "{text}"
    );
    let by_name = rule
        .iter()
        .map(|it| it.replace("203.0.113.64/26", "203.0.113.10"));
    let (exit, text) = validate(&by_name.collect::<Vec<_>>())?;
    ensure!(exit == Some(1) && text.contains("no-ssh"), "{text}");
    Ok(())
}

fn wan_address_change_reports_how_many_sessions_will_end(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::start_with_settings(sandbox, TANDEM_BINARY, "")?;
    let open = || -> Result<_> {
        let (mut client, mut server, _) = connect_client_to_server(&pair.network, SERVER.into())?;
        check_two_way_bulk_transfer(&mut client, &mut server)?;
        Ok((client, server))
    };
    let _connections = [open()?, open()?, open()?];
    pair.wait_for_replication(3)?;
    let text = std::fs::read_to_string(pair.member_dir(Member::Node(Side::A)).join("site.conf"))?;
    let renumber = |line: &str| match line.strip_suffix(" 203.0.113.1") {
        Some(start) => format!("{start} 203.0.113.5\n"),
        None => format!("{line}\n"),
    };
    let printed = pair.commit(active, &text.lines().map(renumber).collect::<String>())?;
    printed.expect_exit(0, &["is committed", "Sessions: 3 of 3 will end"])?;
    wait::until_true("the end of the sessions", || {
        Ok(array_field(&pair.show(active, "sessions")?, "sessions").is_empty())
    })
}

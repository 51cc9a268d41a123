//! Port forwards, 1:1 NAT, pools and NAT rules between Linux hosts, across a node failure.

use std::fmt::Write as _;
use std::net::{TcpListener, TcpStream};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use integration::reply::{string_field, u64_field};
use integration::sockets::{check_two_way_bulk_transfer, connect_tcp};
use integration::{Pair, packages, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::Host;
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::site::Fault;
use lab::topology::Side;

use super::run_on_host;
use crate::{TANDEM_BINARY, router};

pub(crate) const CASES: &[Case] = &[
    case!(nat_connections_survive_a_failover_on_the_fast_path),
    case!(nat_connections_survive_a_failover_in_user_space),
    case!(nat_rules_translate_as_the_trace_command_predicts_on_both_nodes),
];

/// The configuration of port forwards, a 1:1 NAT mapping and a NAT pool. `NODE` stands for each of the two nodes.
const NAT_CONFIG: &str = "\
service web interface-address wan
service web address 2001:db8:2::80
service web scope public
service web transport tcp port-range 80
router pair service-route web service-name web
router pair service-route web nat-target 192.0.2.100
router pair service-route web port-target 8080
router pair service-route web6 service-name web
router pair service-route web6 nat-target 2001:db8:1::100
router pair service-route web6 port-target 8080
service mail address 192.0.2.25
service mail scope public
router pair service-route mail service-name mail
router pair service-route mail use-learned-routes true
router pair node NODE device-interface lan network-interface lan bidirectional-nat 192.0.2.25 remote-ip 203.0.113.25
service pooled address 203.0.113.11
service pooled access-policy lan
router pair nat-pool office address-pool 203.0.113.32/28 pool-type dynamic
router pair service-route pooled service-name pooled
router pair service-route pooled next-hop a wan source-nat-pool office
router pair node NODE session-processor-mode manual
router pair node NODE session-processor-count 2
";

fn nat_connections_survive_a_failover_on_the_fast_path(sandbox: &Sandbox) -> Result<()> {
    check_nat_failover(sandbox, "auto")
}

fn nat_connections_survive_a_failover_in_user_space(sandbox: &Sandbox) -> Result<()> {
    check_nat_failover(sandbox, "off")
}

/// Connects to `dialled`, and checks that the connection arrives at `bound` from `source`.
fn open_nat_connection(
    from: &Host,
    to: &Host,
    [dialled, bound, source]: [&str; 3],
) -> Result<(TcpStream, TcpStream)> {
    let listener = to.run(|| TcpListener::bind(bound))??;
    let mut client =
        connect_tcp(from, dialled.parse()?).with_context(|| format!("connecting to {dialled}"))?;
    let (mut server, seen) = listener.accept()?;
    ensure!(seen.ip().to_string() == source, "{bound} sees {seen}");
    server.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
    server.set_write_timeout(Some(wait::WAIT_TIMEOUT))?;
    check_two_way_bulk_transfer(&mut client, &mut server)
        .with_context(|| format!("{source} to {dialled}"))?;
    Ok((client, server))
}

/// Opens and verifies one TCP connection for each kind of address translation.
fn open_each_nat_kind(pair: &Pair) -> Result<Vec<(TcpStream, TcpStream)>> {
    let (lan, wan) = (&pair.network.client, &pair.network.server);
    Ok(vec![
        open_nat_connection(
            wan,
            lan,
            ["203.0.113.1:80", "192.0.2.100:8080", "203.0.113.10"],
        )?,
        open_nat_connection(
            lan,
            lan,
            ["203.0.113.1:80", "192.0.2.100:8080", "203.0.113.1"],
        )?,
        open_nat_connection(
            wan,
            lan,
            [
                "[2001:db8:2::80]:80",
                "[2001:db8:1::100]:8080",
                "2001:db8:2::10",
            ],
        )?,
        open_nat_connection(
            wan,
            lan,
            ["203.0.113.25:2525", "192.0.2.25:2525", "203.0.113.10"],
        )?,
        open_nat_connection(
            lan,
            wan,
            ["203.0.113.12:2525", "203.0.113.12:2525", "203.0.113.25"],
        )?,
        open_nat_connection(
            lan,
            wan,
            ["203.0.113.11:8443", "203.0.113.11:8443", "203.0.113.36"],
        )?,
    ])
}

fn check_nat_failover(sandbox: &Sandbox, fast_path: &str) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router().fast_path(fast_path))?;
    let (lan, wan) = (&pair.network.client, &pair.network.server);
    run_on_host(lan, "ip address add 192.0.2.25/32 dev lo")?;
    run_on_host(
        lan,
        "ip route add 203.0.113.12 via 192.0.2.1 src 192.0.2.25",
    )?;
    run_on_host(wan, "ip address add 203.0.113.11/32 dev lo")?;
    run_on_host(wan, "ip address add 203.0.113.12/32 dev lo")?;
    let earlier = open_nat_connection(
        lan,
        wan,
        ["203.0.113.11:8443", "203.0.113.11:8443", "203.0.113.1"],
    )?;

    let mut text =
        std::fs::read_to_string(pair.member_dir(Member::Node(active)).join("site.conf"))?;
    for line in ["a", "b"]
        .map(|node| NAT_CONFIG.replace("NODE", node))
        .concat()
        .lines()
    {
        writeln!(text, "config authority {line}")?;
    }
    pair.commit(active, &text)?.expect_exit(0, &[])?;
    pair.wait_until_ready()?;
    let mut connections = open_each_nat_kind(&pair)?;
    connections.push(earlier);
    pair.wait_for_replication(7)?;
    pair.fail_over(active, Fault::PowerCut)?;
    for (client, server) in &mut connections {
        check_two_way_bulk_transfer(client, server)
            .with_context(|| format!("{client:?} after the takeover"))?;
    }
    run_on_host(&pair.network.server, "ip neighbour flush all")?;
    open_each_nat_kind(&pair).map(drop)
}

/// One NAT rule of each action.
const NAT_RULES: &str = "\
router pair nat-rule 10 action source-nat
router pair nat-rule 10 egress-interface wan
router pair nat-rule 10 destination-port 2525
router pair nat-rule 10 to-address 203.0.113.25
router pair nat-rule 20 action no-nat
router pair nat-rule 20 destination-port 2525-2526
router pair nat-rule 30 action redirect
router pair nat-rule 30 tenant lan
router pair nat-rule 30 destination-port 53
router pair nat-rule 30 destination-port 5353
router pair nat-rule 30 to-port 53
router pair nat-rule 40 action destination-nat
router pair nat-rule 40 destination 203.0.113.1
router pair nat-rule 40 destination 203.0.113.40
router pair nat-rule 40 destination-port 2222
router pair nat-rule 40 to-address 192.0.2.100
router pair nat-rule 40 to-port 8022
firewall rule 10 destination-port 8022
firewall rule 10 action allow
router pair dns server 203.0.113.10
router pair node NODE device-interface lan network-interface lan dns-forwarder true
router pair node NODE session-processor-mode manual
router pair node NODE session-processor-count 2
";

/// Checks each rule of [`NAT_RULES`] with traffic and with a trace on the `active` node. Returns the open connections.
fn check_nat_rules(pair: &Pair, active: Side) -> Result<Vec<(TcpStream, TcpStream)>> {
    let (lan, wan) = (&pair.network.client, &pair.network.server);
    let mut connections = Vec::new();
    for (server, source, rule) in [
        ("203.0.113.10:2525", "203.0.113.25", 10),
        ("203.0.113.10:2526", "192.0.2.100", 20),
    ] {
        connections.push(open_nat_connection(lan, wan, [server, server, source])?);
        let trace = pair.run_trace_command(active, &format!("192.0.2.100 {server}"), None)?;
        let translated = if rule == 10 { source } else { "" };
        ensure!(u64_field(&trace, "nat_rule") == rule, "{trace}");
        ensure!(string_field(&trace, "nat_source") == translated, "{trace}");
    }
    for (client, public, source) in [
        (wan, "203.0.113.1:2222", "203.0.113.10"),
        (wan, "203.0.113.40:2222", "203.0.113.10"),
        (lan, "203.0.113.1:2222", "203.0.113.1"),
        (lan, "203.0.113.40:2222", "203.0.113.40"),
    ] {
        connections.push(open_nat_connection(
            client,
            lan,
            [public, "192.0.2.100:8022", source],
        )?);
    }
    let trace = pair.run_trace_command(active, "203.0.113.10 203.0.113.1:2222", None)?;
    ensure!(u64_field(&trace, "nat_rule") == 40, "{trace}");
    // No host has the address that the client asks.
    for options in ["+notcp", "+tcp", "-p 5353"] {
        let line = format!("dig +short +time=1 +tries=1 {options} @198.51.100.53 host.example.net");
        wait::until_true(&line, || {
            Ok(run_on_host(lan, &line)?.trim() == "198.51.100.1")
        })?;
    }
    let trace = pair.run_trace_command(
        active,
        "192.0.2.100 198.51.100.53:5353 --protocol udp",
        None,
    )?;
    let traced = ["verdict", "nat_destination"].map(|it| string_field(&trace, it));
    ensure!(traced == ["local", "192.0.2.1:53"], "{trace}");
    Ok(connections)
}

fn nat_rules_translate_as_the_trace_command_predicts_on_both_nodes(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = Pair::start_with_settings(sandbox, TANDEM_BINARY, NAT_RULES)?;
    let wan = &pair.network.server;
    run_on_host(wan, "ip route replace 192.0.2.0/24 via 203.0.113.1")?;
    let mut resolver = Command::new(packages::find_program("dnsmasq")?);
    resolver.args(["-d", "-C", "/dev/null", "--no-resolv", "--no-hosts"]);
    resolver.arg("--address=/example.net/198.51.100.1");
    let log = pair.directory().join("resolver.log");
    let _resolver = Process::start(wan, "resolver", resolver, &log)?;
    let mut connections = check_nat_rules(&pair, active)?;
    pair.wait_for_replication(6)?;
    pair.fail_over(active, Fault::PowerCut)?;
    for (client, server) in &mut connections {
        check_two_way_bulk_transfer(client, server)
            .with_context(|| format!("{client:?} after the takeover"))?;
    }
    run_on_host(&pair.network.server, "ip neighbour flush all")?;
    check_nat_rules(&pair, active.other()).map(drop)
}

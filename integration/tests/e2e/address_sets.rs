//! Address-sets are filled from a URL and a host name through the data plane, and both nodes keep the last good copy.

mod servers;

use std::fmt::Write as _;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::{Pair, STATIC_UPLINK_SETUP, reply, sockets, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::site::{Fault, HostSpec};
use lab::topology::Side;
use lab::topology::pair_witness::{SERVER, SERVER_V6, ip_prefix};
use serde_json::Value;

use self::servers::MockServers;
use crate::{TANDEM_BINARY, router};

pub(crate) const CASES: &[Case] = &[
    case!(a_block_list_survives_bad_downloads_takeover_and_restart),
    case!(a_missing_list_blocks_new_flows_and_a_renamed_one_stays_in_force),
    case!(half_a_million_prefixes_reach_both_nodes_over_ipv6).mark_as_slow(),
];

const FIRST_BLOCK_LIST_ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 21);
const SECOND_BLOCK_LIST_ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 23);
const BLOCKED_NAME_OLD_ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 25);
const BLOCKED_NAME_NEW_ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 27);
const TEST_ADDRESSES: [Ipv4Addr; 5] = [
    SERVER,
    FIRST_BLOCK_LIST_ADDRESS,
    SECOND_BLOCK_LIST_ADDRESS,
    BLOCKED_NAME_OLD_ADDRESS,
    BLOCKED_NAME_NEW_ADDRESS,
];
const FETCH_FAILED_ALARM: &str = "address-set-fetch-failed";
const HTTP_503_RESPONSE: &str = "503 Service Unavailable\r\n\r\n";
const REJECT_RULE: [&str; 2] = [
    "firewall rule 10 destination bad",
    "firewall rule 10 action reject",
];

fn a_block_list_survives_bad_downloads_takeover_and_restart(sandbox: &Sandbox) -> Result<()> {
    let ca_file = sandbox.directory().join("ca.pem");
    let mut pair = pair_configured_by_tandem_setup(sandbox)?;
    let servers = MockServers::start(&pair.network.server, &ca_file)?;
    for member in Member::ALL {
        start_with_ca_file(&mut pair, member, &ca_file)?;
    }
    let active = pair.wait_until_ready()?;
    let standby = active.other();

    servers.set_block_list_http_response(HTTP_503_RESPONSE);
    servers.set_blocked_host_address(Some(BLOCKED_NAME_OLD_ADDRESS));
    let set = [
        "router pair dns server 203.0.113.10",
        "address-set bad url http://lists.example/moved",
        "address-set bad host-name ads.example",
        "address-set bad refresh-interval 5",
    ];
    pair.commit_settings(active, &[set.as_slice(), &REJECT_RULE].concat())?;
    wait_for_download_failed_alarm(&pair, standby, "503")?;
    let ha = pair.wait_for_ha_verdict(standby, "degraded")?.to_string();
    ensure!(ha.contains("has not been downloaded"), "{ha}");

    servers.set_block_list_body(&format!("{FIRST_BLOCK_LIST_ADDRESS} ; first\r\n"));
    wait_for_address_set_size(&pair, 2)?;
    pair.wait_for_ha_verdict(active, "protected")?;
    let first = [FIRST_BLOCK_LIST_ADDRESS, BLOCKED_NAME_OLD_ADDRESS];
    wait::until("the first list", || expect_blocked(&pair, &first).map(Some))?;
    check_blocking_ends_open_session(&pair, &servers)?;

    let rest = [
        SECOND_BLOCK_LIST_ADDRESS,
        BLOCKED_NAME_OLD_ADDRESS,
        BLOCKED_NAME_NEW_ADDRESS,
    ];
    let all = [[FIRST_BLOCK_LIST_ADDRESS].as_slice(), &rest].concat();
    servers.set_block_list_body("<html>Try again later</html>\n");
    wait_for_download_failed_alarm(&pair, active, "HTML")?;
    servers.set_block_list_http_response("200 OK\r\nContent-Length: 70000000\r\n\r\n");
    wait_for_download_failed_alarm(&pair, active, "larger than 64 MiB")?;
    // The certificate does not name this address.
    pair.commit_settings(active, &["address-set bad url https://203.0.113.10/"])?;
    wait_for_download_failed_alarm(&pair, active, "certificate")?;
    expect_blocked(&pair, &all)?;
    pair.wait_for_ha_verdict(active, "protected")?;
    let url = "address-set bad url http://lists.example/list?key=1";
    pair.commit_settings(active, &[url])?;
    ensure!(pair.wait_until_ready()? == active, "the role has moved");

    // The standby takes over without a quorum, and goes on downloading.
    pair.kill(Member::Witness)?;
    pair.fail_over(active, Fault::Kill)?;
    expect_blocked(&pair, &all)?;
    servers.set_block_list_body(&format!("{SECOND_BLOCK_LIST_ADDRESS}\n"));
    let rest_is_blocked = || expect_blocked(&pair, &rest).map(Some);
    wait::until("the shorter list", rest_is_blocked)?;

    // The node restarts alone while both servers fail, and its peer returns with the older list.
    servers.set_block_list_http_response(HTTP_503_RESPONSE);
    servers.set_blocked_host_address(None);
    wait_for_download_failed_alarm(&pair, standby, "(and 1 more)")?;
    pair.kill(Member::Node(standby))?;
    start_with_ca_file(&mut pair, Member::Node(standby), &ca_file)?;
    pair.wait_until_active(standby)?;
    expect_blocked(&pair, &rest)?;
    start_with_ca_file(&mut pair, Member::Node(active), &ca_file)?;
    wait_for_address_set_size(&pair, 3)?;
    expect_blocked(&pair, &rest)
}

fn a_missing_list_blocks_new_flows_and_a_renamed_one_stays_in_force(
    sandbox: &Sandbox,
) -> Result<()> {
    let mut pair = pair_configured_by_tandem_setup(sandbox)?;
    let servers = MockServers::start(&pair.network.server, &sandbox.directory().join("ca.pem"))?;
    let active = pair.start_and_wait()?;
    let (mut client, mut server, _) =
        sockets::connect_client_to_server(&pair.network, SERVER.into())?;
    servers.set_block_list_http_response(HTTP_503_RESPONSE);
    let url = format!("address-set bad url http://{SERVER}/list?key=1");
    pair.commit_settings(active, &[&url, REJECT_RULE[0], REJECT_RULE[1]])?;
    expect_blocked(&pair, &TEST_ADDRESSES)?;
    sockets::check_two_way_bulk_transfer(&mut client, &mut server)?;

    servers.set_block_list_body(&format!("{FIRST_BLOCK_LIST_ADDRESS}\n"));
    wait_for_address_set_size(&pair, 1)?;
    let only_the_list = || expect_blocked(&pair, &[FIRST_BLOCK_LIST_ADDRESS]);
    wait::until("the list", || only_the_list().map(Some))?;

    servers.set_block_list_http_response(HTTP_503_RESPONSE);
    let rename = [
        "shell",
        "clone address-set bad blocked",
        "delete firewall rule 10 destination bad",
        "set firewall rule 10 destination blocked",
        "delete address-set bad",
        "commit",
    ];
    pair.run_cli(active, &rename)?
        .expect_success("is committed")?;
    only_the_list()?;
    // The alarm of the former name may not have cleared yet.
    wait_for_download_failed_alarm(&pair, active, "address-set blocked: cannot download")?;
    only_the_list()?;
    for words in [
        &["show", "config"][..],
        &["show", "firewall"],
        &["show", "alarms"],
        &["configure", "compare", "1"],
    ] {
        let output = pair.run_cli(active, words)?;
        output.expect_success("blocked")?;
        ensure!(!output.text.contains("key=1"), "{}", output.text);
    }
    Ok(())
}

fn check_blocking_ends_open_session(pair: &Pair, servers: &MockServers) -> Result<()> {
    let (mut client, mut server, _) =
        sockets::connect_client_to_server(&pair.network, SECOND_BLOCK_LIST_ADDRESS.into())?;
    let (mut other_client, mut other_server, _) =
        sockets::connect_client_to_server(&pair.network, SERVER.into())?;
    sockets::check_two_way_bulk_transfer(&mut client, &mut server)?;
    servers.set_block_list_body(&format!(
        "{FIRST_BLOCK_LIST_ADDRESS}\n{SECOND_BLOCK_LIST_ADDRESS}/32\n"
    ));
    servers.set_blocked_host_address(Some(BLOCKED_NAME_NEW_ADDRESS));
    wait_for_address_set_size(pair, 4)?;
    server.set_read_timeout(Some(Duration::from_secs(2)))?;
    wait::until_true("the connection to end", || {
        let passed = client
            .write_all(b"x")
            .and_then(|()| server.read_exact(&mut [0]));
        Ok(passed.is_err())
    })?;
    sockets::check_two_way_bulk_transfer(&mut other_client, &mut other_server)
}

fn half_a_million_prefixes_reach_both_nodes_over_ipv6(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    let servers = MockServers::start(&pair.network.server, &sandbox.directory().join("ca.pem"))?;
    let mut list = String::new();
    for number in 0..500_000 {
        let (high, low) = (0x100 + number / 1_000, number % 1_000 * 2);
        writeln!(list, "2001:db8:{high:x}:{low:x}::/64")?;
    }
    servers.set_block_list_body(&list);
    let memory =
        |pair: &Pair, side| lab::process::resident_bytes(pair.process_id(Member::Node(side))?);
    let before = [memory(&pair, Side::A)?, memory(&pair, Side::B)?];
    let url = format!("address-set bad url http://[{SERVER_V6}]/list?key=1");
    pair.commit_settings(active, &[[url.as_str()].as_slice(), &REJECT_RULE].concat())?;
    // A debug build on a busy machine needs more than one timeout.
    let attempt = || wait_for_address_set_size(&pair, 500_000);
    if !(0..4).any(|_| attempt().is_ok()) {
        attempt()?;
    }
    ensure!(pair.wait_until_ready()? == active, "the role has moved");
    for (side, before) in Side::BOTH.into_iter().zip(before) {
        let growth_mib = memory(&pair, side)?.saturating_sub(before) >> 20;
        println!("node {} has grown by {growth_mib} MiB", side.name());
        ensure!(growth_mib < 64, "{growth_mib} MiB");
    }
    Ok(())
}

/// Prepares a pair with the configuration that `tandem setup` generates. The nodes' kernels have no route to the
/// server.
fn pair_configured_by_tandem_setup(sandbox: &Sandbox) -> Result<Pair> {
    let addresses = [
        FIRST_BLOCK_LIST_ADDRESS,
        SECOND_BLOCK_LIST_ADDRESS,
        BLOCKED_NAME_OLD_ADDRESS,
        BLOCKED_NAME_NEW_ADDRESS,
    ];
    let server = HostSpec::new("server")
        .device("wan0")
        .addresses(addresses.map(|it| ip_prefix(it, 24)));
    Pair::build(
        sandbox,
        router().setup(STATIC_UPLINK_SETUP).site().host(server),
    )
}

fn start_with_ca_file(pair: &mut Pair, member: Member, ca_file: &Path) -> Result<()> {
    let mut command = Command::new(TANDEM_BINARY);
    command.env("SSL_CERT_FILE", ca_file);
    pair.start_with_command(member, command)
}

/// Checks that the firewall rejects the client's connections to the `expected` addresses, and to no other test address.
fn expect_blocked(pair: &Pair, expected: &[Ipv4Addr]) -> Result<()> {
    for address in TEST_ADDRESSES {
        let listener = sockets::listen_tcp(&pair.network.server, address.into())?;
        let target = listener.local_addr()?;
        let connect = || TcpStream::connect_timeout(&target, wait::WAIT_TIMEOUT);
        let error = pair.network.client.run(connect)?.err().map(|it| it.kind());
        let refusal = expected
            .contains(&address)
            .then_some(ErrorKind::ConnectionRefused);
        ensure!(error == refusal, "{address}: {error:?}");
    }
    Ok(())
}

/// Waits until the address set has the same checksum and `ranges` fetched ranges on both nodes.
fn wait_for_address_set_size(pair: &Pair, ranges: u64) -> Result<()> {
    wait::until(&format!("{ranges} ranges on both nodes"), || {
        let [a, b] = Side::BOTH.map(|side| -> Result<Value> {
            let shown = pair.show(side, "firewall")?;
            reply::array_field(&shown, "sets")
                .first()
                .cloned()
                .context("no set")
        });
        let (a, b) = (a?, b?);
        let count = a.get("fetched").and_then(Value::as_u64);
        let is_same = a.get("checksum") == b.get("checksum");
        ensure!(count == Some(ranges) && is_same, "a has {a}, b has {b}");
        Ok(Some(()))
    })
}

fn wait_for_download_failed_alarm(pair: &Pair, side: Side, words: &str) -> Result<()> {
    wait::until(&format!("an alarm with '{words}'"), || {
        let messages = pair.wait_for_alarm(side, FETCH_FAILED_ALARM)?;
        ensure!(messages.iter().any(|it| it.contains(words)), "{messages:?}");
        Ok(Some(()))
    })
}

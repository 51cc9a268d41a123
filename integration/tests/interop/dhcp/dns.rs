//! Cases for the DNS forwarder's records, domains and limits.

use std::net::{TcpStream, UdpSocket};

use anyhow::{Result, ensure};
use integration::{Pair, reply, wait};
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::site::HostSpec;
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, LAN_GATEWAY};

use super::prepare_pair;
use super::programs::{start_dnsmasq, wait_for_dns_answer};
use super::server::{
    DNS_FORWARDER_CONFIG, POOL_CONFIG, STATIC_UPLINK_CONFIG, check_client_name_resolves,
};
use crate::gateway::run_on_host;

const LOCAL_DNS_NAMES_CONFIG: &str = r#"router pair dns domain corp.example server 192.0.2.53
router pair dns domain home.example local true
router pair dns record nas.office.example address 192.0.2.20
router pair dns record files.office.example alias-of nas.office.example
router pair dns record home.example text "a,b # c"
router pair dns record home.example mail-exchanger nas.office.example priority 5
router pair dns record _smb._tcp.home.example service-target nas.office.example port 445
"#;

/// Creates a host on the LAN with the address 192.0.2.53.
pub(super) fn add_lan_host(pair: &Pair) -> Result<Host> {
    pair.add_host(
        &HostSpec::new("second")
            .port("lan", "lan0")
            .address("192.0.2.53/24"),
    )
}

/// Waits until the forwarder answers `query` with the response code `status` and no record.
pub(super) fn wait_for_empty_answer(host: &Host, query: &str, status: &str) -> Result<()> {
    let line = format!("dig -r +time=1 +tries=1 @{LAN_GATEWAY} {query}");
    wait::until_true(&line, || {
        let output = run_on_host(host, &line)?;
        let has_status = output.contains(&format!("status: {status},"));
        ensure!(has_status && output.contains("ANSWER: 0,"), "{output}");
        Ok(true)
    })
}

fn dns_metric(pair: &Pair, side: Side, metric: &str) -> Result<f64> {
    let stats = pair.show_nonempty_array(side, "stats dns", "stats")?;
    let mut found = stats.iter();
    let found = found.find(|it| reply::string_field(it, "metric") == metric);
    Ok(found.and_then(|it| it["value"].as_f64()).unwrap_or(0.0))
}

pub(super) fn local_names_and_domain_servers_need_no_upstream_resolver(
    sandbox: &Sandbox,
) -> Result<()> {
    let lines = [
        STATIC_UPLINK_CONFIG,
        POOL_CONFIG,
        DNS_FORWARDER_CONFIG,
        LOCAL_DNS_NAMES_CONFIG,
    ];
    let mut pair = prepare_pair(sandbox, &lines.concat(), "")?;
    let (host, home) = (add_lan_host(&pair)?, pair.directory());
    let directory = start_dnsmasq(&host, home, "--address=/corp.example/192.0.2.54")?;
    let resolver = start_dnsmasq(&pair.network.server, home, "--address=/#/203.0.113.80")?;
    let active = pair.start_and_wait()?;
    check_client_name_resolves(&pair, "desk")?;
    for name in ["www.office.example", "x.nas.office.example"] {
        wait_for_dns_answer(&pair.network.client, LAN_GATEWAY, name, "203.0.113.80")?;
    }
    let line = format!("dig -r +short @{LAN_GATEWAY} desk.office.example");
    let address = run_on_host(&pair.network.client, &line)?;
    ensure!(address.starts_with("192.0.2.1"), "{address}");
    wait_for_dns_answer(&pair.network.client, LAN_GATEWAY, "desk", address.trim())?;
    pair.wait_for_ha_verdict(active, "protected")?;
    drop(resolver);
    pair.power_off(active)?;
    let client = &pair.network.client;
    for (query, expected) in [
        ("files.office.example", "nas.office.example.\n192.0.2.20"),
        ("-x 192.0.2.20", "nas.office.example."),
        ("home.example TXT", "\"a,b # c\""),
        ("home.example MX", "5 nas.office.example."),
        ("_smb._tcp.home.example SRV", "10 0 445 nas.office.example."),
        ("dc.corp.example", "192.0.2.54"),
        ("+tcp tcp.corp.example", "192.0.2.54"),
    ] {
        wait_for_dns_answer(client, LAN_GATEWAY, query, expected)?;
    }
    for (query, status) in [
        ("desk.office.example AAAA", "NOERROR"),
        ("+tcp nas.office.example AAAA", "NOERROR"),
        ("unknown.home.example", "NXDOMAIN"),
        ("-x 192.0.2.222", "NXDOMAIN"),
    ] {
        wait_for_empty_answer(client, query, status)?;
    }
    drop(directory);
    pair.wait_for_show_text(active.other(), "dhcp", "(for corp.example)")
}

pub(super) fn one_host_cannot_use_up_the_dns_forwarder(sandbox: &Sandbox) -> Result<()> {
    let lines = [STATIC_UPLINK_CONFIG, POOL_CONFIG, DNS_FORWARDER_CONFIG];
    let mut pair = prepare_pair(sandbox, &lines.concat(), "")?;
    // The resolver passes dead.example to a socket that never answers.
    let server = &pair.network.server;
    let _silent = server.run(|| UdpSocket::bind("127.0.0.1:5300"))??;
    let zones = "--address=/www.example/203.0.113.80 --server=/dead.example/127.0.0.1#5300";
    let options = format!("{zones} --local-ttl=600 --dns-forward-max=10000");
    let _resolver = start_dnsmasq(server, pair.directory(), &options)?;
    let other = add_lan_host(&pair)?;
    let active = pair.start_and_wait()?;
    let greedy = &pair.network.client;
    wait_for_dns_answer(greedy, LAN_GATEWAY, "www.example", "203.0.113.80")?;

    let connect = || (0..60).flat_map(|_| TcpStream::connect((LAN_GATEWAY, 53)));
    let idle = greedy.run(|| connect().collect::<Vec<_>>())?;
    ensure!(idle.len() == 50, "{} connections", idle.len());
    let line = format!("dig -r +short +tries=1 +time=10 @{LAN_GATEWAY}");
    let answer = run_on_host(&other, &format!("{line} +tcp tcp.www.example"))?;
    ensure!(answer.trim() == "203.0.113.80", "{answer}");

    let socket = greedy.run(|| UdpSocket::bind((CLIENT, 0)))??;
    let mut ids = 0_u16..10_000;
    wait::until_true("a refused query", || {
        for id in ids.by_ref().take(200) {
            let header = [id, 0x0100, 1, 0, 0, 0].map(u16::to_be_bytes).concat();
            let question = format!("\x04{id:04}\x04dead\x07example\0\0\x01\0\x01");
            let query = [header, question.into_bytes()].concat();
            socket.send_to(&query, (LAN_GATEWAY, 53))?;
        }
        Ok(dns_metric(&pair, active, "answers failed")? > 0.0)
    })?;
    let check_answer = |host: &Host, name: &str| {
        let answer = run_on_host(host, &format!("{line} {name}"))?;
        ensure!(answer.trim() == "203.0.113.80", "{name}: {answer}");
        Ok(())
    };
    check_answer(&other, "during.www.example")?;

    // The flood's backlog takes its sender's share of the cache. It has passed once a later message is counted.
    ensure!(pair.drop_count(active, "dns-malformed")? == 0);
    wait::until_true("a counted drop", || {
        socket.send_to(b"not a query", (LAN_GATEWAY, 53))?;
        Ok(pair.drop_count(active, "dns-malformed")? > 0)
    })?;
    check_answer(&other, "after.www.example")?;
    check_answer(greedy, "www.example")?;
    pair.wait_for_alarm(active, "host-limit")?;
    pair.wait_for_show_text(active, "alarms", &CLIENT.to_string())
}

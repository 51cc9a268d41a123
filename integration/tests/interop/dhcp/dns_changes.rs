//! Cases in which the DNS forwarder's settings or resolvers change. No client repeats a query.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream, UdpSocket};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use integration::{Pair, packages, wait};
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, LAN_GATEWAY};

use super::client::DHCP_UPLINK_CONFIG;
use super::dns::add_lan_host;
use super::programs::{start_dnsmasq, wait_for_dns_answer};
use super::server::{STATIC_UPLINK_CONFIG, dnsmasq_pid};
use super::{base_config_with_lines, prepare_pair};
use crate::gateway::run_on_host;
use crate::site::web_server::WebServer;

/// The address of every name at the provider's resolvers.
const ANSWER: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 80);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
const QUERY_INTERVAL: Duration = Duration::from_millis(5);

/// A query for the A record of `number`.`label`.example. The ID is `number`, and `label` has three letters.
fn query(number: u16, label: &str) -> Vec<u8> {
    let header = [number, 0x0100, 1, 0, 0, 0].map(u16::to_be_bytes).concat();
    let question = format!("\x05{number:05}\x03{label}\x07example\0\0\x01\0\x01");
    [header, question.into_bytes()].concat()
}

/// Sends `query` once, from a new socket in the calling thread's namespace.
fn send_over_udp(query: &[u8]) -> Result<UdpSocket> {
    let socket = UdpSocket::bind((CLIENT, 0))?;
    socket.set_read_timeout(Some(ANSWER_TIMEOUT))?;
    socket.connect((LAN_GATEWAY, 53))?;
    socket.send(query)?;
    Ok(socket)
}

fn check_udp_answer(socket: &UdpSocket) -> Result<()> {
    let mut answer = vec![0; 512];
    let length = socket.recv(&mut answer).context("no answer over UDP")?;
    answer.truncate(length);
    ensure!(answer.ends_with(&ANSWER.octets()), "{answer:?}");
    Ok(())
}

fn resolve_over_udp(query: &[u8]) -> Result<()> {
    check_udp_answer(&send_over_udp(query)?)
}

fn resolve_over_tcp(query: &[u8]) -> Result<()> {
    let mut stream = TcpStream::connect((LAN_GATEWAY, 53))?;
    stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
    let mut length = u16::try_from(query.len())?.to_be_bytes();
    stream.write_all(&[&length[..], query].concat())?;
    let received = stream.read_exact(&mut length);
    received.context("no answer over TCP")?;
    let mut answer = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut answer)?;
    ensure!(answer.ends_with(&ANSWER.octets()), "{answer:?}");
    Ok(())
}

/// Starts the provider's resolver. With `--no-daemon`, it would serve nobody else while a TCP connection is open, and a
/// restart of the forwarder or the removal of an address can leave one open.
fn start_forking_resolver(pair: &Pair) -> Result<Process> {
    let mut command = Command::new(packages::find_program("dnsmasq")?);
    let options = "--keep-in-foreground --conf-file=/dev/null --log-facility=- --pid-file= --user=root --group= --no-resolv --no-hosts";
    command.args(options.split(' '));
    command.arg(format!("--address=/#/{ANSWER}"));
    let (host, log) = (&pair.network.server, pair.directory().join("resolver.log"));
    Ok(Process::start(host, "dnsmasq", command, &log)?)
}

/// The settings of a forwarder, with `lines` below its `dns`.
fn forwarder_config(lines: &str) -> String {
    let lines = lines
        .split("; ")
        .flat_map(|it| ["router pair dns ", it, "\n"]);
    let fixed = [STATIC_UPLINK_CONFIG, "LAN dns-forwarder true\n"];
    fixed.into_iter().chain(lines).collect()
}

pub(super) fn commits_of_records_domains_and_resolvers_lose_no_query(
    sandbox: &Sandbox,
) -> Result<()> {
    // No host has the address 192.0.2.53.
    let lines = "server 203.0.113.10; domain one.example server 192.0.2.53; domain two.example server 192.0.2.53";
    let mut pair = prepare_pair(sandbox, &forwarder_config(lines), "")?;
    let server = &pair.network.server;
    run_on_host(server, "ip address add 203.0.113.11/32 dev lo")?;
    let _resolver = start_forking_resolver(&pair)?;
    let active = pair.start_and_wait()?;
    let (client, is_done) = (&pair.network.client, &AtomicBool::new(false));
    wait_for_dns_answer(client, LAN_GATEWAY, "www.example", &ANSWER.to_string())?;
    let keep_resolving = move |resolve: fn(&[u8]) -> Result<()>, label: &str| {
        let numbers = (0..u16::MAX).take_while(|_| !is_done.load(Ordering::Relaxed));
        for number in numbers {
            resolve(&query(number, label))?;
            std::thread::sleep(QUERY_INTERVAL);
        }
        anyhow::Ok(())
    };
    std::thread::scope(|scope| {
        let clients = [
            scope.spawn(|| client.run(|| keep_resolving(resolve_over_udp, "udp"))),
            scope.spawn(|| client.run(|| keep_resolving(resolve_over_tcp, "tcp"))),
        ];
        let committed = commit_a_reload_and_a_restart(&pair, active);
        is_done.store(true, Ordering::Relaxed);
        for thread in clients {
            thread
                .join()
                .map_err(|_| anyhow!("a client panicked"))???;
        }
        committed
    })
}

/// Each commit also removes the silent server of a domain, for which a query waits.
fn commit_a_reload_and_a_restart(pair: &Pair, active: Side) -> Result<()> {
    let client = &pair.network.client;
    let reloaded = "server 203.0.113.11; domain two.example server 192.0.2.53; record nas.example address 192.0.2.20";
    let restarted = "server 203.0.113.10; record nas.example text new";
    for (label, lines, record_type, expected, needs_restart) in [
        ("one", reloaded, "A", "192.0.2.20", false),
        ("two", restarted, "TXT", "\"new\"", true),
    ] {
        let process = dnsmasq_pid(pair, active)?;
        let waiting = client.run(|| send_over_udp(&query(0, label)))??;
        pair.commit(active, &base_config_with_lines(&forwarder_config(lines)))?;
        check_udp_answer(&waiting).context(label)?;
        let record = format!("nas.example {record_type}");
        wait_for_dns_answer(client, LAN_GATEWAY, &record, expected)?;
        ensure!((dnsmasq_pid(pair, active)? != process) == needs_restart);
    }
    Ok(())
}

pub(super) fn leased_resolver_that_is_internal_or_silent_loses_no_query(
    sandbox: &Sandbox,
) -> Result<()> {
    // The server of lab.example is behind a router on the LAN.
    let domains = "router pair dns domain corp.example server 192.0.2.53
router pair dns domain lab.example server 198.51.100.53
router pair routing default-instance static-route 198.51.100.0/24 1 next-hop 192.0.2.53";
    let mut pair = prepare_pair(sandbox, &[DHCP_UPLINK_CONFIG, domains].concat(), "")?;
    let (inner, home) = (add_lan_host(&pair)?, pair.directory());
    run_on_host(&inner, "ip address add 198.51.100.53/32 dev lo")?;
    let zones = "--address=/corp.example/lab.example/192.0.2.54";
    let _directory = start_dnsmasq(&inner, home, zones)?;
    let leased = "192.0.2.53,198.19.0.1,198.19.0.2,198.51.100.53";
    let options =
        format!("--port=0 --dhcp-range=203.0.113.50,203.0.113.50 --dhcp-option=6,{leased}");
    let _provider = start_dnsmasq(&pair.network.server, home, &options)?;
    let _resolver = start_forking_resolver(&pair)?;
    let active = pair.start_and_wait()?;
    let usable = r#""resolvers":["198.19.0.1","198.19.0.2","198.51.100.53"]"#;
    pair.wait_for_show_text(active, "dhcp", usable)?;
    let (client, provider) = (&pair.network.client, &pair.network.server);
    for name in ["dc.corp.example", "dc.lab.example"] {
        wait_for_dns_answer(client, LAN_GATEWAY, name, "192.0.2.54")?;
    }

    run_on_host(provider, "ip address add 198.19.0.1/32 dev lo")?;
    wait_for_dns_answer(client, LAN_GATEWAY, "www.example", &ANSWER.to_string())?;
    for (number, live, silent) in [(1, 2, 1), (2, 1, 2)] {
        provider.add_address("lo", format!("198.19.0.{live}/32"))?;
        run_on_host(
            provider,
            &format!("ip address del 198.19.0.{silent}/32 dev lo"),
        )?;
        client.run(|| resolve_over_udp(&query(number, "www")))??;
        client.run(|| resolve_over_tcp(&query(number + 10, "www")))??;
    }
    Ok(())
}

pub(super) fn a_block_list_of_a_million_names_loads_without_a_lost_query(
    sandbox: &Sandbox,
) -> Result<()> {
    let mut pair = prepare_pair(sandbox, &forwarder_config("server 203.0.113.10"), "")?;
    let names: String = (0..1_000_000)
        .map(|it| format!("0.0.0.0 host{it}.ads.example\n"))
        .collect::<Vec<_>>()
        .concat();
    let _list = WebServer::start(&pair.network.server, 8_000, move |_| names.clone())?;
    let (_resolver, active) = (start_forking_resolver(&pair)?, pair.start_and_wait()?);
    let client = &pair.network.client;
    wait_for_dns_answer(client, LAN_GATEWAY, "www.example", &ANSWER.to_string())?;
    pair.commit_settings(
        active,
        &["router pair dns block-list ads url http://203.0.113.10:8000/hosts"],
    )?;
    let (started, mut numbers) = (wait::monotonic_now(), 0..u16::MAX);
    let line = format!("dig -r +tries=1 +time=10 @{LAN_GATEWAY} host999999.ads.example");
    while !run_on_host(client, &line)?.contains("NXDOMAIN") {
        for _ in 0..20 {
            let number = numbers.next().context("the list has not loaded")?;
            client.run(|| resolve_over_udp(&query(number, "www")))??;
        }
    }
    println!(
        "the list was in effect after {:?}",
        wait::monotonic_now().saturating_sub(started)
    );
    Ok(())
}

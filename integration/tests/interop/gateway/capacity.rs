//! Many short sessions behind one address: an office, and a host that floods.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::{Pair, router_running, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::NetChange;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, ip_prefix};
use socket2::{Domain, Socket, Type};

use super::wait_for_failed_check;
use crate::TANDEM_BINARY;

pub(crate) const CASES: &[Case] = &[
    case!(host_that_floods_the_session_table_does_not_starve_other_hosts).run_alone(),
    case!(lan_hosts_open_more_nat_sessions_than_one_address_has_ports)
        .mark_as_slow()
        .run_alone(),
];

/// The number of TCP connections, and of DNS queries, started per second.
const REQUESTS_PER_SECOND: u32 = 2_000;
const CLIENT_THREADS: u32 = 64;

/// The client and server addresses of request `number`, out of 100 clients and 20 servers.
fn client_and_server_for_request(number: u32) -> (Ipv4Addr, Ipv4Addr) {
    let after = |first: [u8; 4], offset| Ipv4Addr::from_bits(u32::from_be_bytes(first) + offset);
    (
        after([192, 0, 2, 101], number % 100),
        after([203, 0, 113, 100], number / 100 % 20),
    )
}

/// Starts a pair between 100 clients and 20 web and DNS servers. The servers run until the test process exits.
fn start_office_network(sandbox: &Sandbox, program: &str) -> Result<(Pair, Side)> {
    let (pair, active) = Pair::launch(sandbox, router_running(program).vrrp_interval_ms(250))?;
    let network = &pair.network;
    network.enable_xdp_redirect()?;
    let clients: Vec<_> = (0..100)
        .map(|it| NetChange::Address("lan0", ip_prefix(client_and_server_for_request(it).0, 24)))
        .collect();
    network.client.apply(&clients)?;
    for (_, address) in (0..20).map(|it| client_and_server_for_request(it * 100)) {
        network.server.add_address("wan0", ip_prefix(address, 24))?;
        let web = network.server.run(|| TcpListener::bind((address, 80)))??;
        thread::spawn(move || {
            web.incoming()
                .try_for_each(|stream| stream?.write_all(b"ok"))
        });
        let dns = network.server.run(|| UdpSocket::bind((address, 53)))??;
        thread::spawn(move || -> std::io::Result<()> {
            loop {
                let mut query = [0; 4];
                let (length, client) = dns.recv_from(&mut query)?;
                if length == query.len() {
                    dns.send_to(&query, client)?;
                }
            }
        });
    }
    Ok((pair, active))
}

/// Makes one DNS query and one TCP connection. Returns how often the query was repeated after a loss.
fn resolve_connect_and_count_retries(number: u32) -> Result<u32> {
    let (client, server) = client_and_server_for_request(number);
    let (resolver, mut answer) = (UdpSocket::bind((client, 0))?, [0; 4]);
    resolver.set_read_timeout(Some(Duration::from_secs(1)))?;
    let repeated = (0..5).find(|_| {
        resolver
            .send_to(&number.to_be_bytes(), (server, 53))
            .is_ok()
            && resolver.recv(&mut answer).is_ok()
    });
    ensure!(
        repeated.is_some() && answer == number.to_be_bytes(),
        "query {number} got {answer:?}"
    );
    let mut socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.bind(&SocketAddr::from((client, 0)).into())?;
    socket.connect_timeout(&SocketAddr::from((server, 80)).into(), wait::WAIT_TIMEOUT)?;
    socket.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
    let mut page = Vec::new();
    socket
        .read_to_end(&mut page)
        .with_context(|| format!("connection {number}"))?;
    ensure!(page == b"ok", "connection {number} got {page:?}");
    Ok(repeated.unwrap_or_default())
}

fn join_thread<T>(thread: thread::ScopedJoinHandle<'_, T>) -> T {
    thread
        .join()
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn host_that_floods_the_session_table_does_not_starve_other_hosts(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = start_office_network(sandbox, TANDEM_BINARY)?;
    pair.wait_for_cluster_version(types::ClusterVersion::NEWEST_SUPPORTED)?;
    pair.commit_settings(active, &["router pair sessions max-sessions 10000"])?;
    let (client, is_over, started) = (
        &pair.network.client,
        AtomicBool::new(false),
        wait::monotonic_now(),
    );
    let epoch = integration::reply::string_field(&pair.show(active, "ha")?, "epoch");
    let flood = || -> Result<()> {
        for number in (0..10_000_000).take_while(|_| {
            !is_over.load(Relaxed) && wait::monotonic_now() < started + wait::WAIT_TIMEOUT
        }) {
            UdpSocket::bind((CLIENT, 0))?
                .send_to(b"x", (client_and_server_for_request(0).1, 53))?;
            // A faster flood overruns the socket of a debug build, and the kernel then drops any host's packets.
            if number % 6 == 0 {
                thread::sleep(Duration::from_millis(1));
            }
        }
        Ok(())
    };
    thread::scope(|scope| {
        let flooder = scope.spawn(|| client.run(flood));
        let result = wait_for_failed_check(&pair, "session-table").and_then(|()| {
            client.run(|| {
                (0..20).try_for_each(|it| resolve_connect_and_count_retries(it).map(drop))
            })?
        });
        ensure!(!flooder.is_finished(), "the flood ended early: {result:?}");
        is_over.store(true, Relaxed);
        join_thread(flooder)??;
        result
    })?;
    ensure!(
        integration::reply::string_field(&pair.show(active, "ha")?, "epoch") == epoch,
        "the role moved"
    );
    Ok(())
}

/// Checks that an office can open more short sessions than there are NAT ports. `TANDEM_SOAK_SECONDS` and
/// `TANDEM_SOAK_PROGRAM` make it a soak test of an optimized build.
fn lan_hosts_open_more_nat_sessions_than_one_address_has_ports(sandbox: &Sandbox) -> Result<()> {
    let seconds: u32 = std::env::var("TANDEM_SOAK_SECONDS").map_or(Ok(40), |it| it.parse())?;
    let (pair, active) = start_office_network(
        sandbox,
        &std::env::var("TANDEM_SOAK_PROGRAM").unwrap_or(TANDEM_BINARY.into()),
    )?;
    let (next, repeated, started) = (AtomicU32::new(0), AtomicU32::new(0), wait::monotonic_now());
    let sleep_until =
        |time: Duration| thread::sleep((started + time).saturating_sub(wait::monotonic_now()));
    let client = || -> Result<()> {
        for number in std::iter::repeat_with(|| next.fetch_add(1, Relaxed))
            .take_while(|it| *it < seconds * REQUESTS_PER_SECOND)
        {
            sleep_until(Duration::from_secs(number.into()) / REQUESTS_PER_SECOND);
            repeated.fetch_add(resolve_connect_and_count_retries(number)?, Relaxed);
        }
        Ok(())
    };
    thread::scope(|scope| {
        let clients: Vec<_> = (0..CLIENT_THREADS)
            .map(|_| scope.spawn(|| pair.network.client.run(client)))
            .collect();
        for step in 1..=20 {
            sleep_until(Duration::from_secs(seconds.into()) * step / 20);
            if step == 10 {
                pair.run_cli(active, &["request", "ha", "switchover"])?
                    .expect_exit(0, &[])?;
            }
            let [a, b] = Side::BOTH.map(|side| resident_memory_text(&pair, side));
            let (time, sessions) = (
                seconds * step / 20,
                pair.ha_status(active)?.installed_session_count,
            );
            eprintln!(
                "{time} s: {next:?} requests, {repeated:?} queries repeated, {sessions} sessions, {} and {}",
                a?, b?
            );
        }
        clients
            .into_iter()
            .try_for_each(|client| join_thread(client)?)
    })?;
    pair.wait_until_active(active.other())?;
    for side in Side::BOTH {
        for reason in ["nat-exhausted", "session-table-full"] {
            ensure!(pair.drop_count(side, reason)? == 0, "{reason}");
        }
    }
    Ok(())
}

fn resident_memory_text(pair: &Pair, side: Side) -> Result<String> {
    let status = std::fs::read_to_string(format!(
        "/proc/{}/status",
        pair.process_id(Member::Node(side))?
    ))?;
    let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    Ok(resident.context("VmRSS")?.trim().to_owned())
}

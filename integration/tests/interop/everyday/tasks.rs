//! Types the lines of everyday-tasks.md, and checks each task with traffic.

use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::sockets::{check_two_way_bulk_transfer, connect_tcp, listen_tcp};
use integration::wait;
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::{LAN_GATEWAY, SERVER};
use socket2::{Domain, Socket, Type};

use super::rig::Rig;
use crate::dhcp::programs::{Dhclient, wait_for_dns_answer};
use crate::gateway::run_on_host;

const PAGE: &str = include_str!("../../../../docs/operate/everyday-tasks.md");

/// Runs the code block below `heading`, and returns its output.
fn run_task(rig: &Rig, heading: &str) -> Result<String> {
    let (_, section) = PAGE
        .split_once(&format!("## {heading}\n"))
        .context("no such heading")?;
    let block = section.split("```").nth(1).context("no code block")?;
    let lines: Vec<_> = block.lines().skip(1).collect();
    ensure!((1..=4).contains(&lines.len()), "{lines:?}");
    let output = rig.shell(&lines)?;
    ensure!(
        !output.contains("warning") && !output.contains("move config"),
        "{output}"
    );
    Ok(output)
}

/// A host, one of its addresses, and the address and port to which it connects.
type Flow<'a> = (&'a Host, &'a str, &'a str);

fn connects((host, source, target): Flow<'_>) -> Result<bool> {
    let socket = host.run(|| Socket::new(Domain::IPV4, Type::STREAM, None))??;
    socket.bind(&SocketAddr::new(source.parse()?, 0).into())?;
    let target: SocketAddr = target.parse()?;
    Ok(socket
        .connect_timeout(&target.into(), Duration::from_secs(1))
        .is_ok())
}

fn expect_flows(open: &[Flow<'_>], closed: &[Flow<'_>]) -> Result<()> {
    for flow in open {
        wait::until_true(&format!("{} to reach {}", flow.1, flow.2), || {
            connects(*flow)
        })?;
    }
    for flow in closed {
        ensure!(!connects(*flow)?, "{} reaches {}", flow.1, flow.2);
    }
    Ok(())
}

pub(super) fn documented_tasks_take_at_most_four_lines_and_change_the_traffic(
    sandbox: &Sandbox,
) -> Result<()> {
    ensure!(
        PAGE.matches("```tandem").count() == 10,
        "a task has no check"
    );
    let rig = Rig::start(sandbox)?;
    run_task(&rig, "Add a VLAN")?;
    let dhclient = Dhclient::start(&rig.guest, "lan0", sandbox.directory())?;
    let leased = dhclient.wait_for_address()?.to_string();
    wait_for_dns_answer(&rig.guest, [198, 18, 30, 1], "www.example", "198.51.100.7")?;
    rig.expect("show dhcp leases", &[&leased])?;
    rig.expect("ping guest count 2 timeout 5", &[&leased])?;
    check_policy_tasks(&rig, &leased)?;
    check_uplink_tasks(&rig)?;

    let client = &rig.pair.network.client;
    run_task(&rig, "Reserve a lease")?;
    run_on_host(client, "ip -4 address flush dev lan0")?;
    run_on_host(client, "ip link set lan0 address 02:00:00:00:00:20")?;
    let dhclient = Dhclient::start(client, "lan0", sandbox.directory())?;
    ensure!(dhclient.wait_for_address()?.octets() == [192, 0, 2, 20]);
    run_task(&rig, "Add a local DNS name")?;
    wait_for_dns_answer(client, LAN_GATEWAY, "nas.office.example", "192.0.2.20")
}

fn check_policy_tasks(rig: &Rig, leased: &str) -> Result<()> {
    let (lan, internet, guest) = (
        &rig.pair.network.client,
        &rig.pair.network.server,
        &rig.guest,
    );
    run_on_host(lan, "ip link set lan0 address 02:00:00:00:00:50")?;
    for host in [31, 50, 80] {
        run_on_host(lan, &format!("ip address add 192.0.2.{host}/24 dev lan0"))?;
    }
    run_on_host(guest, "ip address add 198.18.30.10/24 dev lan0")?;
    let mut listeners = Vec::new();
    for (host, port) in [(internet, 80), (lan, 631), (lan, 8443)] {
        listeners.push(host.run(|| TcpListener::bind(("0.0.0.0", port)))??);
    }
    let browsing = |host, source| (host, source, "198.51.100.7:80");
    let printing = |source| (guest, source, "192.0.2.31:631");
    let visiting = |source| (internet, source, "203.0.113.1:443");
    expect_flows(
        &[browsing(guest, leased), browsing(lan, "192.0.2.100")],
        &[printing("198.18.30.10"), visiting("198.51.100.7")],
    )?;

    run_task(rig, "Forward a port")?;
    let listed = [
        visiting("198.51.100.70"),
        (lan, "192.0.2.100", "198.51.100.205:80"),
    ];
    expect_flows(&listed, &[])?;
    rig.expect(
        "show nat",
        &["tcp 443", "192.0.2.80:8443", "address of wan (203.0.113.1)"],
    )?;

    run_task(rig, "Block a host")?;
    expect_flows(
        &[browsing(guest, leased)],
        &[
            browsing(lan, "192.0.2.50"),
            browsing(lan, "192.0.2.100"),
            visiting("198.51.100.70"),
        ],
    )?;
    rig.shell(&["edit host tv blocked false", "commit"])?;

    run_task(rig, "Allow one host to one port")?;
    expect_flows(
        &[printing("198.18.30.10")],
        &[printing(leased), (guest, "198.18.30.10", "192.0.2.31:8443")],
    )?;

    run_task(rig, "Block a list")?;
    expect_flows(
        &[visiting("198.51.100.7"), browsing(lan, "192.0.2.100")],
        &listed,
    )
}

fn check_uplink_tasks(rig: &Rig) -> Result<()> {
    let network = &rig.pair.network;
    let listener = listen_tcp(&network.server, SERVER.into())?;
    let mut client = connect_tcp(&rig.guest, listener.local_addr()?)?;
    let (mut server, _) = listener.accept()?;
    wait::until_true("the busy host to be first", || {
        check_two_way_bulk_transfer(&mut client, &mut server)?;
        let table = run_task(rig, "Find the bandwidth user")?;
        let first = table
            .lines()
            .find(|it| it.contains("192.0.2.") || it.contains("198.18.30."));
        Ok(first.is_some_and(|it| it.contains("guest")))
    })?;

    let listener = listen_tcp(&network.server, [198, 51, 100, 7].into())?;
    for (task, public) in [
        ("Change the WAN address", "203.0.113.5"),
        ("Roll back", "203.0.113.1"),
    ] {
        run_task(rig, task)?;
        let _client = connect_tcp(&network.client, listener.local_addr()?)?;
        let source = listener.accept()?.1.ip();
        ensure!(source.to_string() == public, "{task}: {source}");
    }
    rig.expect("show ip route", &["192.0.2.0/24", "203.0.113.254"])
}

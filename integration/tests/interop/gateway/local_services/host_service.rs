//! Services of the nodes' Linux on gateway addresses.

use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::sockets::{bytes, connect, expect_no_datagram, receive, transfer_bulk, udp_to};
use integration::{Pair, packages, wait};
use lab::cluster::Member;
use lab::host::Host;
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, CLIENT_V6, LAN_GATEWAY, LAN_GATEWAY_V6, WAN_ADDRESS};

use super::{configure, prints, private_run_directory, run, start};

/// The gateway's and the client's address of each family.
const FAMILIES: [(IpAddr, IpAddr); 2] = [
    (IpAddr::V4(LAN_GATEWAY), IpAddr::V4(CLIENT)),
    (IpAddr::V6(LAN_GATEWAY_V6), IpAddr::V6(CLIENT_V6)),
];

/// Logs in to a server of [`start_sshds`].
pub(crate) const SSH: &str = "ssh -qnT -F none -i /run/key -o IdentityAgent=none -o BatchMode=yes -o ConnectTimeout=5 \
    -o StrictHostKeyChecking=no -o UserKnownHostsFile=/run/known_hosts";

/// Starts an sshd that prints the node's name and the client's address.
fn sshd(pair: &Pair, side: Side) -> Result<Process> {
    let (home, name) = (pair.home(Member::Node(side)), side.name());
    let config = format!(
        "HostKey /run/key\nAuthorizedKeysFile /run/key.pub\nPidFile none\nForceCommand echo node {name} $SSH_CLIENT\n"
    );
    std::fs::write(home.join("sshd_config"), config)?;
    let mut command = Command::new(packages::program("sshd")?);
    command
        .args(["-D", "-e", "-f"])
        .arg(home.join("sshd_config"));
    Ok(Process::start(
        pair.host(Member::Node(side)),
        "sshd",
        command,
        &home.join("sshd.log"),
    )?)
}

fn serves(pair: &Pair, side: Side, (gateway, client): (IpAddr, IpAddr)) -> Result<()> {
    let ssh = format!("{SSH} {gateway}");
    prints(
        &pair.network.client,
        &ssh,
        &format!("node {} {client} ", side.name()),
    )?;
    let curl = format!(
        "curl -qskf -m 5 --noproxy * https://{}/",
        SocketAddr::new(gateway, 8443)
    );
    prints(&pair.network.client, &curl, "<title>").map(drop)
}

pub(crate) fn start_sshds(pair: &Pair) -> Result<[Process; 2]> {
    private_run_directory()?;
    std::fs::create_dir("/run/sshd")?;
    ensure!(
        Command::new("ssh-keygen")
            .args(["-q", "-t", "ed25519", "-N", "", "-f", "/run/key"])
            .status()?
            .success()
    );
    Ok([sshd(pair, Side::A)?, sshd(pair, Side::B)?])
}

pub(super) fn ssh_and_the_web_page_follow_the_role(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = start(sandbox, "", "")?;
    let _daemons = start_sshds(&pair)?;
    pair.configure(
        active,
        &[
            "router pair system api port 8443",
            "router pair node a api-address 127.0.0.1",
            "router pair node b api-address 0.0.0.0",
        ],
    )?;
    configure(
        &pair,
        active,
        "lan",
        &[
            "host-service ssh access-policy lan permission allow",
            "host-service web access-policy lan permission allow",
        ],
    )?;
    for side in Side::BOTH {
        serves(&pair, side, (side.lan().into(), CLIENT.into()))?;
    }
    FAMILIES
        .into_iter()
        .try_for_each(|it| serves(&pair, active, it))?;
    pair.wait_for_verdict(active, "protected")?;
    pair.fail(active)?;
    FAMILIES
        .into_iter()
        .try_for_each(|it| serves(&pair, active.other(), it))
}

fn kernel_state(node: &Host) -> Result<String> {
    [
        "ip -4 rule",
        "ip -6 rule",
        "ip -br address",
        "ip route show table all",
    ]
    .iter()
    .map(|it| run(node, it))
    .collect()
}

pub(super) fn only_the_access_policy_opens_a_port(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = start(sandbox, "", "")?;
    let (node, client) = (pair.host(Member::Node(active)), &pair.network.client);
    let (before, routes) = (kernel_state(node)?, run(node, "ip route")?);
    let ntp = node.run(|| UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 123)))??;
    let _on_standby = pair
        .host(Member::Node(active.other()))
        .run(|| UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 123)))??;
    let is_dropped = |from: &Host, reason: &str| {
        let (socket, count) = (
            udp_to(from, (LAN_GATEWAY, 123).into())?,
            pair.dropped(active, reason)?,
        );
        wait::until_true(reason, || {
            let _may_be_refused = socket.send(b"time");
            Ok(pair.dropped(active, reason)? > count)
        })?;
        expect_no_datagram(&ntp, Duration::from_millis(200))
    };
    is_dropped(client, "no-service")?;
    configure(&pair, active, "lan", &["host-service ntp enabled true"])?;
    is_dropped(client, "host-service-denied")?;
    configure(
        &pair,
        active,
        "lan",
        &[
            "host-service ntp access-policy 0.0.0.0/0 permission allow",
            &format!("host-service ntp access-policy {CLIENT}/32 permission deny"),
            "host-service dns access-policy lan permission allow",
            "host-service custom transport tcp port-range 8080 end-port 8081",
            "host-service custom access-policy lan permission allow",
        ],
    )?;
    carries_tcp_and_fragments(&pair, active)?;
    // Its listener has closed, which would make the nodes unready.
    configure(&pair, active, "lan", &["host-service dns enabled false"])?;
    is_dropped(client, "host-service-denied")?;
    run(
        &pair.network.server,
        &format!("ip route replace {LAN_GATEWAY} via {WAN_ADDRESS}"),
    )?;
    is_dropped(&pair.network.server, "host-service-denied")?;
    // The kernel must not accept its internal address from the LAN.
    run(
        client,
        &format!("ip route add 198.19.240.1 via {}", active.lan()),
    )?;
    udp_to(client, "198.19.240.1:123".parse()?)?.send(b"time")?;
    expect_no_datagram(&ntp, Duration::from_millis(300))?;
    ensure!(run(node, "ip route")? == routes);

    pair.kill(Member::Node(active))?;
    pair.start(Member::Node(active))?;
    pair.wait_until_ready()?;
    pair.terminate(Member::Node(active))?;
    let after = kernel_state(pair.host(Member::Node(active)))?;
    ensure!(after == before, "{before}\n{after}");
    Ok(())
}

fn carries_tcp_and_fragments(pair: &Pair, active: Side) -> Result<()> {
    let (node, client) = (pair.host(Member::Node(active)), &pair.network.client);
    run(client, "ethtool -K lan0 tx on tso on gso on")?;
    let listener = node.run(|| TcpListener::bind((Ipv6Addr::UNSPECIFIED, 8081)))??;
    for (gateway, source) in FAMILIES {
        let mut near = wait::until("a connection", || {
            connect(client, (gateway, 8081).into()).map(Some)
        })?;
        let (mut far, from) = listener.accept()?;
        ensure!(from.ip().to_canonical() == source, "{from}");
        if gateway.is_ipv4() {
            // The connection survives a commit and the repair of a deleted rule.
            configure(pair, active, "lan", &["address 192.0.2.9 prefix-length 24"])?;
            run(node, "ip rule del table 7400")?;
        }
        transfer_bulk(&mut near, &mut far)?;

        let query = udp_to(client, (gateway, 53).into())?;
        query.send(b"query")?;
        let refusal = query
            .recv(&mut [0; 16])
            .err()
            .context("a reply from a closed port")?;
        ensure!(
            refusal.kind() == std::io::ErrorKind::ConnectionRefused,
            "{refusal}"
        );
        let internal = far.local_addr()?.ip().to_canonical();
        let server = node.run(|| UdpSocket::bind((internal, 53)))??;
        server.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
        query.send(&bytes(1, 4_000))?;
        let (datagram, from) = receive(&server).context("a fragmented query")?;
        server.send_to(&datagram, from)?;
        ensure!(receive(&query).context("a fragmented reply")?.0 == bytes(1, 4_000));
    }
    Ok(())
}

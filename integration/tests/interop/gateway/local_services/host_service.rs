//! Services of the nodes' Linux on gateway addresses.

use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::sockets::{
    check_two_way_bulk_transfer, connect_tcp, connect_udp, expect_no_datagram, receive_datagram,
    seeded_bytes,
};
use integration::{Pair, packages, wait};
use lab::cluster::Member;
use lab::host::Host;
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, CLIENT_V6, LAN_GATEWAY, LAN_GATEWAY_V6, WAN_ADDRESS};

use super::{
    configure_lan_interface, mount_private_run_dir, run_on_host, start_pair_with_hooks,
    wait_for_output,
};

/// The gateway's and the client's address of each family.
const GATEWAY_AND_CLIENT_IPS: [(IpAddr, IpAddr); 2] = [
    (IpAddr::V4(LAN_GATEWAY), IpAddr::V4(CLIENT)),
    (IpAddr::V6(LAN_GATEWAY_V6), IpAddr::V6(CLIENT_V6)),
];

/// The ssh command line, without a destination, that logs in to a server started by [`start_sshds`].
pub(crate) const SSH_COMMAND: &str = "ssh -qnT -F none -i /run/key -o IdentityAgent=none -o BatchMode=yes -o ConnectTimeout=5 \
    -o StrictHostKeyChecking=no -o UserKnownHostsFile=/run/known_hosts";

/// Starts an sshd that prints the node's name and the client's address.
fn start_sshd(pair: &Pair, side: Side) -> Result<Process> {
    let (home, name) = (pair.member_dir(Member::Node(side)), side.name());
    let config = format!(
        "HostKey /run/key\nAuthorizedKeysFile /run/key.pub\nPidFile none\nForceCommand echo node {name} $SSH_CLIENT\n"
    );
    std::fs::write(home.join("sshd_config"), config)?;
    let mut command = Command::new(packages::find_program("sshd")?);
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

fn check_ssh_and_https(pair: &Pair, side: Side, (gateway, client): (IpAddr, IpAddr)) -> Result<()> {
    let ssh = format!("{SSH_COMMAND} {gateway}");
    wait_for_output(
        &pair.network.client,
        &ssh,
        &format!("node {} {client} ", side.name()),
    )?;
    let curl = format!(
        "curl -qskf -m 5 --noproxy * https://{}/",
        SocketAddr::new(gateway, 8443)
    );
    wait_for_output(&pair.network.client, &curl, "<title>").map(drop)
}

pub(crate) fn start_sshds(pair: &Pair) -> Result<[Process; 2]> {
    mount_private_run_dir()?;
    std::fs::create_dir("/run/sshd")?;
    ensure!(
        Command::new("ssh-keygen")
            .args(["-q", "-t", "ed25519", "-N", "", "-f", "/run/key"])
            .status()?
            .success()
    );
    Ok([start_sshd(pair, Side::A)?, start_sshd(pair, Side::B)?])
}

pub(super) fn ssh_and_https_on_the_virtual_address_follow_the_active_node(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = start_pair_with_hooks(sandbox, "", "")?;
    let _daemons = start_sshds(&pair)?;
    pair.commit_settings(
        active,
        &[
            "router pair system api port 8443",
            "router pair node a api-address 127.0.0.1",
            "router pair node b api-address 0.0.0.0",
        ],
    )?;
    configure_lan_interface(
        &pair,
        active,
        "lan",
        &[
            "host-service ssh access-policy lan permission allow",
            "host-service web access-policy lan permission allow",
        ],
    )?;
    for side in Side::BOTH {
        check_ssh_and_https(&pair, side, (side.lan_address().into(), CLIENT.into()))?;
    }
    GATEWAY_AND_CLIENT_IPS
        .into_iter()
        .try_for_each(|it| check_ssh_and_https(&pair, active, it))?;
    pair.wait_for_ha_verdict(active, "protected")?;
    pair.power_off(active)?;
    GATEWAY_AND_CLIENT_IPS
        .into_iter()
        .try_for_each(|it| check_ssh_and_https(&pair, active.other(), it))
}

fn kernel_routing_state(node: &Host) -> Result<String> {
    [
        "ip -4 rule",
        "ip -6 rule",
        "ip -br address",
        "ip route show table all",
    ]
    .iter()
    .map(|it| run_on_host(node, it))
    .collect()
}

pub(super) fn host_service_port_is_reachable_only_if_its_access_policy_allows(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = start_pair_with_hooks(sandbox, "", "")?;
    let (node, client) = (pair.host(Member::Node(active)), &pair.network.client);
    let (before, routes) = (kernel_routing_state(node)?, run_on_host(node, "ip route")?);
    let ntp = node.run(|| UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 123)))??;
    let _on_standby = pair
        .host(Member::Node(active.other()))
        .run(|| UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 123)))??;
    let is_dropped = |from: &Host, reason: &str| {
        let (socket, count) = (
            connect_udp(from, (LAN_GATEWAY, 123).into())?,
            pair.drop_count(active, reason)?,
        );
        wait::until_true(reason, || {
            let _may_be_refused = socket.send(b"time");
            Ok(pair.drop_count(active, reason)? > count)
        })?;
        expect_no_datagram(&ntp, Duration::from_millis(200))
    };
    is_dropped(client, "no-service")?;
    configure_lan_interface(&pair, active, "lan", &["host-service ntp enabled true"])?;
    is_dropped(client, "host-service-denied")?;
    configure_lan_interface(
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
    check_tcp_and_fragments(&pair, active)?;
    // Its listener has closed, which would make the nodes unready.
    configure_lan_interface(&pair, active, "lan", &["host-service dns enabled false"])?;
    is_dropped(client, "host-service-denied")?;
    run_on_host(
        &pair.network.server,
        &format!("ip route replace {LAN_GATEWAY} via {WAN_ADDRESS}"),
    )?;
    is_dropped(&pair.network.server, "host-service-denied")?;
    // The kernel must not accept its internal address from the LAN.
    client.add_route("198.19.240.1", active.lan_address())?;
    connect_udp(client, "198.19.240.1:123".parse()?)?.send(b"time")?;
    expect_no_datagram(&ntp, Duration::from_millis(300))?;
    ensure!(run_on_host(node, "ip route")? == routes);

    pair.kill(Member::Node(active))?;
    pair.start(Member::Node(active))?;
    pair.wait_until_ready()?;
    pair.terminate(Member::Node(active))?;
    let after = kernel_routing_state(pair.host(Member::Node(active)))?;
    // A node that stops also removes the link by which its Linux reaches the Internet.
    let is_kept = |line: &&str| {
        ["tandem-out", " 7401", " 7402"]
            .iter()
            .all(|it| !line.contains(it))
    };
    ensure!(
        after.lines().eq(before.lines().filter(is_kept)),
        "{before}\n{after}"
    );
    Ok(())
}

fn check_tcp_and_fragments(pair: &Pair, active: Side) -> Result<()> {
    let (node, client) = (pair.host(Member::Node(active)), &pair.network.client);
    run_on_host(client, "ethtool -K lan0 tx on tso on gso on")?;
    let listener = node.run(|| TcpListener::bind((Ipv6Addr::UNSPECIFIED, 8081)))??;
    for (gateway, source) in GATEWAY_AND_CLIENT_IPS {
        let mut near = wait::until("a connection", || {
            connect_tcp(client, (gateway, 8081).into()).map(Some)
        })?;
        let (mut far, from) = listener.accept()?;
        ensure!(from.ip().to_canonical() == source, "{from}");
        if gateway.is_ipv4() {
            // The connection survives a commit and the repair of a deleted rule.
            configure_lan_interface(pair, active, "lan", &["address 192.0.2.9 prefix-length 24"])?;
            run_on_host(node, "ip rule del table 7400")?;
        }
        check_two_way_bulk_transfer(&mut near, &mut far)?;

        let query = connect_udp(client, (gateway, 53).into())?;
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
        query.send(&seeded_bytes(1, 4_000))?;
        let (datagram, from) = receive_datagram(&server).context("a fragmented query")?;
        server.send_to(&datagram, from)?;
        ensure!(
            receive_datagram(&query).context("a fragmented reply")?.0 == seeded_bytes(1, 4_000)
        );
    }
    Ok(())
}

//! Clients of router discovery, SNMP, multicast, the broadcast relay and UDP echo.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::packages;
use lab::host::Host;

use super::{Client, InvalidReplyError};
use crate::site::topology::HOST_DEVICE;

/// Creates a client that solicits an advertisement of the /64 that `subnet` returns.
pub(crate) fn router_discovery_client(subnet: impl Fn() -> Ipv6Addr + Send + 'static) -> Client {
    Client::new(Duration::from_secs(2), move || {
        let output = Command::new(packages::find_program("rdisc6")?)
            .args(["-1nq", "-r2", "-w1000", HOST_DEVICE])
            .output()?;
        ensure!(
            String::from_utf8(output.stdout)?.contains(&format!("{}/64", subnet())),
            "no advertisement of the prefix"
        );
        Ok(())
    })
}

/// Creates a client that reads the interface names from `agent`, with the community of `extended.conf`.
pub(crate) fn snmp_client(agent: Ipv4Addr, state_directory: PathBuf) -> Client {
    const IF_NAME: &str = ".1.3.6.1.2.1.31.1.1.1.1";
    Client::new(Duration::from_secs(2), move || {
        let output = Command::new(packages::find_program("snmpbulkwalk")?)
            .env("SNMP_PERSISTENT_DIR", &state_directory)
            .args(["-v2c", "-csite-test", "-r1", &agent.to_string(), IF_NAME])
            .output()?;
        ensure!(
            String::from_utf8(output.stdout)?.contains("wan2"),
            "no list of interfaces"
        );
        Ok(())
    })
}

/// Creates a client that exchanges echoes on one UDP flow. It has no backoff, so it measures an outage to about 0.1 s.
pub(crate) fn udp_flow_client(host: &Host, server: SocketAddr) -> Result<Client> {
    const ECHO_INTERVAL: Duration = Duration::from_millis(50);
    let socket = host.run(|| connect_with_timeout(server, ECHO_INTERVAL))??;
    Ok(Client::new(ECHO_INTERVAL, move || {
        socket.send(b"echo")?;
        socket.recv(&mut [0; 4]).ok().context("no echo")?;
        // Late echoes must not count for later attempts.
        socket.set_nonblocking(true)?;
        while socket.recv(&mut [0; 4]).is_ok() {}
        Ok(socket.set_nonblocking(false)?)
    }))
}

/// Creates a client that exchanges one echo on a new UDP flow, with the address that `server` returns.
pub(crate) fn new_flow_client(server: impl Fn() -> SocketAddr + Send + 'static) -> Client {
    Client::new(Duration::from_secs(1), move || {
        let socket = connect_with_timeout(server(), Duration::from_millis(1_500))?;
        socket.send(b"echo")?;
        socket.recv(&mut [0; 4]).ok().context("no echo")?;
        Ok(())
    })
}

/// Creates a client that sends one multicast datagram per attempt, which the receiving host must get.
pub(crate) fn multicast_client(
    (sender, source): (&Host, Ipv4Addr),
    (receiver, member): (&Host, Ipv4Addr),
) -> Result<Client> {
    let group = (Ipv4Addr::new(233, 252, 0, 1), 5004);
    // Linux sends multicast by the device that has the bound address.
    let sender = sender.run(|| UdpSocket::bind((source, 0)))??;
    sender.set_multicast_ttl_v4(8)?;
    let receiver = receiver.run(|| UdpSocket::bind(group))??;
    receiver.join_multicast_v4(&group.0, &member)?;
    receiver.set_read_timeout(Some(Duration::from_secs(1)))?;
    Ok(Client::new(Duration::from_millis(200), move || {
        sender.send_to(b"frame", group)?;
        receiver.recv(&mut [0; 5]).ok().context("no datagram")?;
        Ok(())
    }))
}

/// Creates a client that broadcasts to two ports. The receiving host must get only the one that `broadband.conf` relays.
pub(crate) fn broadcast_client(
    (sender, broadcast): (&Host, Ipv4Addr),
    receiver: &Host,
) -> Result<Client> {
    const RELAYED_PORT: u16 = 27_036;
    const OTHER_PORT: u16 = 27_037;
    let bind = |host: &Host, port| host.run(|| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)));
    let sender = bind(sender, 0)??;
    let (relayed, other) = (bind(receiver, RELAYED_PORT)??, bind(receiver, OTHER_PORT)??);
    sender.set_broadcast(true)?;
    relayed.set_read_timeout(Some(Duration::from_secs(1)))?;
    other.set_nonblocking(true)?;
    let mut number = 0_u64;
    Ok(Client::new(Duration::from_millis(500), move || {
        ensure!(
            other.recv(&mut [0; 8]).is_err(),
            InvalidReplyError(format!("a broadcast to port {OTHER_PORT} was relayed"))
        );
        number += 1;
        for port in [OTHER_PORT, RELAYED_PORT] {
            sender.send_to(&number.to_be_bytes(), (broadcast, port))?;
        }
        let mut payload = [0; 8];
        while payload != number.to_be_bytes() {
            relayed.recv(&mut payload).ok().context("no broadcast")?;
        }
        Ok(())
    }))
}

pub(crate) fn connect_with_timeout(server: SocketAddr, timeout: Duration) -> Result<UdpSocket> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
    socket.connect(server)?;
    socket.set_read_timeout(Some(timeout))?;
    Ok(socket)
}

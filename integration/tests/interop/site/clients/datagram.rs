//! Clients of DNS, router discovery and UDP echo.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::packages;
use lab::host::Host;
use lab::traffic::unix_nanos;

use super::Client;
use crate::site::layout::{INTERNET_HOST, Lan};
use crate::site::topology::HOST_DEVICE;

/// Creates a DNS client that resolves a new name on each attempt, so that no cache can answer.
pub(crate) fn dns_client(server: Ipv4Addr) -> Client {
    /// A DNS header without its leading ID: one question, with recursion desired.
    const DNS_HEADER_AFTER_ID: &[u8] = &[1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    const TYPE_A_CLASS_IN: &[u8] = &[0, 1, 0, 1];
    let mut id = 0_u16;
    Client::new(Duration::from_secs(1), move || {
        id = id.wrapping_add(1);
        let name = format!("\x10{:016x}\x07example\0", unix_nanos());
        let socket = connect_with_timeout((server, 53).into(), Duration::from_millis(1_500))?;
        socket.send(
            &[
                &id.to_be_bytes(),
                DNS_HEADER_AFTER_ID,
                name.as_bytes(),
                TYPE_A_CLASS_IN,
            ]
            .concat(),
        )?;
        let mut reply = vec![0; 512];
        let length = socket.recv(&mut reply).ok().context("no reply")?;
        reply.truncate(length);
        ensure!(
            reply.starts_with(&id.to_be_bytes()) && reply.ends_with(&INTERNET_HOST.octets()),
            "the reply lacks the address, and has RCODE {}",
            reply.get(3).map_or(0, |it| it & 0xf)
        );
        Ok(())
    })
}

pub(crate) fn router_discovery_client(lan: Lan) -> Client {
    Client::new(Duration::from_secs(2), move || {
        let output = Command::new(packages::find_program("rdisc6")?)
            .args(["-1nq", "-r2", "-w1000", HOST_DEVICE])
            .output()?;
        ensure!(
            String::from_utf8(output.stdout)?.contains(&lan.ipv6_prefix()),
            "no advertisement of the prefix"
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

fn connect_with_timeout(server: SocketAddr, timeout: Duration) -> Result<UdpSocket> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
    socket.connect(server)?;
    socket.set_read_timeout(Some(timeout))?;
    Ok(socket)
}

//! Clients of DNS, router discovery and UDP echo.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::packages;
use lab::host::Host;
use lab::traffic::unix_nanos;

use super::Client;
use crate::site::layout::{FAR, Lan};
use crate::site::topology::DEVICE;

/// Resolves a new name each time, so that no cache can answer.
pub(crate) fn dns(server: Ipv4Addr) -> Client {
    /// One question, with recursion desired. The ID precedes it.
    const HEADER: &[u8] = &[1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    const TYPE_A_CLASS_IN: &[u8] = &[0, 1, 0, 1];
    let mut id = 0_u16;
    Client::new(Duration::from_secs(1), move || {
        id = id.wrapping_add(1);
        let name = format!("\x10{:016x}\x07example\0", unix_nanos());
        let socket = connect((server, 53).into(), Duration::from_millis(1_500))?;
        socket.send(&[&id.to_be_bytes(), HEADER, name.as_bytes(), TYPE_A_CLASS_IN].concat())?;
        let mut reply = vec![0; 512];
        let length = socket.recv(&mut reply).ok().context("no reply")?;
        reply.truncate(length);
        ensure!(
            reply.starts_with(&id.to_be_bytes()) && reply.ends_with(&FAR.octets()),
            "the reply lacks the address, and has RCODE {}",
            reply.get(3).map_or(0, |it| it & 0xf)
        );
        Ok(())
    })
}

pub(crate) fn router_solicitation(lan: Lan) -> Client {
    Client::new(Duration::from_secs(2), move || {
        let output = Command::new(packages::program("rdisc6")?)
            .args(["-1nq", "-r2", "-w1000", DEVICE])
            .output()?;
        ensure!(
            String::from_utf8(output.stdout)?.contains(&lan.prefix6()),
            "no advertisement of the prefix"
        );
        Ok(())
    })
}

/// One UDP flow. It has no backoff, so it measures an outage to about 0.1 s.
pub(crate) fn udp_flow(host: &Host, server: SocketAddr) -> Result<Client> {
    const INTERVAL: Duration = Duration::from_millis(50);
    let socket = host.run(|| connect(server, INTERVAL))??;
    Ok(Client::new(INTERVAL, move || {
        socket.send(b"echo")?;
        socket.recv(&mut [0; 4]).ok().context("no echo")?;
        // Late echoes must not count for later attempts.
        socket.set_nonblocking(true)?;
        while socket.recv(&mut [0; 4]).is_ok() {}
        Ok(socket.set_nonblocking(false)?)
    }))
}

fn connect(server: SocketAddr, timeout: Duration) -> Result<UdpSocket> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
    socket.connect(server)?;
    socket.set_read_timeout(Some(timeout))?;
    Ok(socket)
}

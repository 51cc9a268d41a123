//! Clients of the DNS forwarder and the mDNS relay.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddrV4, TcpStream, UdpSocket};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::wait;
use lab::host::Host;
use lab::traffic::unix_nanos;

use super::Client;
use super::datagram::connect_with_timeout;
use crate::site::layout::INTERNET_HOST;
use crate::site::timeline::elapsed_since;

pub(crate) const DNS_PORT: u16 = 53;
pub(crate) const MDNS_GROUP: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(224, 0, 0, 251), 5353);
const REPLY_TIMEOUT: Duration = Duration::from_millis(1_500);
const ATTEMPT_INTERVAL: Duration = Duration::from_secs(1);

/// A name in `domain` that was never asked for, so that no cache can answer.
pub(crate) fn unique_uncached_name(domain: &str) -> String {
    format!("{:016x}.{domain}", unix_nanos())
}

/// Encodes a query for the IPv4 address of `name`. One for mDNS has the ID 0, and does not ask for recursion.
pub(crate) fn encode_query(name: &str) -> Vec<u8> {
    const TYPE_A_CLASS_IN: [u8; 4] = [0, 1, 0, 1];
    let [.., high, low] = unix_nanos().to_be_bytes();
    let is_mdns = name.rsplit('.').next() == Some("local");
    let mut query = if is_mdns {
        vec![0; 4]
    } else {
        vec![high, low, 1, 0]
    };
    query.extend([0, 1, 0, 0, 0, 0, 0, 0]);
    for label in name.split('.').chain([""]) {
        query.push(u8::try_from(label.len()).unwrap_or(u8::MAX));
        query.extend(label.bytes());
    }
    query.extend(TYPE_A_CLASS_IN);
    query
}

fn check_reply(query: &[u8], reply: &[u8], expected: Ipv4Addr) -> Result<()> {
    ensure!(
        reply.get(..2) == query.get(..2) && reply.ends_with(&expected.octets()),
        "the reply lacks the address, and has RCODE {}",
        reply.get(3).map_or(0, |it| it & 0xf)
    );
    Ok(())
}

/// Asks `server` once over UDP, and checks that `name` has the `expected` address.
pub(crate) fn look_up(
    server: Ipv4Addr,
    name: &str,
    expected: Ipv4Addr,
    timeout: Duration,
) -> Result<()> {
    let query = encode_query(name);
    let socket = connect_with_timeout((server, DNS_PORT).into(), timeout)?;
    socket.send(&query)?;
    let mut reply = vec![0; 512];
    let length = socket.recv(&mut reply).ok().context("no reply")?;
    reply.truncate(length);
    check_reply(&query, &reply, expected)
}

/// Creates a client that resolves a new name in `domain` over UDP on each attempt.
pub(crate) fn udp_client(server: Ipv4Addr, domain: &'static str) -> Client {
    Client::new(ATTEMPT_INTERVAL, move || {
        look_up(
            server,
            &unique_uncached_name(domain),
            INTERNET_HOST,
            REPLY_TIMEOUT,
        )
    })
}

/// Creates a client that resolves `name`, which the router answers itself.
pub(crate) fn local_name_client(
    server: Ipv4Addr,
    name: &'static str,
    expected: Ipv4Addr,
) -> Client {
    Client::new(ATTEMPT_INTERVAL, move || {
        look_up(server, name, expected, REPLY_TIMEOUT)
    })
}

/// Creates a client that resolves a new name over a new TCP connection on each attempt.
pub(crate) fn tcp_client(server: Ipv4Addr) -> Client {
    Client::new(ATTEMPT_INTERVAL, move || {
        let query = encode_query(&unique_uncached_name("example"));
        let mut stream = TcpStream::connect_timeout(&(server, DNS_PORT).into(), REPLY_TIMEOUT)?;
        stream.set_read_timeout(Some(REPLY_TIMEOUT))?;
        let mut length = u16::try_from(query.len())?.to_be_bytes();
        stream.write_all(&[length.as_slice(), &query].concat())?;
        stream.read_exact(&mut length).context("no reply")?;
        let mut reply = vec![0; u16::from_be_bytes(length).into()];
        stream.read_exact(&mut reply)?;
        check_reply(&query, &reply, INTERNET_HOST)
    })
}

/// Opens the mDNS socket of `host`, which has the IPv4 address `own`.
pub(crate) fn mdns_socket(host: &Host, own: Ipv4Addr) -> Result<UdpSocket> {
    host.run(|| {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, MDNS_GROUP.port()))?;
        socket.join_multicast_v4(MDNS_GROUP.ip(), &own)?;
        socket.set_multicast_ttl_v4(255)?;
        socket.set_read_timeout(Some(REPLY_TIMEOUT))?;
        Ok(socket)
    })?
}

/// Creates a client that sends an mDNS query on `sender`, and expects it on `receiver` in another VLAN.
pub(crate) fn mdns_client(sender: UdpSocket, receiver: UdpSocket) -> Client {
    Client::new(ATTEMPT_INTERVAL, move || {
        let (query, mut buffer) = (encode_query(&unique_uncached_name("local")), [0; 512]);
        // The messages of other hosts may have filled the socket's buffer.
        receiver.set_nonblocking(true)?;
        while receiver.recv(&mut buffer).is_ok() {}
        receiver.set_nonblocking(false)?;
        sender.send_to(&query, MDNS_GROUP)?;
        let start = wait::monotonic_now();
        loop {
            let length = receiver.recv(&mut buffer).ok();
            if length.and_then(|it| buffer.get(..it)) == Some(query.as_slice()) {
                return Ok(());
            }
            ensure!(
                elapsed_since(start) < REPLY_TIMEOUT,
                "the query did not arrive"
            );
        }
    })
}

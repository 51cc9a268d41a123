//! Has dnsmasq compose DHCP replies for the addresses that the lease table allows.
//!
//! The node acts as a relay agent on the namespace's loopback. It releases each lease in dnsmasq
//! at once, so that dnsmasq holds no state that could disagree with the table.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::AsRawFd as _;
use std::time::Duration;

use config::valid::{DhcpOptions, DhcpServer};
use nix::sys::socket::{
    AddressFamily, SockFlag, SockType, SockaddrIn, bind, setsockopt, socket, sockopt,
};
use tokio::net::UdpSocket;
use types::Instant;
use wire::dhcp::{Kind, Message, SERVER_PORT, option};

use super::Supervisor;
use super::namespace::Namespace;
use crate::plan::Plan;

const AGENT: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
const DNSMASQ: (Ipv4Addr, u16) = (Ipv4Addr::LOCALHOST, SERVER_PORT);
const REPLY_TIMEOUT: Duration = Duration::from_secs(3);

/// Sub-options of the relay agent option (RFC 3046, RFC 3527).
const CIRCUIT_ID: u8 = 1;
const LINK_SELECTION: u8 = 5;
/// dnsmasq echoes the link selection in this option.
const SUBNET_SELECTION: u8 = 118;

/// dnsmasq's configuration, if `plan` has a server.
pub(crate) fn configuration(plan: &Plan) -> Option<String> {
    let mut lines = [
        "port=0",
        "bind-interfaces",
        "listen-address=127.0.0.1",
        "dhcp-authoritative",
        "leasefile-ro",
        "no-ping",
        "quiet-dhcp",
    ]
    .map(str::to_owned)
    .to_vec();
    for server in plan.servers.values() {
        let subnet = server.address;
        lines.push(format!(
            "dhcp-range={},{},{}",
            subnet.network(),
            subnet.broadcast(),
            subnet.netmask()
        ));
        for (tag, options) in server.scopes() {
            lines.push(format!("dhcp-circuitid=set:{tag},{tag}"));
            lines.extend(
                option_lines(&options)
                    .iter()
                    .map(|line| format!("dhcp-option=tag:{tag},{line}")),
            );
        }
    }
    (!plan.servers.is_empty()).then(|| lines.join("\n") + "\n")
}

fn option_lines(options: &DhcpOptions) -> Vec<String> {
    let list = |(code, addresses): (&u8, &Vec<Ipv4Addr>)| {
        addresses
            .iter()
            .fold(code.to_string(), |line, ip| format!("{line},{ip}"))
    };
    let mut lines: Vec<_> = options.servers.iter().map(list).collect();
    lines.extend(
        options
            .domain_name
            .iter()
            .map(|name| format!("option:domain-name,{name}")),
    );
    lines.extend(options.mtu.map(|mtu| format!("option:mtu,{mtu}")));
    if !options.routes.is_empty() {
        // RFC 3442: a client that takes these routes ignores the router option.
        let mut routes = options.routes.clone();
        if let Some(router) = options
            .servers
            .get(&option::ROUTER)
            .and_then(|it| it.first())
        {
            routes.entry(ipnet::Ipv4Net::default()).or_insert(*router);
        }
        let start = "option:classless-static-route".to_owned();
        lines.push(routes.iter().fold(start, |line, (prefix, gateway)| {
            format!("{line},{prefix},{gateway}")
        }));
    }
    lines
}

impl Supervisor<UdpSocket> {
    /// Starts, restarts or stops dnsmasq so that it runs with `text`.
    pub(crate) async fn maintain(&mut self, text: Option<&str>, now: Instant) {
        if let Some(text) = self.due(text, now) {
            self.start(prepare().await, text, now).await;
        }
    }

    /// The reply to a DISCOVER, REQUEST or INFORM about `address`.
    pub(crate) async fn compose(
        &mut self,
        server: &DhcpServer,
        request: &Message,
        address: Ipv4Addr,
        now: Instant,
    ) -> Option<Message> {
        let (tag, options) = server.scope(address);
        let query = query(request, (server.address.addr(), &tag), address)?;
        let reply = exchange(&self.instance.as_ref()?.link, query, address).await;
        let mut reply = reply
            .map_err(|error| self.fail(format!("dnsmasq does not answer: {error}"), now))
            .ok()?;
        if request.kind() != Some(Kind::INFORM) {
            // dnsmasq has a minimum of two minutes, and the reply must agree with the table.
            let seconds = server.lease_seconds;
            for (code, value) in [
                (option::LEASE_TIME, seconds),
                (option::RENEWAL_TIME, seconds / 2),
                (option::REBINDING_TIME, seconds - seconds / 8),
            ] {
                reply.set(code, value.to_be_bytes());
            }
            reply.ciaddr = if reply.kind() == Some(Kind::ACK) {
                request.ciaddr
            } else {
                Ipv4Addr::UNSPECIFIED
            };
        }
        reply.options.remove(&SUBNET_SELECTION);
        // Free-form values bypass dnsmasq's configuration syntax.
        reply.options.extend(options.custom);
        for (byte, letter) in reply
            .sname
            .iter_mut()
            .zip(server.name.iter().flat_map(|it| it.as_str().bytes()))
        {
            *byte = letter;
        }
        reply.options.remove(&option::RELAY_AGENT);
        (reply.giaddr, reply.siaddr) = (Ipv4Addr::UNSPECIFIED, Ipv4Addr::UNSPECIFIED);
        Some(reply)
    }
}

/// Builds a new request, so that dnsmasq parses no bytes of a client except its list of options.
fn query(request: &Message, (link, tag): (Ipv4Addr, &str), address: Ipv4Addr) -> Option<Message> {
    let kind = request.kind()?;
    let mut query = Message {
        giaddr: AGENT,
        ..Message::new(kind, request.xid, request.chaddr)
    };
    if kind == Kind::INFORM {
        query.ciaddr = address;
    } else {
        query.set(option::REQUESTED_ADDRESS, address.octets());
    }
    if let Some(codes) = request.get(option::PARAMETERS) {
        query.set(option::PARAMETERS, codes.get(..128).unwrap_or(codes));
    }
    query.set(option::MAX_SIZE, 1_280_u16.to_be_bytes());
    let circuit = [CIRCUIT_ID, u8::try_from(tag.len()).ok()?];
    query.set(
        option::RELAY_AGENT,
        [
            &circuit[..],
            tag.as_bytes(),
            &[LINK_SELECTION, 4],
            &link.octets(),
        ]
        .concat(),
    );
    Some(query)
}

async fn exchange(
    socket: &UdpSocket,
    mut query: Message,
    address: Ipv4Addr,
) -> io::Result<Message> {
    socket.send_to(&query.encode(), DNSMASQ).await?;
    let mut bytes = Vec::with_capacity(2_048);
    tokio::time::timeout(REPLY_TIMEOUT, socket.recv_buf(&mut bytes)).await??;
    let reply = Message::parse(&bytes)
        .filter(|it| it.xid == query.xid && [it.yiaddr, it.ciaddr].contains(&address));
    let reply = reply.ok_or_else(|| io::Error::other(format!("its reply is not for {address}")))?;
    if query.kind() == Some(Kind::REQUEST) {
        query.ciaddr = address;
        query.options.remove(&option::REQUESTED_ADDRESS);
        query.set(option::MESSAGE_TYPE, [Kind::RELEASE.0]);
        query.set(
            option::SERVER_ID,
            reply.get(option::SERVER_ID).unwrap_or_default(),
        );
        socket.send_to(&query.encode(), DNSMASQ).await?;
    }
    Ok(reply)
}

async fn prepare() -> io::Result<(Namespace, UdpSocket)> {
    let namespace = Namespace::new("dhcp-namespace").await?;
    let open = || {
        let socket = socket(
            AddressFamily::Inet,
            SockType::Datagram,
            SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC,
            None,
        )?;
        // dnsmasq binds the same port on the wildcard address.
        setsockopt(&socket, sockopt::ReuseAddr, &true)?;
        bind(
            socket.as_raw_fd(),
            &SockaddrIn::from(SocketAddrV4::new(AGENT, SERVER_PORT)),
        )?;
        UdpSocket::from_std(socket.into())
    };
    let socket = namespace.run(open).await?;
    Ok((namespace, socket))
}

//! Has dnsmasq compose DHCP replies for the addresses that the lease table allows.
//!
//! The node acts as a relay agent on the namespace's loopback. It releases each lease in dnsmasq
//! at once, so that dnsmasq holds no state that could disagree with the table.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::AsRawFd as _;

use config::valid::{DhcpOptions, DhcpServer};
use nix::sys::socket::{
    AddressFamily, SockFlag, SockType, SockaddrIn, bind, setsockopt, socket, sockopt,
};
use tokio::net::UdpSocket;
use types::MacAddr;
use wire::dhcp::{Kind, Message, SERVER_PORT, option};

use super::Supervisor;
use super::namespace::Namespace;
use super::supervisor::{MAX_WAITS, WAIT};
use crate::plan::Plan;

const AGENT: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
const DNSMASQ: (Ipv4Addr, u16) = (Ipv4Addr::LOCALHOST, SERVER_PORT);
/// The client in health checks, which never leave the namespace (RFC 7042 §2.1.2).
const CHECK_MAC: MacAddr = MacAddr([0, 0, 0x5e, 0, 0x53, 0]);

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
    pub(crate) async fn maintain(&mut self, text: Option<&str>) {
        if let Some(text) = self.due(text) {
            self.start(prepare().await, text).await;
        }
    }

    /// Asks dnsmasq for an offer, and kills it if it does not answer.
    pub(crate) async fn check(&mut self, plan: &Plan) {
        let widest = plan
            .servers
            .values()
            .min_by_key(|it| it.address.prefix_len());
        if let Some(server) = widest
            && let Some(query) = check_query(server)
        {
            self.exchange(server, &query).await;
        }
    }

    /// The reply to `query`. A health check follows a query that gets no prompt reply. dnsmasq
    /// answers in order, so a request that it ignores is not mistaken for a hung process.
    async fn exchange(&mut self, server: &DhcpServer, query: &Message) -> Option<Message> {
        let check = check_query(server)?;
        for attempt in 0..MAX_WAITS {
            let socket = &self.instance.as_ref()?.link;
            let message = if attempt == 0 { query } else { &check };
            let asked = ask(socket, message, [query.xid, check.xid]);
            if let Ok(Ok(reply)) = tokio::time::timeout(WAIT, asked).await {
                self.answered();
                return (reply.xid == query.xid).then_some(reply);
            }
            self.reap();
        }
        self.timed_out();
        None
    }

    /// The reply to a DISCOVER, REQUEST or INFORM about `address`.
    pub(crate) async fn compose(
        &mut self,
        server: &DhcpServer,
        request: &Message,
        address: Ipv4Addr,
    ) -> Option<Message> {
        let (tag, options) = server.scope(address);
        let query = query(request, (server.address.addr(), &tag), address)?;
        let mut reply = self.exchange(server, &query).await?;
        let released = release(&self.instance.as_ref()?.link, query, &reply).await;
        if released.is_err() || ![reply.yiaddr, reply.ciaddr].contains(&address) {
            tracing::warn!(%address, "dnsmasq disagrees with the lease table; restarting it");
            self.instance = None;
            return None;
        }
        reply.xid = request.xid;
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
        for (byte, message) in reply
            .sname
            .iter_mut()
            .zip(server.name.iter().flat_map(|it| it.as_str().bytes()))
        {
            *byte = message;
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
        ..Message::new(kind, rand::random(), request.chaddr)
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

/// A DISCOVER, which leaves no state in dnsmasq.
fn check_query(server: &DhcpServer) -> Option<Message> {
    let pools = server.pools.iter().map(|it| it.range.start());
    let address = pools.chain(server.assignments.keys()).next().copied();
    query(
        &Message::new(Kind::DISCOVER, 0, CHECK_MAC),
        (server.address.addr(), "check"),
        address.unwrap_or(server.address.network()),
    )
}

/// Sends `query`, and waits for a reply with one of `xids`.
async fn ask(socket: &UdpSocket, query: &Message, xids: [u32; 2]) -> io::Result<Message> {
    socket.send_to(&query.encode(), DNSMASQ).await?;
    loop {
        let mut bytes = Vec::with_capacity(2_048);
        socket.recv_buf(&mut bytes).await?;
        if let Some(reply) = Message::parse(&bytes).filter(|it| xids.contains(&it.xid)) {
            return Ok(reply);
        }
    }
}

/// Ends the lease that `query` has created in dnsmasq, if any.
async fn release(socket: &UdpSocket, mut query: Message, reply: &Message) -> io::Result<()> {
    if query.kind() == Some(Kind::REQUEST) {
        query.ciaddr = reply.yiaddr;
        query.options.remove(&option::REQUESTED_ADDRESS);
        query.set(option::MESSAGE_TYPE, [Kind::RELEASE.0]);
        query.set(
            option::SERVER_ID,
            reply.get(option::SERVER_ID).unwrap_or_default(),
        );
        socket.send_to(&query.encode(), DNSMASQ).await?;
    }
    Ok(())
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

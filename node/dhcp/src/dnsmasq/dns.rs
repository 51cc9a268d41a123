//! Runs the DNS forwarder behind a veth pair whose inner end has the gateway's addresses.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use ipnet::IpNet;
use nix::net::if_::if_nametoindex;
use rtnetlink::{LinkUnspec, LinkVeth, RouteMessageBuilder};
use tokio::net::UdpSocket;
use types::MacAddr;

use super::Supervisor;
use super::health::Failure;
use super::namespace::Namespace;
use super::supervisor::{MAX_WAITS, WAIT};
use crate::network::Network;
use crate::plan::Plan;
use crate::resolvers::{Answers, DNS_PORT, DnsTraffic, ROOT_QUESTION, query};

/// Every path carries this size, so the forwarder needs no path MTU discovery.
const MTU: u32 = 1_280;
const HOSTS: &str = "/run/hosts";
/// `version.bind CH TXT`, which dnsmasq answers without a resolver.
const LOCAL_QUESTION: &[u8] = b"\x07version\x04bind\0\0\x10\0\x03";
/// The rounds for which a probe's socket stays open, so that its answer causes no ICMP error.
const OPEN_ROUNDS: usize = 3;

/// The source of the forwarder's queries to `resolver`. The data plane translates it.
pub fn query_source(resolver: IpAddr) -> IpAddr {
    match resolver {
        IpAddr::V4(_) => Ipv4Addr::new(198, 19, 239, 253).into(),
        IpAddr::V6(_) => Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0xfffe, 0, 0, 0, 0x53).into(),
    }
}

/// The state of the namespace.
pub(crate) struct Link {
    ifindex: u32,
    addresses: BTreeSet<IpAddr>,
    hosts: String,
    traffic: DnsTraffic,
    /// The socket for health checks, on the loopback.
    local: UdpSocket,
    /// The sockets of the last rounds of probes.
    probes: VecDeque<Vec<UdpSocket>>,
}

fn configuration(plan: &Plan) -> Option<String> {
    let mut lines = [
        "cache-size=10000",
        "dns-forward-max=500",
        "edns-packet-max=1232",
        "domain-needed",
        "fast-dns-retry",
    ]
    .map(str::to_owned)
    .to_vec();
    lines.push(format!("hostsdir={HOSTS}"));
    lines.extend(
        plan.resolvers
            .iter()
            .map(|ip| format!("server={ip}@{}", query_source(*ip))),
    );
    (!plan.forwarders.is_empty()).then(|| lines.join("\n") + "\n")
}

impl Supervisor<Link> {
    /// Applies `plan` and the `hosts` file. New addresses and names need no restart.
    pub(crate) async fn maintain(
        &mut self,
        plan: &Plan,
        hosts: String,
        network: &Arc<impl Network>,
    ) {
        let mut addresses = plan.dns_addresses();
        addresses.extend(plan.resolvers.iter().copied().map(query_source));
        self.instance
            .take_if(|it| !it.link.addresses.is_subset(&addresses));
        if let Some(text) = self.due(configuration(plan).as_deref()) {
            self.start(prepare(Arc::clone(network), &addresses).await, text)
                .await;
        }
        if let Some(instance) = &mut self.instance
            && let Err(error) = instance
                .link
                .update(&instance.namespace, &addresses, hosts)
                .await
        {
            self.fail(
                Failure::Exited,
                format!("cannot configure dnsmasq's namespace: {error}"),
            );
        }
    }

    /// Sends dnsmasq a query, and kills it if it does not answer.
    pub(crate) async fn check(&mut self) {
        for attempt in 0..MAX_WAITS {
            let Some(link) = self.instance.as_ref().map(|it| &it.link) else {
                return;
            };
            let has_answered = matches!(tokio::time::timeout(WAIT, link.ask()).await, Ok(Ok(())));
            // A flood can displace the query from dnsmasq's socket, so replies to clients count
            // too. Those seen at the first attempt may be older than the check.
            let has_replied = link.traffic.take_has_replied() && attempt > 0;
            if has_answered || has_replied {
                return self.answered();
            }
            self.reap();
        }
        self.timed_out();
    }

    /// The resolvers' answers since the last call.
    pub(crate) fn take_answers(&self) -> Answers {
        self.instance
            .as_ref()
            .map(|it| it.link.traffic.take_answers())
            .unwrap_or_default()
    }

    /// Sends a query to each of `resolvers`, on the path that dnsmasq's queries take.
    pub(crate) async fn probe(&mut self, resolvers: Vec<IpAddr>) {
        let Some(instance) = &mut self.instance else {
            return;
        };
        let mut sockets = Vec::new();
        for resolver in resolvers {
            // Each probe has a new port, because a translated session may have the last one.
            let send = async {
                let socket = bind(&instance.namespace, query_source(resolver)).await?;
                socket
                    .send_to(&query(ROOT_QUESTION), (resolver, DNS_PORT))
                    .await?;
                io::Result::Ok(socket)
            };
            match send.await {
                Ok(socket) => sockets.push(socket),
                Err(error) => tracing::debug!(%resolver, %error, "cannot probe the resolver"),
            }
        }
        instance.link.probes.push_front(sockets);
        instance.link.probes.truncate(OPEN_ROUNDS);
    }
}

async fn bind(namespace: &Namespace, address: IpAddr) -> io::Result<UdpSocket> {
    let socket = namespace
        .run(move || std::net::UdpSocket::bind((address, 0)))
        .await?;
    socket.set_nonblocking(true)?;
    UdpSocket::from_std(socket)
}

impl Link {
    /// Sends the local query, and waits for an answer to it or to an earlier one.
    async fn ask(&self) -> io::Result<()> {
        self.local
            .send_to(&query(LOCAL_QUESTION), (Ipv4Addr::LOCALHOST, DNS_PORT))
            .await?;
        let mut id = [0; 2];
        self.local.recv(&mut id).await?;
        while self.local.try_recv(&mut id).is_ok() {}
        Ok(())
    }

    async fn update(
        &mut self,
        namespace: &Namespace,
        addresses: &BTreeSet<IpAddr>,
        hosts: String,
    ) -> io::Result<()> {
        for ip in addresses - &self.addresses {
            namespace
                .netlink
                .address()
                .add(self.ifindex, ip, IpNet::from(ip).prefix_len())
                .execute()
                .await
                .map_err(io::Error::other)?;
            if !self
                .addresses
                .iter()
                .any(|other| other.is_ipv4() == ip.is_ipv4())
            {
                let default_route = match ip {
                    IpAddr::V4(_) => RouteMessageBuilder::<Ipv4Addr>::new()
                        .output_interface(self.ifindex)
                        .build(),
                    IpAddr::V6(_) => RouteMessageBuilder::<Ipv6Addr>::new()
                        .output_interface(self.ifindex)
                        .build(),
                };
                namespace
                    .netlink
                    .route()
                    .add(default_route)
                    .execute()
                    .await
                    .map_err(io::Error::other)?;
            }
            self.addresses.insert(ip);
        }
        if hosts != self.hosts {
            self.hosts.clone_from(&hosts);
            namespace
                .run(move || std::fs::write(format!("{HOSTS}/leases"), hosts))
                .await?;
        }
        Ok(())
    }
}

async fn prepare(
    network: Arc<impl Network>,
    addresses: &BTreeSet<IpAddr>,
) -> io::Result<(Namespace, Link)> {
    let mut namespace = Namespace::new("dns-namespace").await?;
    namespace.run(|| std::fs::create_dir(HOSTS)).await?;
    namespace
        .netlink
        .link()
        .add(LinkVeth::new("dns", "punt").build())
        .execute()
        .await
        .map_err(io::Error::other)?;
    let (inner, outer) = namespace
        .run(|| Ok((if_nametoindex("dns")?, if_nametoindex("punt")?)))
        .await?;
    for end in [
        LinkUnspec::new_with_index(inner).address(MacAddr::PUNT_INTERFACE.0.to_vec()),
        LinkUnspec::new_with_index(outer),
    ] {
        namespace
            .netlink
            .link()
            .set(end.mtu(MTU).arp(false).up().build())
            .execute()
            .await
            .map_err(io::Error::other)?;
    }
    let traffic = DnsTraffic::default();
    let mut link = Link {
        ifindex: inner,
        addresses: BTreeSet::new(),
        hosts: String::new(),
        traffic: traffic.clone(),
        local: bind(&namespace, Ipv4Addr::LOCALHOST.into()).await?,
        probes: VecDeque::new(),
    };
    link.update(&namespace, addresses, String::new()).await?;
    let carry = namespace
        .run(move || network.carry_dns(outer, traffic))
        .await?;
    namespace.tasks.spawn(carry);
    Ok((namespace, link))
}

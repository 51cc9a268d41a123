//! Runs the DNS forwarder behind a veth pair whose inner end has the gateway's addresses.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use ipnet::IpNet;
use nix::net::if_::if_nametoindex;
use rtnetlink::{LinkUnspec, LinkVeth, RouteMessageBuilder};
use types::{Instant, MacAddr};

use super::Supervisor;
use super::namespace::Namespace;
use crate::network::Network;
use crate::plan::Plan;

/// Every path carries this size, so the forwarder needs no path MTU discovery.
const MTU: u32 = 1_280;
const HOSTS: &str = "/run/hosts";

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
        now: Instant,
    ) {
        let mut addresses = plan.dns_addresses();
        addresses.extend(plan.resolvers.iter().copied().map(query_source));
        self.instance
            .take_if(|it| !it.link.addresses.is_subset(&addresses));
        if let Some(text) = self.due(configuration(plan).as_deref(), now) {
            self.start(prepare(Arc::clone(network), &addresses).await, text, now)
                .await;
        }
        if let Some(instance) = &mut self.instance
            && let Err(error) = instance
                .link
                .update(&instance.namespace, &addresses, hosts)
                .await
        {
            self.fail(
                format!("cannot configure dnsmasq's namespace: {error}"),
                now,
            );
        }
    }
}

impl Link {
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
        LinkUnspec::new_with_index(inner).address(MacAddr::TWIN.0.to_vec()),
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
    let mut link = Link {
        ifindex: inner,
        addresses: BTreeSet::new(),
        hosts: String::new(),
    };
    link.update(&namespace, addresses, String::new()).await?;
    let carry = namespace.run(move || network.carry_dns(outer)).await?;
    namespace.tasks.spawn(carry);
    Ok((namespace, link))
}

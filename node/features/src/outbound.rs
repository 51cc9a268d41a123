//! Resolves names from the same sources as the DNS forwarder, and opens the node's own TCP connections.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use config::valid::{DnsDomain, DnsRecord};
use context::{Feature, NodeContext, Setup};
use directory::{Connection, Network};
use futures::FutureExt as _;
use futures::future::{BoxFuture, select_ok};

use crate::address_sets::AddressSets;
use crate::dhcp::Dhcp;

/// The delay between the attempts to connect to successive addresses (RFC 8305 §5).
const CONNECT_ATTEMPT_DELAY: Duration = Duration::from_millis(250);
const MAX_TRIED_ADDRESSES: usize = 4;

#[derive(Clone)]
pub struct Outbound {
    pub(crate) node: NodeContext,
    pub(crate) link: AddressSets,
    dhcp: Dhcp,
}

impl Feature for Outbound {}

impl Outbound {
    pub(crate) fn start(setup: &Setup<'_>, dhcp: Dhcp, link: AddressSets) -> Self {
        Self {
            node: setup.node.clone(),
            link,
            dhcp,
        }
    }

    /// The addresses of `name`, which is in lower case and has no final dot.
    pub async fn addresses_of(&self, name: &str) -> Result<Vec<IpAddr>> {
        let (valid, plan) = (self.node.valid_config(), self.dhcp.service().plan());
        let (router, _) = self.node.identity.find_router_and_node(&valid)?;
        let name = match router.dns.records.get(name).map(Vec::as_slice) {
            Some([DnsRecord::AliasOf(target)]) => target,
            Some(_) | None => name,
        };
        let mut addresses = Vec::new();
        for record in router.dns.records.get(name).into_iter().flatten() {
            if let DnsRecord::Address(address) = record {
                addresses.push(*address);
            }
        }
        if addresses.is_empty() {
            let leases = self.dhcp.service().granted_leases().await;
            addresses.extend(dhcp::client_address(&plan, &leases, name).map(IpAddr::from));
        }
        let servers = match router.dns.longest_matching_domain(name) {
            _ if !addresses.is_empty() => return Ok(addresses),
            Some(DnsDomain::Local) => return Ok(addresses),
            Some(DnsDomain::Servers(servers)) => servers.clone(),
            Some(DnsDomain::Upstream) | None => plan.resolvers.clone(),
        };
        ensure!(
            self.node.roles.is_active(),
            "only the active node asks resolvers; select it with --node"
        );
        self.link.look_up(name.to_owned(), servers).await
    }

    async fn connect_through_data_plane(&self, host: &str, port: u16) -> Result<Connection> {
        ensure!(self.node.roles.is_active(), "this node is not active");
        let addresses = match host.parse() {
            Ok(address) => vec![address],
            Err(_) => {
                self.addresses_of(&host.trim_end_matches('.').to_ascii_lowercase())
                    .await?
            }
        };
        ensure!(!addresses.is_empty(), "the name has no address");
        let attempts = (0..)
            .zip(addresses)
            .take(MAX_TRIED_ADDRESSES)
            .map(|(position, address)| {
                Box::pin(async move {
                    tokio::time::sleep(CONNECT_ATTEMPT_DELAY * position).await;
                    self.link.connect((address, port).into()).await
                })
            });
        let (stream, guard) = select_ok(attempts).await?.0;
        Ok(Connection {
            stream,
            path: Box::new(guard),
        })
    }
}

/// The server may be in a network of the router, or in a management network that only the node's Linux reaches. The first
/// connection wins.
impl Network for Outbound {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, Result<Connection>> {
        let through_linux = async move {
            let stream = tokio::net::TcpStream::connect((host, port))
                .await?
                .into_std()?;
            Ok(Connection {
                stream,
                path: Box::new(()),
            })
        };
        Box::pin(async move {
            let first = select_ok([
                through_linux.boxed(),
                self.connect_through_data_plane(host, port).boxed(),
            ])
            .await;
            first
                .map(|it| it.0)
                .map_err(|why| anyhow!("cannot connect to {host}, port {port}: {why:#}"))
        })
    }
}

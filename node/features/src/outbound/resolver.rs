//! Resolves host names with the router's upstream resolvers.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use config::fetched::dns::{Query, Response, TYPE_A, TYPE_AAAA};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use remote::dns::{connect_tls, is_query_within, read_message, write_message};
use remote::{Network, Path};
use tokio::net::UdpSocket;

use super::Link;

pub(super) const DNS_PORT: u16 = 53;
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
const ATTEMPTS_PER_SERVER: u32 = 2;
/// The delay before a query is also sent to the next DNS server.
const NEXT_SERVER_DELAY: Duration = Duration::from_millis(500);
/// The receive buffer size for DNS over UDP.
pub(super) const MAX_DATAGRAM_BYTES: usize = 4_096;

/// The addresses in a DNS response, and their TTL in seconds.
type Answer = (Vec<IpAddr>, u32);

#[derive(Clone)]
pub(crate) struct Resolver {
    pub(crate) link: Link,
    pub(crate) servers: Vec<IpAddr>,
}

/// The resolver's answer that a name has no address, as opposed to its failure to answer.
#[derive(Debug, thiserror::Error)]
#[error("the name does not exist or has no address")]
pub(crate) struct NoAddress;

impl Resolver {
    /// Resolves the host `name`. Returns at least one address, IPv4 first, and the smallest TTL.
    pub(crate) async fn resolve(&self, name: &str) -> Result<(Vec<IpAddr>, Duration)> {
        let (v4, v6) = tokio::join!(
            self.query_all_servers(name, TYPE_A),
            self.query_all_servers(name, TYPE_AAAA)
        );
        let (mut addresses, mut ttl_s) = (Vec::new(), u32::MAX);
        for (found, found_ttl_s) in v4.iter().chain(&v6).filter(|it| !it.0.is_empty()) {
            addresses.extend_from_slice(found);
            ttl_s = ttl_s.min(*found_ttl_s);
        }
        if addresses.is_empty() {
            v4.and(v6)?;
            bail!(NoAddress);
        }
        Ok((addresses, Duration::from_secs(ttl_s.into())))
    }

    /// Queries all DNS servers for records of type `kind`, and returns the first answer.
    async fn query_all_servers(&self, name: &str, kind: u16) -> Result<Answer> {
        self.ask_each(|server| self.query_server(server, name, kind))
            .await
    }

    /// Passes on the `query` of another program, and returns the first response.
    pub(super) async fn forward(&self, query: &[u8], uses_tcp: bool) -> Result<Vec<u8>> {
        let matching =
            |response: &[u8]| (response.get(..2) == query.get(..2)).then(|| response.to_vec());
        self.ask_each(|server| self.exchange(server, query, uses_tcp, matching))
            .await
    }

    async fn ask_each<T: Send, F: Future<Output = Result<T>> + Send>(
        &self,
        ask: impl Fn(IpAddr) -> F + Sync,
    ) -> Result<T> {
        if self.servers.is_empty() {
            bail!("the router has no resolver; set its dns server, or wait for a DHCP lease");
        }
        let (ask, mut attempts) = (&ask, Vec::new());
        for (position, &server) in (0..).zip(&self.servers) {
            let attempt = async move {
                tokio::time::sleep(NEXT_SERVER_DELAY * position).await;
                for _ in 0..ATTEMPTS_PER_SERVER {
                    if let Ok(result) = tokio::time::timeout(QUERY_TIMEOUT, ask(server)).await {
                        return result.with_context(|| format!("resolver {server}"));
                    }
                }
                bail!("resolver {server} does not answer")
            };
            attempts.push(attempt.boxed());
        }
        Ok(futures::future::select_ok(attempts).await?.0)
    }

    async fn query_server(&self, server: IpAddr, name: &str, kind: u16) -> Result<Answer> {
        let query = Query::new(rand::random(), name, kind).context("not a DNS name")?;
        let ask = |uses_tcp| {
            self.exchange(server, query.message(), uses_tcp, |it| {
                query.parse_response(it)
            })
        };
        let mut response = ask(false).await?;
        if response == Response::Truncated {
            response = ask(true).await?;
        }
        match response {
            Response::Addresses { addresses, ttl_s } => Ok((addresses, ttl_s)),
            Response::Truncated => Err(anyhow!("truncated response")),
            Response::Failed(2) => Err(anyhow!("SERVFAIL")),
            Response::Failed(5) => Err(anyhow!("REFUSED")),
            Response::Failed(code) => Err(anyhow!("RCODE {code}")),
        }
    }

    /// Sends `query`, and returns the first response that `parse` accepts.
    async fn exchange<T>(
        &self,
        server: IpAddr,
        query: &[u8],
        uses_tcp: bool,
        parse: impl Fn(&[u8]) -> Option<T>,
    ) -> Result<T> {
        let path = self.link.path_through_router(server).await?;
        let valid = self.link.context.valid_config();
        if let Some(router) = valid.router(&self.link.context.identity.router)
            && let Some(tls) = router
                .dns
                .tls_servers
                .iter()
                .find(|it| it.address == server)
        {
            let is_for_time = is_query_within(query, &router.time_server_domains());
            let mut stream =
                Box::pin(connect_tls(tls, is_for_time, || path.connect(tls.port))).await?;
            write_message(&mut stream, query).await?;
            return parse(&read_message(&mut stream).await?).context("malformed response");
        }
        if uses_tcp {
            let mut stream = path.connect(DNS_PORT).await?;
            write_message(&mut stream, query).await?;
            return parse(&read_message(&mut stream).await?).context("malformed response");
        }
        let socket = UdpSocket::bind((path.source, 0)).await?;
        socket.connect((server, DNS_PORT)).await?;
        socket.send(query).await?;
        let mut message = Vec::with_capacity(MAX_DATAGRAM_BYTES);
        loop {
            message.clear();
            socket.recv_buf(&mut message).await?;
            if let Some(response) = parse(&message) {
                return Ok(response);
            }
        }
    }
}

/// Reaches every server through the router, even if the node has a management network.
impl Network for Resolver {
    fn paths<'a>(&'a self, host: &'a str) -> BoxFuture<'a, Result<Vec<Path>>> {
        Box::pin(async move {
            let addresses = match host.parse() {
                Ok(address) => vec![address],
                Err(_) => self.resolve(host).await?.0,
            };
            let paths = addresses
                .into_iter()
                .map(|it| self.link.path_through_router(it));
            futures::future::try_join_all(paths).await
        })
    }
}

//! Resolves host names with the router's upstream resolvers.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use config::fetched::dns::{Query, Response, TYPE_A, TYPE_AAAA};
use futures::FutureExt as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::local_services::DataPlaneConnector;

const DNS_PORT: u16 = 53;
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
const ATTEMPTS_PER_SERVER: u32 = 2;
/// The delay before a query is also sent to the next DNS server.
const NEXT_SERVER_DELAY: Duration = Duration::from_millis(500);
/// The receive buffer size for DNS over UDP. A response to a query without EDNS has at most 512 bytes.
const MAX_DATAGRAM_BYTES: usize = 2_048;

/// The addresses in a DNS response, and their TTL in seconds.
type Answer = (Vec<IpAddr>, u32);

#[derive(Clone)]
pub(super) struct Resolver {
    pub(super) connector: DataPlaneConnector,
    pub(super) servers: Vec<IpAddr>,
}

/// The resolver's answer that a name has no address, as opposed to its failure to answer.
#[derive(Debug, thiserror::Error)]
#[error("the name does not exist or has no address")]
pub(super) struct NoAddress;

impl Resolver {
    /// Resolves the host `name`. Returns at least one address, IPv4 first, and the smallest TTL.
    pub(super) async fn resolve(&self, name: &str) -> Result<(Vec<IpAddr>, Duration)> {
        if self.servers.is_empty() {
            bail!("the router has no resolver; set its dns server, or wait for a DHCP lease");
        }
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
        let mut attempts = Vec::new();
        for (position, &server) in (0..).zip(&self.servers) {
            let attempt = self.query_with_retries(server, name, kind, NEXT_SERVER_DELAY * position);
            attempts.push(attempt.boxed());
        }
        Ok(futures::future::select_ok(attempts).await?.0)
    }

    async fn query_with_retries(
        &self,
        server: IpAddr,
        name: &str,
        kind: u16,
        delay: Duration,
    ) -> Result<Answer> {
        tokio::time::sleep(delay).await;
        for _ in 0..ATTEMPTS_PER_SERVER {
            let query = self.query_server((server, DNS_PORT).into(), name, kind);
            if let Ok(result) = tokio::time::timeout(QUERY_TIMEOUT, query).await {
                return result.with_context(|| format!("resolver {server}"));
            }
        }
        bail!("resolver {server} does not answer")
    }

    async fn query_server(&self, server: SocketAddr, name: &str, kind: u16) -> Result<Answer> {
        let query = Query::new(rand::random(), name, kind).context("not a DNS name")?;
        let mut response = self.query_over_udp(server, &query).await?;
        if response == Response::Truncated {
            response = self.query_over_tcp(server, &query).await?;
        }
        match response {
            Response::Addresses { addresses, ttl_s } => Ok((addresses, ttl_s)),
            Response::Truncated => Err(anyhow!("truncated response")),
            Response::Failed(2) => Err(anyhow!("SERVFAIL")),
            Response::Failed(5) => Err(anyhow!("REFUSED")),
            Response::Failed(code) => Err(anyhow!("RCODE {code}")),
        }
    }

    async fn query_over_udp(&self, server: SocketAddr, query: &Query) -> Result<Response> {
        let (socket, _admission) = self.connector.connect_udp(server).await?;
        socket.send(query.message()).await?;
        let mut message = Vec::with_capacity(MAX_DATAGRAM_BYTES);
        loop {
            message.clear();
            socket.recv_buf(&mut message).await?;
            if let Some(response) = query.parse_response(&message) {
                return Ok(response);
            }
        }
    }

    async fn query_over_tcp(&self, server: SocketAddr, query: &Query) -> Result<Response> {
        let (mut stream, _admission) = self.connector.connect_tcp(server).await?;
        let len = u16::try_from(query.message().len())?.to_be_bytes();
        let framed = [len.as_slice(), query.message()].concat();
        stream.write_all(&framed).await?;
        let mut message = vec![0; stream.read_u16().await?.into()];
        stream.read_exact(&mut message).await?;
        query.parse_response(&message).context("malformed response")
    }
}

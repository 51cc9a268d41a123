//! The resolver of the node's Linux. It answers from the same sources as the DNS forwarder, and caches nothing.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::{RData, Record};
use remote::dns::{read_message, write_message};
use runtime::actor::{Actor, Event};
use socket2::{Socket, Type};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::task::JoinSet;
use types::Instant;

use super::addresses::{FAMILIES, RESOLVER, Sender};
use super::relay::StubPorts;
use super::resolver::MAX_DATAGRAM_BYTES;
use super::{NameSource, Outbound, bind_absent_address};

const MAX_OPEN_QUERIES: usize = 64;
const TCP_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct StubResolver {
    outbound: Outbound,
    udp: Arc<UdpSocket>,
    tcp: TcpListener,
    open: JoinSet<Result<()>>,
}

pub(super) enum Client {
    Udp(Vec<u8>, SocketAddr),
    Tcp(TcpStream, SocketAddr),
}

impl StubResolver {
    pub(super) fn bind(outbound: Outbound) -> Result<(Self, StubPorts)> {
        let address = Sender::Linux.address(outbound.node.identity.id, FAMILIES[0]);
        let udp =
            UdpSocket::from_std(bind_absent_address((address, 0).into(), Type::DGRAM)?.into())?;
        let tcp: Socket = bind_absent_address((address, 0).into(), Type::STREAM)?;
        let tcp = TcpListener::from_std(tcp.into())?;
        let ports = [udp.local_addr()?.port(), tcp.local_addr()?.port()];
        let stub = Self {
            outbound,
            udp: Arc::new(udp),
            tcp,
            open: JoinSet::new(),
        };
        Ok((stub, ports))
    }

    /// The queries of Linux seem to come from the address that they were sent to.
    fn is_from_link(&self, source: IpAddr) -> bool {
        source == RESOLVER
            || self
                .outbound
                .node
                .data_plane
                .punt()
                .topology()
                .own_address(source)
                .is_some()
    }
}

impl Actor for StubResolver {
    type Message = Client;

    async fn receive(&mut self) -> Option<Client> {
        loop {
            let (has_room, mut query) = (
                self.open.len() < MAX_OPEN_QUERIES,
                Vec::with_capacity(MAX_DATAGRAM_BYTES),
            );
            // Cancel safe: no branch consumes input until it completes.
            tokio::select! {
                received = self.udp.recv_buf_from(&mut query), if has_room => if let Ok((_, from)) = received {
                    return Some(Client::Udp(query, from));
                },
                Ok((stream, from)) = self.tcp.accept(), if has_room => return Some(Client::Tcp(stream, from)),
                Some(_) = self.open.join_next() => {}
            }
        }
    }

    async fn handle(&mut self, event: Event<Client>, _: Instant) {
        let (outbound, udp) = (self.outbound.clone(), Arc::clone(&self.udp));
        match event {
            Event::Message(Client::Udp(query, from)) if self.is_from_link(from.ip()) => {
                self.open.spawn(async move {
                    udp.send_to(&answer(&outbound, &query, false).await?, from)
                        .await?;
                    Ok(())
                });
            }
            Event::Message(Client::Tcp(mut stream, from)) if self.is_from_link(from.ip()) => {
                self.open.spawn(async move {
                    loop {
                        let query =
                            tokio::time::timeout(TCP_TIMEOUT, read_message(&mut stream)).await??;
                        let response = answer(&outbound, &query, true).await?;
                        tokio::time::timeout(TCP_TIMEOUT, write_message(&mut stream, &response))
                            .await??;
                    }
                });
            }
            Event::Message(_) | Event::Started | Event::Deadline => {}
        }
    }
}

async fn answer(outbound: &Outbound, bytes: &[u8], uses_tcp: bool) -> Result<Vec<u8>> {
    let query = Message::from_vec(bytes)?;
    let question = query.queries.first().context("the query has no question")?;
    let mut response = Message::response(query.metadata.id, query.metadata.op_code);
    response.metadata.recursion_desired = query.metadata.recursion_desired;
    response.metadata.recursion_available = true;
    response.add_query(question.clone());
    match outbound.source_of(&question.name().to_ascii()).await? {
        NameSource::Local(addresses) if addresses.is_empty() => {
            response.metadata.response_code = ResponseCode::NXDomain;
        }
        NameSource::Local(addresses) => {
            let records = addresses
                .into_iter()
                .map(|it| Record::from_rdata(question.name().clone(), 0, RData::from(it)));
            response.add_answers(records.filter(|it| it.record_type() == question.query_type()));
        }
        NameSource::Servers(resolver, _) => match resolver.forward(bytes, uses_tcp).await {
            // Only TLS can return more than the client's datagram holds.
            Ok(forwarded) if !uses_tcp && forwarded.len() > query.max_payload().into() => {
                response.metadata.truncation = true;
            }
            Ok(forwarded) => return Ok(forwarded),
            Err(_) => response.metadata.response_code = ResponseCode::ServFail,
        },
    }
    Ok(response.to_vec()?)
}

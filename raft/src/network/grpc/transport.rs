//! Implements the transport over gRPC connections to all other members.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use identity::Certificate;
use parking_lot::Mutex;
use proto::raft::admission_client::AdmissionClient;
use proto::raft::peering_client::PeeringClient;
use proto::raft::{
    ConsultRequest, HelloReply, HelloRequest, JoinReply, JoinRequest, RenewRequest, Reply, Request,
    SnapshotChunk,
};
use rustls::pki_types::ServerName;
use tokio_rustls::TlsConnector;
use tonic::{Code, Response, Status};
use types::NodeId;

use super::channel::{Channel, placeholder_origin_uri};
use super::dial::dial_for_join;
use super::peer::{ConnectionHandle, MemberConnections};
use super::status::from_status;
use super::tls::TlsContext;
use crate::peers::local::LocalState;
use crate::protocol::transport::{
    ReplyStream, RpcFailure, StreamingTransport, TrafficClass, Transport,
};

/// The timeout of a certificate renewal request, for which the signing node must commit an entry.
const CERTIFICATE_RENEWAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The gRPC transport to all other members. It connects on first use, and reconnects when a member's committed
/// addresses change.
#[derive(Clone, Debug)]
pub(crate) struct GrpcTransport {
    local: Arc<LocalState>,
    tls: Option<TlsContext>,
    peers: Arc<Mutex<BTreeMap<NodeId, Arc<MemberConnections>>>>,
}

impl GrpcTransport {
    pub(crate) fn new(local: &Arc<LocalState>, tls: Option<&TlsContext>) -> Self {
        Self {
            local: Arc::clone(local),
            tls: tls.cloned(),
            peers: Arc::default(),
        }
    }

    fn connections_to(&self, node: NodeId) -> Result<Arc<MemberConnections>, RpcFailure> {
        let view = self.local.member_list.current();
        let member = view
            .get(node)
            .ok_or_else(|| RpcFailure::NotSent(format!("node {node} is not a member")))?;
        let mut peers = self.peers.lock();
        if let Some(peer) = peers.get(&node)
            && peer.member == *member
        {
            return Ok(Arc::clone(peer));
        }
        let peer = MemberConnections::new(&self.local, member.clone(), self.tls.as_ref());
        let peer = Arc::new(peer);
        peers.insert(node, Arc::clone(&peer));
        Ok(peer)
    }

    pub(crate) fn local(&self) -> &LocalState {
        &self.local
    }

    /// Sends a peer RPC to `node`, outside Raft, and returns the reply payload.
    pub(crate) async fn call_peer(
        &self,
        node: NodeId,
        question: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, RpcFailure> {
        let request = ConsultRequest {
            cluster_id: self.local.cluster_id.clone(),
            source: u32::from(self.local.member.id.0),
            question,
            trace: crate::peers::traces::current_trace(),
        };
        let peer = self.connections_to(node)?;
        let send = async move |mut client: PeeringClient<Channel>| client.consult(request).await;
        let reply = send_request(&peer, TrafficClass::Bulk, timeout, send).await?;
        Ok(reply.answer)
    }

    pub(crate) async fn request_certificate_renewal(
        &self,
        node: NodeId,
        request: &identity::CertificateRequest,
    ) -> Result<Certificate, RpcFailure> {
        let renewal = RenewRequest {
            cluster_id: self.local.cluster_id.clone(),
            source: u32::from(self.local.member.id.0),
            public_key: request.public_key.clone().into(),
            signature: request.signature.clone().into(),
        };
        let connected = self
            .connections_to(node)?
            .get_or_connect(TrafficClass::Urgent)
            .await;
        let channel = connected.map_err(|status| from_status(&status))?.channel;
        let mut client = AdmissionClient::with_origin(channel, placeholder_origin_uri());
        let reply = with_timeout(CERTIFICATE_RENEWAL_TIMEOUT, client.renew(renewal)).await?;
        Certificate::from_der(reply.certificate.to_vec())
            .map_err(|error| RpcFailure::Broken(error.to_string()))
    }
}

pub(crate) async fn send_join_request(
    address: SocketAddr,
    (config, name): (Arc<rustls::ClientConfig>, ServerName<'static>),
    request: JoinRequest,
    timeout: Duration,
) -> Result<JoinReply, RpcFailure> {
    let channel = dial_for_join(address, TlsConnector::from(config), name, timeout)
        .await
        .map_err(|status| from_status(&status))?;
    with_timeout(timeout, AdmissionClient::new(channel).join(request)).await
}

async fn with_timeout<T>(
    timeout: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, RpcFailure> {
    match tokio::time::timeout(timeout, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(from_status(&status)),
        Err(_) => Err(RpcFailure::TimedOut(format!(
            "no answer within {timeout:?}"
        ))),
    }
}

impl Transport for GrpcTransport {
    fn call(
        &self,
        to: NodeId,
        class: TrafficClass,
        request: Request,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Reply, RpcFailure>> {
        Box::pin(async move {
            let peer = self.connections_to(to)?;
            let send = async move |mut client: PeeringClient<Channel>| client.call(request).await;
            send_request(&peer, class, timeout, send).await
        })
    }

    fn send_snapshot(
        &self,
        to: NodeId,
        chunks: BoxStream<'static, SnapshotChunk>,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Reply, RpcFailure>> {
        Box::pin(async move {
            let peer = self.connections_to(to)?;
            let connected = peer.get_or_connect(TrafficClass::Bulk).boxed().await;
            let connected = connected.map_err(|status| from_status(&status))?;
            let mut client = connected.client.clone();
            let result = tokio::time::timeout(timeout, client.snapshot(chunks).boxed()).await;
            let finishing = finish_request(&peer, TrafficClass::Bulk, connected, timeout, result);
            finishing.boxed().await
        })
    }

    fn hello(
        &self,
        to: NodeId,
        request: HelloRequest,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<HelloReply, RpcFailure>> {
        Box::pin(async move {
            let peer = self.connections_to(to)?;
            let send = async move |mut client: PeeringClient<Channel>| client.hello(request).await;
            send_request(&peer, TrafficClass::Urgent, timeout, send).await
        })
    }

    fn as_streaming_transport(&self) -> Option<&dyn StreamingTransport> {
        Some(self)
    }
}

impl StreamingTransport for GrpcTransport {
    /// Opens a replication stream. Only opening has a timeout, because HTTP/2 pings end the stream of a dead peer.
    fn open_append_stream(
        &self,
        to: NodeId,
        class: TrafficClass,
        requests: BoxStream<'static, Request>,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<ReplyStream, RpcFailure>> {
        Box::pin(async move {
            let peer = self.connections_to(to)?;
            let connected = peer.get_or_connect(class).boxed().await;
            let connected = connected.map_err(|status| from_status(&status))?;
            let mut client = connected.client.clone();
            let opened = tokio::time::timeout(timeout, client.append(requests).boxed())
                .await
                .unwrap_or_else(|_| Err(Status::deadline_exceeded("the stream did not open")));
            let replies = match opened {
                Ok(response) => response.into_inner(),
                Err(status) => {
                    let recording = peer.record_failure(class, &connected, &status);
                    recording.boxed().await;
                    return Err(from_status(&status));
                }
            };
            let replies = replies.then(move |reply| {
                let (peer, connected) = (Arc::clone(&peer), connected.clone());
                async move { record_stream_reply(&peer, class, &connected, reply).await }
            });
            Ok(replies.boxed())
        })
    }
}

/// Records a streamed `reply` as a success or failure of its connection, and converts the error.
async fn record_stream_reply(
    peer: &MemberConnections,
    class: TrafficClass,
    connected: &ConnectionHandle,
    reply: Result<Reply, Status>,
) -> Result<Reply, RpcFailure> {
    match reply {
        Ok(reply) => {
            connected.record_success();
            Ok(reply)
        }
        Err(status) => {
            peer.record_failure(class, connected, &status).await;
            Err(from_status(&status))
        }
    }
}

/// Sends one request within `timeout`, and records its success or failure on the connection.
async fn send_request<T>(
    peer: &MemberConnections,
    class: TrafficClass,
    timeout: Duration,
    send: impl AsyncFnOnce(PeeringClient<Channel>) -> Result<Response<T>, Status>,
) -> Result<T, RpcFailure> {
    let connected = peer.get_or_connect(class).await;
    let connected = connected.map_err(|status| from_status(&status))?;
    let result = tokio::time::timeout(timeout, send(connected.client.clone())).await;
    finish_request(peer, class, connected, timeout, result).await
}

/// Records the result of a request on its connection, and converts the error.
async fn finish_request<T>(
    peer: &MemberConnections,
    class: TrafficClass,
    connected: ConnectionHandle,
    timeout: Duration,
    result: Result<Result<Response<T>, Status>, tokio::time::error::Elapsed>,
) -> Result<T, RpcFailure> {
    let failed = match result {
        Ok(Ok(response)) => {
            connected.record_success();
            return Ok(response.into_inner());
        }
        // `Unavailable` is reserved for requests that were never sent.
        Ok(Err(status)) if status.code() == Code::Unavailable => Status::unknown(status.message()),
        Ok(Err(status)) => status,
        Err(_) => Status::deadline_exceeded(format!("no answer within {timeout:?}")),
    };
    peer.record_failure(class, &connected, &failed).await;
    Err(from_status(&failed))
}

//! The gRPC services: they check certificates and delegate to the [`Server`] or the [`CertificateIssuer`].

use std::sync::Arc;

use futures::StreamExt;
use futures::stream::BoxStream;
use proto::raft::admission_server::Admission;
use proto::raft::peering_server::Peering;
use proto::raft::{
    ConsultReply, ConsultRequest, Header, HelloReply, HelloRequest, JoinReply, JoinRequest,
    RenewReply, RenewRequest, Reply, Request as Message, SnapshotChunk,
};
use raft_state::CertificateRecord;
use tonic::{Request, Response, Status, Streaming};
use types::NodeId;

use crate::membership::join::issuer::CertificateIssuer;
use crate::network::grpc::status::{from_status, to_status};
use crate::network::grpc::tls::{
    TlsContext, certificate_record_of_chain, check_certificate_in_member_list, client_chain,
};
use crate::peers::removal::RemovalNotice;
use crate::plan::{Member, MemberKind};
use crate::protocol::transport::RpcFailure;
use crate::server::Server;

/// The gRPC front end of the Raft [`Server`]: it authenticates senders and forwards their requests.
#[derive(Clone)]
pub(crate) struct GrpcService {
    pub(crate) server: Server,
    /// The TLS credentials. If present, each sender's certificate is checked.
    pub(crate) tls: Option<TlsContext>,
    /// Admits members and signs certificates; `None` without the CA key.
    pub(crate) issuer: Option<Arc<CertificateIssuer>>,
}

/// An authenticated sender and its certificate, kept to re-check each later message of a stream.
struct AuthenticatedSender {
    sender: Member,
    certificate: Option<CertificateRecord>,
}

impl GrpcService {
    /// Checks that the client certificate belongs to the current member that `header` names as the sender.
    fn authenticate<T>(
        &self,
        request: &Request<T>,
        header: Option<&Header>,
    ) -> Result<AuthenticatedSender, Status> {
        let sender = self.server.claimed_sender(header).map_err(to_status)?;
        self.check_sender_certificate(request, sender)
    }

    fn check_sender_certificate<T>(
        &self,
        request: &Request<T>,
        sender: Member,
    ) -> Result<AuthenticatedSender, Status> {
        let check = |tls: &TlsContext| {
            tls.check_member_certificate(&self.server.local, &sender, &client_chain(request))
        };
        let certificate = self.tls.as_ref().map(check).transpose();
        let certificate = certificate.map_err(to_status)?;
        Ok(AuthenticatedSender {
            sender,
            certificate,
        })
    }

    /// Checks that the certificate with which a stream was opened is still in the member list.
    fn recheck_certificate(&self, checked: &AuthenticatedSender) -> Result<(), RpcFailure> {
        let Some(presented) = checked.certificate else {
            return Ok(());
        };
        let view = self.server.local.member_list.current();
        check_certificate_in_member_list(&view, &checked.sender, presented)
    }

    async fn serve_append_stream(
        &self,
        mut request: Request<Streaming<Message>>,
    ) -> Result<BoxStream<'static, Result<Reply, Status>>, Status> {
        let first = first_message(&mut request).await?;
        let checked = self.authenticate(&request, first.header.as_ref())?;
        let service = self.clone();
        let rest = request.into_inner().map(move |message| {
            let message = message.map_err(|e| from_status(&e))?;
            service.recheck_certificate(&checked).map(|()| message)
        });
        let replies = self.server.dispatch_append_stream(first, rest.boxed());
        let replies = replies.map_err(to_status)?;
        Ok(replies.map(|reply| reply.map_err(to_status)).boxed())
    }

    /// Checks that a hello request comes from the member that it names as its source.
    fn check_hello_sender(&self, request: &Request<HelloRequest>) -> Result<(), Status> {
        if self.tls.is_none() {
            return Ok(());
        }

        let member = self.member_by_id(request.get_ref().source)?;
        self.check_sender_certificate(request, member).map(drop)
    }

    /// How and when the sender of `request` was removed, if its certificate belongs to a removed or replaced member.
    fn removal_notice_for_sender(&self, request: &Request<HelloRequest>) -> Option<RemovalNotice> {
        self.tls.as_ref()?;
        let source = NodeId(u8::try_from(request.get_ref().source).ok()?);
        let fingerprint =
            certificate_record_of_chain(&self.server.local, &client_chain(request))?.fingerprint;
        let view = self.server.local.member_list.current();
        view.removal_notice_for(source, fingerprint)
    }

    fn member_by_id(&self, source: u32) -> Result<Member, Status> {
        let node = NodeId(u8::try_from(source).unwrap_or_default());
        self.server.member(node).map_err(to_status)
    }

    fn issuer(&self) -> Result<&CertificateIssuer, Status> {
        self.issuer.as_deref().ok_or_else(|| {
            let name = &self.server.local.member.name;
            Status::unimplemented(format!("{name} cannot add members: use another node"))
        })
    }
}

async fn first_message<T>(request: &mut Request<Streaming<T>>) -> Result<T, Status> {
    let first = request.get_mut().message().await?;
    first.ok_or_else(|| Status::invalid_argument("the stream is empty"))
}

#[tonic::async_trait]
impl Peering for GrpcService {
    type AppendStream = BoxStream<'static, Result<Reply, Status>>;

    async fn call(&self, request: Request<Message>) -> Result<Response<Reply>, Status> {
        self.authenticate(&request, request.get_ref().header.as_ref())?;
        let reply = self.server.handle_request(request.into_inner()).await;
        reply.map(Response::new).map_err(to_status)
    }

    async fn append(
        &self,
        request: Request<Streaming<Message>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let service = self.clone();
        // Send the response headers at once; an error in the first request becomes the first reply.
        let opened =
            futures::stream::once(async move { service.serve_append_stream(request).await });
        let replies = opened.flat_map(|opened| match opened {
            Ok(replies) => replies,
            Err(status) => futures::stream::iter([Err(status)]).boxed(),
        });
        Ok(Response::new(replies.boxed()))
    }

    async fn snapshot(
        &self,
        mut request: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<Reply>, Status> {
        let first = first_message(&mut request).await?;
        self.authenticate(&request, first.header.as_ref())?;
        let chunks = request.into_inner();
        let rest = chunks.map(|chunk| chunk.map_err(|e| from_status(&e)));
        let reply = self.server.handle_snapshot(first, rest.boxed()).await;
        reply.map(Response::new).map_err(to_status)
    }

    async fn hello(&self, request: Request<HelloRequest>) -> Result<Response<HelloReply>, Status> {
        if let Some(removal) = self.removal_notice_for_sender(&request) {
            return Ok(Response::new(
                self.server.hello_reply_for_removed_member(removal),
            ));
        }
        self.check_hello_sender(&request)?;
        let reply = self.server.handle_hello(request.get_ref());
        reply.map(Response::new).map_err(to_status)
    }

    async fn consult(
        &self,
        request: Request<ConsultRequest>,
    ) -> Result<Response<ConsultReply>, Status> {
        let local = &self.server.local;
        let AuthenticatedSender { sender, .. } =
            self.check_sender_certificate(&request, self.member_by_id(request.get_ref().source)?)?;
        // Peer RPCs have an operator's rights, and a witness's certificate may be easy to steal.
        let is_other_node = sender.kind == MemberKind::Node && sender.id != local.member.id;
        if !is_other_node || request.get_ref().cluster_id != local.cluster_id {
            return Err(Status::permission_denied(
                "only the other node of this cluster may send this request",
            ));
        }
        let ConsultRequest {
            question, trace, ..
        } = request.into_inner();
        let trace = crate::peers::traces::received_trace(trace.as_ref()).unwrap_or_default();
        let answer = local.rpc_handler.respond(question, trace).await;
        let answer = answer.map_err(to_status)?;
        Ok(Response::new(ConsultReply { answer }))
    }
}

#[tonic::async_trait]
impl Admission for GrpcService {
    /// Handles a join request. It needs no client certificate; the token's secret is checked instead.
    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinReply>, Status> {
        let reply = self
            .issuer()?
            .handle_join_request(request.into_inner())
            .await;
        reply.map(Response::new).map_err(to_status)
    }

    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<RenewReply>, Status> {
        let issuer = self.issuer()?;
        let member = self.member_by_id(request.get_ref().source)?;
        let checked = self.check_sender_certificate(&request, member)?;
        let sender = (checked.sender.id, checked.certificate);
        let reply = issuer
            .handle_renewal_request(sender, request.into_inner())
            .await;
        reply.map(Response::new).map_err(to_status)
    }
}

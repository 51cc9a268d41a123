//! Authorizes a request and limits its size, duration and concurrency, before the body is read.
//!
//! - Requests with a current member certificate go to the service.
//! - Join requests are limited to a few at a time, with a short timeout.
//! - A certificate that the CA signed but the list lacks gets the join limits. It belongs to a
//!   removed member, which must be able to learn of its removal.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::Semaphore;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::transport::server::{TcpConnectInfo, TlsConnectInfo};
use tower::{Layer, Service};

use super::buffered_body::BufferedBody;
use crate::network::grpc::tls::certificate_record_of_chain;
use crate::peers::local::LocalState;

/// The gRPC path of the join request, the only one that needs no client certificate.
const JOIN_RPC_PATH: &str = "/tandem.raft.Admission/Join";
/// The maximum number of concurrent join requests. It is ample, because a cluster has only three members.
const MAX_CONCURRENT_JOINS: usize = 16;
const JOIN_BODY_TIMEOUT: Duration = Duration::from_secs(3);
pub(super) const MAX_JOIN_REQUEST_BYTES: usize = 16 << 10;

enum CallerKind {
    /// The sender has a current member certificate, or the cluster does not use TLS.
    Member,
    /// The sender is joining, or has a certificate that the member list lacks. The join limits apply.
    JoiningNode,
    Anonymous,
}

/// A tower layer that authorizes gRPC requests and limits their size, duration and concurrency.
#[derive(Clone)]
pub(super) struct RequestLimitLayer {
    pub(super) local: Arc<LocalState>,
    pub(super) uses_tls: bool,
    pub(super) max_message_bytes: usize,
    join_permits: Arc<Semaphore>,
}

impl RequestLimitLayer {
    pub(super) fn new(local: &Arc<LocalState>, uses_tls: bool, max_message_bytes: usize) -> Self {
        Self {
            local: Arc::clone(local),
            uses_tls,
            max_message_bytes,
            join_permits: Arc::new(Semaphore::new(MAX_CONCURRENT_JOINS)),
        }
    }

    /// Classifies the sender of `request` by the path and the client certificate.
    fn classify_caller<B>(&self, request: &Request<B>) -> CallerKind {
        if request.uri().path() == JOIN_RPC_PATH {
            return CallerKind::JoiningNode;
        }
        if !self.uses_tls {
            return CallerKind::Member;
        }
        let connection = request.extensions().get::<TlsConnectInfo<TcpConnectInfo>>();
        let presented = connection.and_then(TlsConnectInfo::peer_certs);
        match presented.and_then(|chain| certificate_record_of_chain(&self.local, &chain)) {
            Some(presented)
                if self
                    .local
                    .member_list
                    .current()
                    .accepts_certificate(presented) =>
            {
                CallerKind::Member
            }
            Some(_) => CallerKind::JoiningNode,
            None => CallerKind::Anonymous,
        }
    }
}

impl<S> Layer<S> for RequestLimitLayer {
    type Service = RequestLimitService<S>;

    fn layer(&self, inner: S) -> RequestLimitService<S> {
        RequestLimitService {
            limits: self.clone(),
            inner,
        }
    }
}

/// A gRPC service wrapper that authorizes each request and limits its size, duration and concurrency.
#[derive(Clone)]
pub(super) struct RequestLimitService<S> {
    limits: RequestLimitLayer,
    inner: S,
}

impl<S> Service<Request<Body>> for RequestLimitService<S>
where
    S: Service<Request<Body>, Response = Response<Body>> + Clone + Send + 'static,
    S::Future: Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<S::Response, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        match self.limits.classify_caller(&request) {
            CallerKind::Member => {
                let max_message_bytes = self.limits.max_message_bytes;
                let request =
                    request.map(|body| Body::new(BufferedBody::new(body, max_message_bytes)));
                Box::pin(self.inner.call(request))
            }
            CallerKind::JoiningNode => self.handle_join(request),
            CallerKind::Anonymous => error_response(&Status::unauthenticated(
                "no certificate of a member of this cluster",
            )),
        }
    }
}

impl<S> RequestLimitService<S>
where
    S: Service<Request<Body>, Response = Response<Body>>,
    S::Future: Send + 'static,
    S::Error: 'static,
{
    fn handle_join(
        &mut self,
        request: Request<Body>,
    ) -> BoxFuture<'static, Result<Response<Body>, S::Error>> {
        let Ok(permit) = Arc::clone(&self.limits.join_permits).try_acquire_owned() else {
            return error_response(&Status::resource_exhausted(
                "too many concurrent join requests: retry",
            ));
        };
        let response = self.inner.call(request.map(|body| {
            let end = tokio::time::sleep(JOIN_BODY_TIMEOUT);
            Body::new(BufferedBody::new(body, MAX_JOIN_REQUEST_BYTES).with_deadline(end))
        }));
        Box::pin(async move {
            let response = response.await;
            drop(permit);
            response
        })
    }
}

fn error_response<E: 'static>(status: &Status) -> BoxFuture<'static, Result<Response<Body>, E>> {
    let response = status.clone().into_http();
    Box::pin(async { Ok(response) })
}

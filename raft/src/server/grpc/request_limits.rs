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
use crate::network::grpc::tls::identify;
use crate::peers::local::Local;

/// The one question that needs no certificate.
const JOIN: &str = "/tandem.raft.Admission/Join";
/// The maximum number of concurrent join requests. A cluster has three members.
const NEWCOMERS: usize = 16;
/// For a newcomer to say what it wants.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Largest question of somebody who is no member yet.
pub(super) const MAX_JOIN: usize = 16 << 10;

/// The class of a request's sender.
enum Caller {
    /// Its certificate is known.
    Member,
    /// It may have something short to say.
    JoiningNode,
    /// It shows nothing.
    Nobody,
}

/// Wraps a service in a [`RequestLimit`].
#[derive(Clone)]
pub(super) struct RequestLimitLayer {
    pub(super) local: Arc<Local>,
    /// Members show certificates.
    pub(super) secured: bool,
    /// Largest message of a member.
    pub(super) most: usize,
    newcomers: Arc<Semaphore>,
}

impl RequestLimitLayer {
    pub(super) fn new(local: &Arc<Local>, secured: bool, most: usize) -> Self {
        Self {
            local: Arc::clone(local),
            secured,
            most,
            newcomers: Arc::new(Semaphore::new(NEWCOMERS)),
        }
    }

    /// Who it is that asks.
    fn look<B>(&self, request: &Request<B>) -> Caller {
        if request.uri().path() == JOIN {
            return Caller::JoiningNode;
        }
        if !self.secured {
            return Caller::Member;
        }
        let connection = request.extensions().get::<TlsConnectInfo<TcpConnectInfo>>();
        let shown = connection.and_then(TlsConnectInfo::peer_certs);
        match shown.and_then(|chain| identify(&self.local, &chain)) {
            Some(shown) if self.local.roster.now().knows(shown) => Caller::Member,
            Some(_) => Caller::JoiningNode,
            None => Caller::Nobody,
        }
    }
}

impl<S> Layer<S> for RequestLimitLayer {
    type Service = RequestLimit<S>;

    fn layer(&self, inner: S) -> RequestLimit<S> {
        RequestLimit {
            watchman: self.clone(),
            inner,
        }
    }
}

/// A service wrapped by a [`RequestLimitLayer`].
#[derive(Clone)]
pub(super) struct RequestLimit<S> {
    watchman: RequestLimitLayer,
    inner: S,
}

impl<S> Service<Request<Body>> for RequestLimit<S>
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
        match self.watchman.look(&request) {
            Caller::Member => {
                let most = self.watchman.most;
                let request = request.map(|body| Body::new(BufferedBody::new(body, most)));
                Box::pin(self.inner.call(request))
            }
            Caller::JoiningNode => self.handle_join(request),
            Caller::Nobody => refused(&Status::unauthenticated(
                "no certificate of a member of this cluster",
            )),
        }
    }
}

impl<S> RequestLimit<S>
where
    S: Service<Request<Body>, Response = Response<Body>>,
    S::Future: Send + 'static,
    S::Error: 'static,
{
    /// Hears something short, from a few at a time.
    fn handle_join(
        &mut self,
        request: Request<Body>,
    ) -> BoxFuture<'static, Result<Response<Body>, S::Error>> {
        let Ok(place) = Arc::clone(&self.watchman.newcomers).try_acquire_owned() else {
            return refused(&Status::resource_exhausted(
                "too many concurrent join requests: retry",
            ));
        };
        let answer = self.inner.call(request.map(|body| {
            let end = tokio::time::sleep(TIMEOUT);
            Body::new(BufferedBody::new(body, MAX_JOIN).until(end))
        }));
        Box::pin(async move {
            let answer = answer.await;
            drop(place);
            answer
        })
    }
}

fn refused<E: 'static>(status: &Status) -> BoxFuture<'static, Result<Response<Body>, E>> {
    let response = status.clone().into_http();
    Box::pin(async { Ok(response) })
}

//! Relays a call to the peer as undecoded bytes, together with the authenticated caller.

use http_body_util::{BodyExt as _, Full, Limited};
use tonic::body::Body;
use tonic::codegen::Bytes;
use tonic::codegen::http::{HeaderMap, Request, Response};
use tonic::{Code, Status};
use types::access::Caller;

use super::execute::execute_call;
use super::{MAX_REQUEST_BYTES, error};
use crate::backend::ports::{Node, RelayedCall, RelayedReply};
use crate::backend::slot::BackendSlot;

/// Maximum size of a relayed reply, half the limit on messages between members.
const MAX_REPLY_BYTES: usize = 32 << 20;

pub(super) async fn forward_to_peer(
    local: &dyn Node,
    peer: String,
    caller: Caller,
    request: Request<Body>,
) -> Result<Response<Body>, Status> {
    let path = request.uri().path().to_owned();
    let body = collect_body(request.into_body(), MAX_REQUEST_BYTES).await?;
    let reply = local
        .relay_call_to_peer(peer, RelayedCall { caller, path, body })
        .await;
    let RelayedReply(reply) = reply.map_err(|error| error::to_grpc_status(&error))?;
    let body = reply.map_err(|(code, message)| Status::new(Code::from(code), message))?;
    let mut trailers = HeaderMap::new();
    Status::ok("").add_header(&mut trailers)?;
    let body = Full::new(Bytes::from(body)).with_trailers(async { Some(Ok(trailers)) });
    let response = Response::builder().header("content-type", "application/grpc");
    response
        .body(Body::new(body))
        .map_err(|error| Status::internal(error.to_string()))
}

impl RelayedCall {
    /// Executes the call locally. The relaying node has already authorized the caller.
    pub async fn execute(self, slot: &BackendSlot) -> RelayedReply {
        let reply = async {
            let request = grpc_request(&self.path, self.body)?;
            reply_body(execute_call(slot, self.caller, request).await?).await
        };
        let flatten = |status: Status| (status.code().into(), status.message().to_owned());
        RelayedReply(reply.await.map_err(flatten))
    }
}

pub(super) fn grpc_request(path: &str, body: Vec<u8>) -> Result<Request<Body>, Status> {
    let request = Request::post(path).header("content-type", "application/grpc");
    let request = request.body(Body::new(Full::from(body)));
    request.map_err(|error| error::invalid_argument(&error))
}

/// The body of a successful call's `response`, or the status of a failed one.
pub(super) async fn reply_body(response: Response<Body>) -> Result<Vec<u8>, Status> {
    match Status::from_header_map(response.headers()) {
        Some(status) => Err(status),
        None => collect_body(response.into_body(), MAX_REPLY_BYTES).await,
    }
}

async fn collect_body(body: Body, max_bytes: usize) -> Result<Vec<u8>, Status> {
    let collected = Limited::new(body, max_bytes).collect().await;
    let collected = collected
        .map_err(|error| Status::out_of_range(format!("cannot relay the message: {error}")))?;
    Ok(collected.to_bytes().into())
}

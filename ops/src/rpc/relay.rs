//! Relays a call to the peer as undecoded bytes, together with the authenticated caller.

use http_body_util::{BodyExt as _, Full, Limited};
use tonic::body::Body;
use tonic::codegen::Bytes;
use tonic::codegen::http::{HeaderMap, Request, Response};
use tonic::{Code, Status};
use types::access::Caller;

use super::error;
use super::operator::MAX_REQUEST_BYTES;
use crate::backend::management::{ManagementPort, Relayed, RelayedReply};

/// Maximum size of a relayed reply, half the limit on messages between members.
pub(crate) const MAX_REPLY_BYTES: usize = 32 << 20;

pub(crate) async fn forward(
    port: &dyn ManagementPort,
    node: String,
    caller: Caller,
    request: Request<Body>,
) -> Result<Response<Body>, Status> {
    let path = request.uri().path().to_owned();
    let body = collect_body(request.into_body(), MAX_REQUEST_BYTES).await?;
    let reply = port.relay(node, Relayed { caller, path, body }).await;
    let RelayedReply(reply) = reply.map_err(|error| error::status(&error))?;
    let body = reply.map_err(|(code, message)| Status::new(Code::from(code), message))?;
    let mut trailers = HeaderMap::new();
    Status::ok("").add_header(&mut trailers)?;
    let body = Full::new(Bytes::from(body)).with_trailers(async { Some(Ok(trailers)) });
    let response = Response::builder().header("content-type", "application/grpc");
    response
        .body(Body::new(body))
        .map_err(|error| Status::internal(error.to_string()))
}

pub(crate) async fn collect_body(body: Body, max_bytes: usize) -> Result<Vec<u8>, Status> {
    let collected = Limited::new(body, max_bytes).collect().await;
    let collected = collected
        .map_err(|error| Status::out_of_range(format!("cannot relay the message: {error}")))?;
    Ok(collected.to_bytes().into())
}

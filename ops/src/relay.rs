//! Relays a call to the peer as undecoded bytes, together with the authenticated caller.

use http_body_util::{BodyExt as _, Full, Limited};
use serde::{Deserialize, Serialize};
use tonic::body::Body;
use tonic::codegen::Bytes;
use tonic::codegen::http::{HeaderMap, Request, Response};
use tonic::{Code, Status};
use types::access::Caller;

use crate::management::ManagementPort;
use crate::place::Place;
use crate::server::LARGEST_REQUEST;
use crate::{gate, refusal};

/// Largest reply that is carried back: members' messages may be twice that.
pub(crate) const LARGEST_REPLY: usize = 32 << 20;

/// A call relayed between nodes.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Relayed {
    caller: Caller,
    path: String,
    body: Vec<u8>,
}

/// The reply body, or a gRPC status code and message.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct RelayedReply(Result<Vec<u8>, (i32, String)>);

impl Relayed {
    /// Answers it at `place`. Whoever brings it vouches for its caller.
    pub async fn answer(self, place: &Place) -> RelayedReply {
        let answered = async {
            let request = Request::post(self.path).header("content-type", "application/grpc");
            let request = request.body(Body::new(Full::new(Bytes::from(self.body))));
            let request = request.map_err(|error| refusal::invalid(&error))?;
            let response = gate::serve(place, self.caller, request).await;
            match Status::from_header_map(response.headers()) {
                Some(status) => Err(status),
                None => whole(response.into_body(), LARGEST_REPLY).await,
            }
        };
        RelayedReply(
            answered
                .await
                .map_err(|status| (status.code().into(), status.message().to_owned())),
        )
    }
}

pub(crate) async fn pass_on(
    port: &dyn ManagementPort,
    node: String,
    caller: Caller,
    request: Request<Body>,
) -> Result<Response<Body>, Status> {
    let path = request.uri().path().to_owned();
    let body = whole(request.into_body(), LARGEST_REQUEST).await?;
    let reply = port.relay(node, Relayed { caller, path, body }).await;
    let RelayedReply(reply) = reply.map_err(|error| refusal::status(&error))?;
    let body = reply.map_err(|(code, message)| Status::new(Code::from(code), message))?;
    let mut trailers = HeaderMap::new();
    Status::ok("").add_header(&mut trailers)?;
    let body = Full::new(Bytes::from(body)).with_trailers(async { Some(Ok(trailers)) });
    let response = Response::builder().header("content-type", "application/grpc");
    response
        .body(Body::new(body))
        .map_err(|error| Status::internal(error.to_string()))
}

pub(crate) async fn whole(body: Body, most: usize) -> Result<Vec<u8>, Status> {
    let collected = Limited::new(body, most).collect().await;
    let collected = collected
        .map_err(|error| Status::out_of_range(format!("cannot relay the message: {error}")))?;
    Ok(collected.to_bytes().into())
}

//! The calls of the operator API. The build script generates their table from each method's `call` option.

use bytes::{Buf as _, BufMut as _, Bytes};
use prost::Message;
use serde::Serialize;
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

use crate::stamp::HasReplyHeader;

/// A request of the operator API. Each request type belongs to one gRPC method.
pub trait Call: Message + Default + Serialize + 'static {
    /// The method's reply.
    type Reply: Message + Default + Serialize + HasReplyHeader + 'static;

    /// The name, REST routes and access rules of the request's gRPC method.
    const SPEC: &'static CallSpec;
}

/// The name and the `call` option of a gRPC method. A string that the option omits is empty.
#[derive(Debug)]
pub struct CallSpec {
    /// The method's name, such as `ShowDhcp`. It is unique among all services.
    pub name: &'static str,
    /// The service's name, such as `Operator`.
    pub service: &'static str,
    /// The gRPC request path.
    pub path: &'static str,
    /// The REST path for `GET`, below `/api/v1`.
    pub get: &'static str,
    /// The REST path for `POST`.
    pub post: &'static str,
    /// The REST path for `PUT`.
    pub put: &'static str,
    /// The REST path for `PATCH`.
    pub patch: &'static str,
    /// The HTTP-specific behaviour of the REST route.
    pub kind: RouteKind,
    /// The field of the reply that a paginated route divides into pages.
    pub list: &'static str,
    /// The capabilities that the caller needs.
    pub requires: Requirement,
    /// Whether the audit log records the call and its fields, which must then contain no secret.
    pub audited: bool,
    /// The call's timeout in seconds, instead of the server's default of five.
    pub timeout_s: Option<u32>,
    /// The timeout in seconds for a call that may still take effect after it has timed out. The timeout error then says
    /// that the outcome is unknown.
    pub outcome_timeout_s: Option<u32>,
    /// The files of the support bundle that store a reply to this call, each as `NAME` or `NAME?FIELD=VALUE`.
    pub bundle: &'static [&'static str],
}

/// The HTTP-specific behaviour of a REST route.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RouteKind {
    /// The route only converts between JSON and protobuf.
    Plain,
    /// A list in the reply is paginated.
    Pages,
    /// A list in the reply is paginated, starting from its end.
    PagesBack,
    /// The reply's revision is sent as its `ETag`.
    Tagged,
    /// The request changes the configuration, and must name its base revision in `If-Match` or `base`.
    Conditional,
    /// The request concerns the active role, so it goes to the active node unless it names a node.
    ToActive,
}

/// The capabilities that an authenticated caller needs for a call.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Requirement {
    /// Requires all capabilities, without resource restrictions. This is the default, and suits calls that reveal
    /// secrets.
    Everything,
    /// Requires only authentication.
    Nothing,
    /// Requires the `config-read` capability.
    ConfigRead,
    /// Requires the `config-write` capability.
    ConfigWrite,
    /// Requires the `provisioning` capability.
    Provisioning,
}

include!(concat!(env!("OUT_DIR"), "/calls.rs"));

macro_rules! list_calls {
    ($($request:ident)*) => {
        /// The `CallSpec` of every method of the operator API.
        pub static CALLS: &[&CallSpec] = &[$(<crate::ops::$request as Call>::SPEC),*];
    };
}
with_calls!(list_calls);

/// A gRPC codec for messages that are already encoded. With it, tonic's generic code is compiled once for all calls.
#[derive(Clone, Copy, Debug)]
pub struct RawCodec;

impl Codec for RawCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

impl CallSpec {
    /// The HTTP method and the path of each of the call's REST routes.
    pub fn routes(&self) -> impl Iterator<Item = (&'static str, &'static str)> + use<> {
        let all = [
            ("GET", self.get),
            ("POST", self.post),
            ("PUT", self.put),
            ("PATCH", self.patch),
        ];
        all.into_iter().filter(|(_, path)| !path.is_empty())
    }
}

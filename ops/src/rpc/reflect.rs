//! Calls gRPC methods by name, with JSON requests and replies.

use std::sync::LazyLock;

use bytes::Bytes;
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor};
use serde_json::{Map, Value};
use tonic::Status;
use types::access::Caller;

use super::relay::{grpc_request, reply_body};
use super::{dispatch, error, json};
use crate::backend::slot::BackendSlot;

static METHODS: LazyLock<Vec<MethodDescriptor>> = LazyLock::new(|| {
    let schema = DescriptorPool::decode(proto::FILE_DESCRIPTOR_SET).unwrap_or_default();
    let services = schema.services();
    let services = services.filter(|it| it.package_name() == "tandem.ops");
    let methods = services.flat_map(|it| it.methods().collect::<Vec<_>>());
    methods.collect()
});

/// The descriptor of the gRPC method `name`.
pub fn method_descriptor(name: &str) -> Result<&'static MethodDescriptor, Status> {
    let found = METHODS.iter().find(|call| call.name() == name);
    found.ok_or_else(|| Status::internal("the schema has no such call"))
}

/// Encodes the JSON `fields` as a request of the gRPC method `name`.
pub fn encode_request(name: &str, fields: &Map<String, Value>) -> Result<Vec<u8>, Status> {
    let message = json::message_from_json(method_descriptor(name)?.input(), fields);
    Ok(message
        .map_err(|why| error::invalid_argument(&why))?
        .encode_to_vec())
}

/// Decodes a reply of the gRPC method `name` into JSON.
pub fn decode_reply(name: &str, message: Bytes) -> Result<Value, Status> {
    let reply = DynamicMessage::decode(method_descriptor(name)?.output(), message);
    Ok(json::message_to_json(
        &reply.map_err(|error| Status::internal(error.to_string()))?,
    ))
}

/// Calls the gRPC method `name` with an encoded `message` as `caller`, locally or at `node`.
pub(crate) async fn call_encoded(
    slot: &BackendSlot,
    (caller, node): (Caller, Option<String>),
    name: &str,
    message: &[u8],
) -> Result<Bytes, Status> {
    /// Length of the gRPC message prefix: a compression flag and the message length.
    const GRPC_PREFIX_BYTES: usize = 5;
    let length = u32::try_from(message.len()).map_err(|error| error::invalid_argument(&error))?;
    let body = [&[0][..], &length.to_be_bytes(), message].concat();
    let path = format!(
        "/{}/{name}",
        method_descriptor(name)?.parent_service().full_name()
    );
    let request = grpc_request(&path, body)?;
    let reply =
        reply_body(dispatch::authorize_and_route(slot, caller, node, request).await?).await?;
    let start = GRPC_PREFIX_BYTES.min(reply.len());
    Ok(Bytes::from(reply).slice(start..))
}

/// As [`call_encoded`], with a JSON request and reply.
pub(crate) async fn call_by_name(
    slot: &BackendSlot,
    caller_and_node: (Caller, Option<String>),
    name: &str,
    fields: &Map<String, Value>,
) -> Result<Value, Status> {
    let message = encode_request(name, fields)?;
    decode_reply(
        name,
        call_encoded(slot, caller_and_node, name, &message).await?,
    )
}

#[cfg(test)]
mod tests {
    use prost_reflect::Kind;

    use super::*;

    #[test]
    fn request_fields_have_supported_types_and_no_reserved_parameter_names() {
        for field in METHODS
            .iter()
            .flat_map(|call| call.input().fields().collect::<Vec<_>>())
        {
            let is_plain =
                [Kind::Bool, Kind::String, Kind::Uint32, Kind::Uint64].contains(&field.kind());
            assert!(
                (is_plain || field.is_map()) && !["node", "offset"].contains(&field.name()),
                "{}",
                field.full_name()
            );
        }
    }

    #[test]
    fn rest_reply_equals_the_cli_json_output() {
        let reply = proto::ops::HaReply {
            reasons: vec!["late".into()],
            peer: Some(proto::ops::HaPeer::default()),
            links: vec![proto::ops::HaLink {
                loss_percent: Some(0.5),
                rtt_us: Some(0),
                ..Default::default()
            }],
            ..Default::default()
        };
        let reflected = DynamicMessage::decode(
            method_descriptor("ShowHa").unwrap().output(),
            &*reply.encode_to_vec(),
        )
        .unwrap();
        assert_eq!(
            json::message_to_json(&reflected),
            serde_json::to_value(reply).unwrap()
        );
    }
}

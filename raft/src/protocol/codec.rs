//! Decodes request payloads, and builds replies and failures.

use proto::raft::{Header, Reply, Request as Message};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::transport::RpcFailure;
use super::{checksum, entry_run};
use crate::group::{AppendRequest, Group};
use crate::store::{decode, encode};

pub(crate) fn invalid_request_error(reason: impl Into<String>) -> RpcFailure {
    RpcFailure::Invalid(reason.into())
}

pub(crate) fn refused_request_error(reason: impl Into<String>) -> RpcFailure {
    RpcFailure::Refused(reason.into())
}

pub(crate) fn broken_rpc_error<E: std::fmt::Display>(error: E) -> RpcFailure {
    RpcFailure::Broken(error.to_string())
}

pub(crate) fn require_header(header: Option<&Header>) -> Result<&Header, RpcFailure> {
    header.ok_or_else(|| invalid_request_error("no header"))
}

pub(crate) fn encode_reply<T: Serialize>(value: &T) -> Result<Reply, RpcFailure> {
    let payload = encode(value).map_err(broken_rpc_error)?;
    Ok(checksum::reply_with_checksum(payload.into()))
}

/// Verifies the checksum of `reply`, and decodes its payload.
pub(crate) fn decode_reply<T: DeserializeOwned>(reply: &Reply) -> Result<T, RpcFailure> {
    decode(checksum::verify_reply(reply)?).map_err(broken_rpc_error)
}

pub(crate) fn decode_request<T: DeserializeOwned>(payload: &[u8]) -> Result<T, RpcFailure> {
    decode(payload).map_err(|error| invalid_request_error(error.to_string()))
}

/// Decodes the append request in `message`, in plain or run-length encoding.
pub(crate) fn decode_append<G: Group>(message: &Message) -> Result<AppendRequest<G>, RpcFailure> {
    match message.form {
        entry_run::ENCODING_PLAIN | entry_run::ENCODING_PLAIN_WITH_IDLE_FLAG => {
            decode_request(&message.payload)
        }
        entry_run::ENCODING_RUN_LENGTH => entry_run::decode_run_length::<G>(&message.payload)
            .map_err(|error| invalid_request_error(error.to_string())),
        _ => Err(invalid_request_error("unknown entry encoding")),
    }
}

//! Decodes request payloads, and builds replies and failures.

use openraft::raft::AppendEntriesRequest;
use proto::raft::{Reply, Request as Message};
use serde::Serialize;

use super::transport::Failure;
use super::{checksum, entry_run};
use crate::group::{Group, Types};
use crate::store::{decode, encode};

pub(crate) fn bad(reason: impl Into<String>) -> Failure {
    Failure::Invalid(reason.into())
}

pub(crate) fn wrong(reason: impl Into<String>) -> Failure {
    Failure::Refused(reason.into())
}

pub(crate) fn ended<E: std::fmt::Display>(error: E) -> Failure {
    Failure::Broken(error.to_string())
}

pub(crate) fn reply<T: Serialize>(value: &T) -> Result<Reply, Failure> {
    let payload = encode(value).map_err(|error| Failure::Broken(error.to_string()))?;
    Ok(checksum::reply(payload.into()))
}

pub(crate) fn question<T: serde::de::DeserializeOwned>(payload: &[u8]) -> Result<T, Failure> {
    decode(payload).map_err(|error| bad(error.to_string()))
}

/// The entries that a message carries, in whatever form.
pub(crate) fn entries<G: Group>(
    message: &Message,
) -> Result<AppendEntriesRequest<Types<G>>, Failure> {
    match message.form {
        entry_run::WHOLE => question(&message.payload),
        entry_run::RUN => {
            entry_run::unpack::<G>(&message.payload).map_err(|error| bad(error.to_string()))
        }
        _ => Err(bad("unknown entry encoding")),
    }
}

//! Formats Raft messages for simulator traces.

use openraft::raft::StreamAppendResult;
use proto::raft::{Kind, Reply, Request};

use super::checksum;
use super::codec::{decode_append, decode_request};
use super::transport::RpcFailure;
use crate::group::{ControlGroup, Group, GroupName, InMemoryStateGroup, TypeConfig};

/// Formats the entry count, previous log ID and commit index of `message`; `None` if it is not an append request.
pub fn describe_entries(message: &Request) -> Option<String> {
    let group = message.header.as_ref()?.group;
    if message.kind() != Kind::Append {
        return None;
    }
    let decoded = match GroupName::from_wire(group)? {
        GroupName::Control => describe_append::<ControlGroup>(message),
        GroupName::State => describe_append::<InMemoryStateGroup>(message),
    };
    Some(decoded.unwrap_or_else(|failure| failure.to_string()))
}

fn describe_append<G: Group>(message: &Request) -> Result<String, RpcFailure> {
    let request = decode_append::<G>(message)?;
    let format_id =
        |at: Option<_>| at.map_or_else(|| "the beginning".to_owned(), |at| format!("{at}"));
    let count = request.entries.len();
    let after = format_id(request.prev_log_id);
    let commit = format_id(request.leader_commit);
    Ok(format!("{count} after {after}, committed up to {commit}"))
}

/// Formats the reply to one append request on a stream: the matched log ID, or the error.
pub fn describe_append_reply(reply: &Reply) -> String {
    // Log IDs have the same encoding in both groups.
    let decoded = checksum::verify_reply(reply)
        .and_then(decode_request::<StreamAppendResult<TypeConfig<ControlGroup>>>);
    match decoded {
        Ok(Ok(Some(at))) => format!("has {at}"),
        Ok(Ok(None)) => "has nothing".to_owned(),
        Ok(Err(refused)) => refused.to_string(),
        Err(failure) => failure.to_string(),
    }
}

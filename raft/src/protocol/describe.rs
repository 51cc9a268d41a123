//! Formats Raft messages for simulator traces.

use openraft::raft::StreamAppendResult;
use proto::raft::{Kind, Reply, Request};

use super::checksum;
use super::codec::{entries, question};
use super::transport::Failure;
use crate::group::{ControlGroup, Group, GroupName, MemoryGroup, Types};

/// The entries that `message` carries and where they belong, if it is about entries.
pub fn describe_entries(message: &Request) -> Option<String> {
    let group = message.header.as_ref()?.group;
    if message.kind() != Kind::Append {
        return None;
    }
    let said = match GroupName::from_wire(group)? {
        GroupName::Control => request::<ControlGroup>(message),
        GroupName::State => request::<MemoryGroup>(message),
    };
    Some(said.unwrap_or_else(|failure| failure.to_string()))
}

fn request<G: Group>(message: &Request) -> Result<String, Failure> {
    let request = entries::<G>(message)?;
    let place = |at: Option<_>| at.map_or_else(|| "the beginning".to_owned(), |at| format!("{at}"));
    let count = request.entries.len();
    let (after, agreed) = (place(request.prev_log_id), place(request.leader_commit));
    Ok(format!("{count} after {after}, committed up to {agreed}"))
}

/// What `reply` says of the entries of one question on a stream.
pub fn describe_progress(reply: &Reply) -> String {
    // Places in a log look the same in both groups.
    let said = checksum::open(reply).and_then(question::<StreamAppendResult<Types<ControlGroup>>>);
    match said {
        Ok(Ok(Some(at))) => format!("has {at}"),
        Ok(Ok(None)) => "has nothing".to_owned(),
        Ok(Err(refused)) => refused.to_string(),
        Err(failure) => failure.to_string(),
    }
}

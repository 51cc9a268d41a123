//! Opaque status messages that nodes exchange outside Raft, about once a second.
//!
//! A message travels in the hello reply, only to nodes and only if it has changed. It needs no
//! separate connection, timer or request.

use std::collections::BTreeMap;

use bytes::Bytes;
use parking_lot::Mutex;
use types::{Instant, NodeId};

/// The latest status message of each member.
#[derive(Debug, Default)]
pub(crate) struct StatusMessages {
    own: Mutex<StatusMessage>,
    /// At most one a number of a node, and there are 256 of those.
    others: Mutex<BTreeMap<NodeId, Received>>,
}

/// A status message and its sequence number in the sender's incarnation; 0 means none.
#[derive(Clone, Debug, Default)]
pub(crate) struct StatusMessage {
    pub(crate) number: u64,
    pub(crate) content: Bytes,
}

#[derive(Debug)]
struct Received {
    notice: StatusMessage,
    at: Instant,
}

impl StatusMessages {
    /// Replaces this member's notice.
    pub(crate) fn post(&self, content: Bytes) {
        let mut own = self.own.lock();
        own.number += 1;
        own.content = content;
    }

    /// This member's notice, unless it is the one that the asker has `seen`. One of an earlier life has
    /// another number soon enough.
    pub(crate) fn unseen(&self, seen: u64) -> Option<StatusMessage> {
        let own = self.own.lock();
        (own.number != 0 && own.number != seen).then(|| own.clone())
    }

    /// Another member's notice has come.
    pub(crate) fn heard(&self, member: NodeId, notice: StatusMessage, at: Instant) {
        self.others.lock().insert(member, Received { notice, at });
    }

    /// Number of the last notice of `member`; 0 for none.
    pub(crate) fn seen(&self, member: NodeId) -> u64 {
        self.of(member).map_or(0, |(notice, _)| notice.number)
    }

    /// The last notice of `member`, and when it came.
    pub(crate) fn of(&self, member: NodeId) -> Option<(StatusMessage, Instant)> {
        let others = self.others.lock();
        let heard = others.get(&member)?;
        Some((heard.notice.clone(), heard.at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_notice_is_told_until_it_has_been_seen() {
        let notices = StatusMessages::default();
        assert!(notices.unseen(0).is_none(), "nothing is posted yet");
        notices.post(Bytes::from_static(b"first"));
        let first = notices.unseen(0).unwrap();
        assert!(notices.unseen(first.number).is_none());
        notices.post(Bytes::from_static(b"second"));
        assert_eq!(
            notices.unseen(first.number).unwrap().content,
            Bytes::from_static(b"second")
        );
    }

    #[test]
    fn what_was_heard_is_kept_with_its_moment() {
        let notices = StatusMessages::default();
        let notice = StatusMessage {
            number: 7,
            content: Bytes::from_static(b"word"),
        };
        notices.heard(NodeId(2), notice, Instant::from_nanos(5));
        assert_eq!((notices.seen(NodeId(2)), notices.seen(NodeId(9))), (7, 0));
        let (_, at) = notices.of(NodeId(2)).unwrap();
        assert_eq!(at, Instant::from_nanos(5));
    }
}

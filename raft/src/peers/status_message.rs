//! Opaque status messages that nodes exchange outside Raft, about once a second.
//!
//! A message travels in the hello reply, only to nodes and only if it has changed. It needs no
//! separate connection, timer or request. Hellos are rare while the groups are quiet, so a new message
//! then triggers a hello request and travels in that.

use std::collections::BTreeMap;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;
use types::{Instant, NodeId};

#[derive(Debug, Default)]
pub(crate) struct StatusMessages {
    local: Mutex<StatusMessage>,
    /// The local status message, if it is new and has not yet been sent in a hello request.
    unsent: Mutex<Option<StatusMessage>>,
    post_notify: Notify,
    /// The last message from each other node, and its arrival time. Node IDs limit the map to 256 entries.
    received: Mutex<BTreeMap<NodeId, (StatusMessage, Instant)>>,
}

/// A node's status message for its peer. The sequence number restarts with the sender's process; 0 means none.
#[derive(Clone, Debug, Default)]
pub(crate) struct StatusMessage {
    pub(crate) sequence: u64,
    pub(crate) content: Bytes,
}

impl StatusMessages {
    /// Replaces this member's status message, and increments its sequence number.
    pub(crate) fn set_own_message(&self, content: Bytes) {
        let mut own = self.local.lock();
        own.sequence += 1;
        own.content = content;
        *self.unsent.lock() = Some(own.clone());
        self.post_notify.notify_waiters();
    }

    /// Waits until there is a message for [`Self::take_unsent`]. Cancel safe.
    pub(crate) async fn wait_for_unsent(&self) {
        let posted = self.post_notify.notified();
        if self.unsent.lock().is_none() {
            posted.await;
        }
    }

    /// This member's status message, if it was posted since the last call.
    pub(crate) fn take_unsent(&self) -> Option<StatusMessage> {
        self.unsent.lock().take()
    }

    /// This member's status message, unless the requester has already `seen` its sequence number.
    ///
    /// The numbers restart with the process, so `seen` may match by chance. That only delays delivery until the next
    /// message.
    pub(crate) fn own_message_if_changed_since(&self, seen: u64) -> Option<StatusMessage> {
        let own = self.local.lock();
        (own.sequence != 0 && own.sequence != seen).then(|| own.clone())
    }

    pub(crate) fn record_received(&self, member: NodeId, message: StatusMessage, at: Instant) {
        self.received.lock().insert(member, (message, at));
    }

    /// The sequence number of the last status message from `member`; 0 for none.
    pub(crate) fn last_sequence_from(&self, member: NodeId) -> u64 {
        self.last_message_from(member)
            .map_or(0, |(it, _)| it.sequence)
    }

    pub(crate) fn last_message_from(&self, member: NodeId) -> Option<(StatusMessage, Instant)> {
        self.received.lock().get(&member).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_message_is_sent_until_the_peer_has_seen_it() {
        let messages = StatusMessages::default();
        assert!(
            messages.own_message_if_changed_since(0).is_none(),
            "nothing is posted yet"
        );
        messages.set_own_message(Bytes::from_static(b"first"));
        let first = messages.own_message_if_changed_since(0).unwrap();
        assert!(
            messages
                .own_message_if_changed_since(first.sequence)
                .is_none()
        );
        messages.set_own_message(Bytes::from_static(b"second"));
        assert_eq!(
            messages
                .own_message_if_changed_since(first.sequence)
                .unwrap()
                .content,
            Bytes::from_static(b"second")
        );
    }

    #[test]
    fn received_status_message_is_stored_with_its_arrival_time() {
        let messages = StatusMessages::default();
        let message = StatusMessage {
            sequence: 7,
            content: Bytes::from_static(b"word"),
        };
        messages.record_received(NodeId(2), message, Instant::from_nanos(5));
        assert_eq!(
            (
                messages.last_sequence_from(NodeId(2)),
                messages.last_sequence_from(NodeId(9))
            ),
            (7, 0)
        );
        let (_, at) = messages.last_message_from(NodeId(2)).unwrap();
        assert_eq!(at, Instant::from_nanos(5));
    }
}

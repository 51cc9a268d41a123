//! Learns from bfdd which OSPF neighbours need a BFD session, and reports their failures to it.
//!
//! The node connects as the data plane of bfdd's distributed mode, so bfdd sends no packets. It reports a session as Up
//! only immediately before a failure: the OSPF daemons act on a change from Up to Down, which a restart of bfdd would
//! otherwise cause too.
//!
//! ```text
//!  message: version 1 │ zero 1 │ type 2 │ request ID 2 │ length 2 │ body, which starts with a session ID of 4 bytes
//! ```

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use runtime::mailbox::mailbox;
use runtime::{Clock, Mailbox, MailboxSender, watch};
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::task::JoinSet;
use types::Giid;

use crate::daemon::Daemon;
use crate::observation::json_items;
use crate::plan::giid_of_device;
use crate::vty::{Vty, VtyError, connect_in_directory};

/// The only name that Ubuntu's AppArmor profile permits. Before FRR 10.2, bfdd first creates an unused control socket
/// with this name, and then replaces it.
pub(crate) const DATA_PLANE_SOCKET_NAME: &str = "bfdd.sock";
const RECONNECT_INTERVAL: Duration = Duration::from_millis(100);
/// The number of failures that may wait for bfdd. OSPF's dead interval detects any further ones.
const FAILURE_QUEUE_CAPACITY: usize = 1_024;

const PROTOCOL_VERSION: u8 = 1;
const HEADER_LEN: u8 = 8;
const TYPE_STATE_CHANGE: u8 = 4;
const TYPE_COUNTERS_REQUEST: u8 = 5;
const TYPE_COUNTERS: u8 = 6;
const STATE_DOWN: u8 = 1;
const STATE_UP: u8 = 3;

/// An OSPF neighbour's interface and address.
type InterfaceAndAddress = (Giid, IpAddr);

/// The connection to one bfdd. It reconnects by itself, and closes on drop.
pub struct BfddLink {
    /// The OSPF neighbours, each with bfdd's ID for its session.
    session_ids: watch::Receiver<BTreeMap<InterfaceAndAddress, u32>>,
    failures: MailboxSender<InterfaceAndAddress>,
    _task: JoinSet<()>,
}

impl BfddLink {
    /// Connects, in a background task, to the bfdd whose sockets are in `socket_dir`.
    pub fn start(socket_dir: PathBuf, clock: Clock) -> Self {
        let (published, session_ids) = watch::channel(BTreeMap::new());
        let (failures, mut queued) = mailbox(FAILURE_QUEUE_CAPACITY);
        let mut task = JoinSet::new();
        task.spawn(async move {
            while let Err(error) = serve_connection(&socket_dir, &published, &mut queued).await {
                tracing::debug!(%error, "no connection to bfdd");
                let retry_at = clock.now() + RECONNECT_INTERVAL;
                clock.wait_until(Some(retry_at)).await;
            }
        });
        Self {
            session_ids,
            failures,
            _task: task,
        }
    }

    /// The OSPF neighbours in state 2-Way or later, on the interfaces with BFD.
    pub fn ospf_neighbors(&self) -> impl Iterator<Item = (Giid, IpAddr)> + use<> {
        Arc::unwrap_or_clone(self.session_ids.get()).into_keys()
    }

    /// Waits until [`Self::ospf_neighbors`] may have changed. Cancel safe.
    pub async fn changed(&mut self) -> Result<(), watch::Closed> {
        self.session_ids.changed().await
    }

    /// Makes the OSPF daemon end its adjacency with `neighbor`, if it has one.
    pub fn report_failure(&self, interface: Giid, neighbor: IpAddr) {
        let _else_found_by_timeout = self.failures.try_send((interface, neighbor));
    }
}

/// Serves one connection until it fails, or until `failures` closes.
async fn serve_connection(
    socket_dir: &Path,
    session_ids: &watch::Sender<BTreeMap<InterfaceAndAddress, u32>>,
    failures: &mut Mailbox<InterfaceAndAddress>,
) -> Result<(), VtyError> {
    // bfdd opens its vty after it has replaced the control socket.
    Vty::open(socket_dir, Daemon::Bfd).await?;
    let mut stream = connect_in_directory(socket_dir, DATA_PLANE_SOCKET_NAME).await?;
    let (mut received, mut may_have_changed) = (Vec::new(), true);
    loop {
        // The messages would also name the neighbours, but FRR 10 omits the interface of those it knew before.
        if may_have_changed {
            let mut vty = Vty::open(socket_dir, Daemon::Bfd).await?;
            session_ids.send_if_changed(parse_session_ids(&vty.show("bfd peers").await?));
        }
        let mut replies = Vec::new();
        // Cancel safe: both branches consume input only when they complete.
        may_have_changed = tokio::select! {
            failure = failures.next() => {
                let Some(neighbor) = failure else { return Ok(()) };
                if let Some(&id) = session_ids.get().get(&neighbor) {
                    replies = [STATE_UP, STATE_DOWN].map(|it| state_change_message(id, it)).concat();
                }
                false
            }
            count = stream.read_buf(&mut received) => {
                if count? == 0 {
                    return Err(std::io::Error::from(std::io::ErrorKind::UnexpectedEof).into());
                }
                consume_messages(&mut received, &mut replies)
            }
        };
        stream.write_all(&replies).await?;
    }
}

/// Removes the complete messages from `received`, and appends the replies to `replies`. Returns whether a message may
/// have added or deleted a session.
fn consume_messages(received: &mut Vec<u8>, replies: &mut Vec<u8>) -> bool {
    let mut may_have_changed = false;
    while let Some(&[_, _, _, kind, id_high, id_low, high, low]) = received.first_chunk() {
        let length = usize::from(u16::from_be_bytes([high, low]).max(HEADER_LEN.into()));
        if received.len() < length {
            break;
        }
        let body = received.drain(..length).skip(HEADER_LEN.into());
        if kind == TYPE_COUNTERS_REQUEST {
            // bfdd does nothing else until it has the reply: the session ID, padding and eight counters.
            let mut counters: Vec<_> = body.take(4).collect();
            counters.resize(72, 0);
            replies.extend(encode_message(TYPE_COUNTERS, [id_high, id_low], &counters));
        } else {
            may_have_changed = true;
        }
    }
    may_have_changed
}

fn state_change_message(session_id: u32, state: u8) -> Vec<u8> {
    // The remote discriminator, flags and timers precede the state. The diagnostic, multiplier and padding follow it.
    let body = [&session_id.to_be_bytes()[..], &[0; 20], &[state, 0, 0, 0]].concat();
    encode_message(TYPE_STATE_CHANGE, [0, 0], &body)
}

fn encode_message(kind: u8, request_id: [u8; 2], body: &[u8]) -> Vec<u8> {
    let length = u16::try_from(usize::from(HEADER_LEN) + body.len()).unwrap_or(u16::MAX);
    let start = [PROTOCOL_VERSION, 0, 0, kind];
    [&start[..], &request_id, &length.to_be_bytes(), body].concat()
}

fn parse_session_ids(peers: &Value) -> BTreeMap<InterfaceAndAddress, u32> {
    let parse = |peer: &Value| {
        let interface = giid_of_device(peer.get("interface")?.as_str()?)?;
        let address = peer.get("peer")?.as_str()?.parse().ok()?;
        let id = peer.get("id")?.as_u64()?.try_into().ok()?;
        Some(((interface, address), id))
    };
    json_items(peers).filter_map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_consumed_whole_however_the_stream_is_split() {
        let add_session = encode_message(2, [0, 0], &[7; 132]);
        let request = encode_message(TYPE_COUNTERS_REQUEST, [0, 9], &[1, 2, 3, 4]);
        let stream = [add_session, request].concat();
        for size in 1..=stream.len() {
            let (mut received, mut replies, mut changes) = (Vec::new(), Vec::new(), 0);
            for part in stream.chunks(size) {
                received.extend(part);
                changes += u8::from(consume_messages(&mut received, &mut replies));
            }
            assert_eq!((received.len(), changes, replies.len()), (0, 1, 80));
            assert!(replies.starts_with(&[1, 0, 0, 6, 0, 9, 0, 80, 1, 2, 3, 4]));
        }
    }

    #[test]
    fn message_with_an_impossible_length_is_skipped() {
        let mut received = vec![1, 0, 0, 2, 0, 0, 0, 0];
        assert!(consume_messages(&mut received, &mut Vec::new()));
        assert!(received.is_empty());
    }

    #[test]
    fn only_peers_on_punt_interfaces_are_listed() {
        let peers = serde_json::json!([
            {"peer": "fe80::2", "local": "fe80::1", "interface": "g2", "id": 4_000_000_000_u32},
            {"peer": "203.0.113.10", "id": 5},
        ]);
        let expected = [((Giid(2), "fe80::2".parse().unwrap()), 4_000_000_000)];
        assert_eq!(parse_session_ids(&peers), expected.into());
    }
}

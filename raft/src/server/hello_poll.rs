//! Polls the other members with hello requests and publishes their latest replies.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proto::raft::HelloReply;
use tokio::sync::watch;
use types::{Instant, NodeId};

use super::{Server, discovery};
use crate::network::requests::{HELLO_INTERVAL, between_nodes, hello_to, speaks_of_control};
use crate::peers::local::Local;
use crate::protocol::transport::Peers;

/// The same, where a witness is one of the two and has nothing new to say. An operator who waits to see
/// it silent waits for three seconds.
const WITNESS_HELLO_INTERVAL: Duration = Duration::from_millis(1_200);

/// Keeps hearing of the others, also of those who have nothing to say to this member: so a connection
/// is there when a vote is needed, and an operator sees who is silent. What they say is for whoever keeps
/// the lineage. On the way, what nobody goes on with is thrown away. Runs until it is dropped.
pub(crate) async fn poll_members(
    server: Server,
    peers: Peers,
    answers: watch::Sender<Vec<HelloReply>>,
) {
    let local = &server.local;
    let mut known = BTreeMap::<NodeId, Known>::new();
    loop {
        let now = local.clock.now();
        server.local.partials.sweep(now);
        let due = |node: &NodeId| known.get(node).is_none_or(|known| known.is_due(now));
        let due: BTreeSet<_> = local.others().filter(due).collect();
        let heard = hello_to(due.iter().copied(), local, &peers, HELLO_INTERVAL).await;
        let lineage = server.lineage.borrow().lineage;
        for answer in &heard {
            discovery::learn_members(local, lineage, answer);
        }
        let before = std::mem::take(&mut known);
        for node in local.others() {
            let answer = heard.iter().find(|answer| answer.node == u32::from(node.0));
            match (before.get(&node), answer) {
                (earlier, Some(answer)) => {
                    let next = Known::new(local, node, answer, earlier);
                    known.insert(node, next);
                }
                (Some(earlier), None) if !due.contains(&node) => {
                    known.insert(node, earlier.clone());
                }
                (Some(_) | None, None) => {}
            }
        }
        answers.send_replace(known.values().map(|known| known.answer.clone()).collect());
        tokio::time::sleep(HELLO_INTERVAL).await;
    }
}

/// What a member said last.
#[derive(Clone)]
struct Known {
    answer: HelloReply,
    /// When it has to be asked again.
    due: Instant,
}

impl Known {
    fn new(local: &Local, node: NodeId, answer: &HelloReply, earlier: Option<&Self>) -> Self {
        let without_figures = |answer: &HelloReply| HelloReply {
            control_committed: None,
            control_held: None,
            unix_s: 0,
            ..answer.clone()
        };
        let same = earlier
            .is_some_and(|earlier| without_figures(&earlier.answer) == without_figures(answer));
        let settled = same && speaks_of_control(answer) && answer.generation != 0;
        let now = local.clock.now();
        let rest = if settled && !between_nodes(local, node) {
            WITNESS_HELLO_INTERVAL
        } else {
            Duration::ZERO
        };
        Self {
            answer: answer.clone(),
            due: now + rest,
        }
    }

    fn is_due(&self, now: Instant) -> bool {
        now >= self.due
    }
}

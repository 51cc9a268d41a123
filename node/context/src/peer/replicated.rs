//! Replicates state that is small enough to be sent whole.

use std::time::Duration;

use runtime::watch;

use super::call::{Payload, PeerCall};
use super::client::PeerClient;
use super::replicator::{DEFAULT_MIN_EXCHANGE_INTERVAL, ExchangeOutcome, ReplicationStream};
use crate::inputs::WatchedInputs;
use crate::setup::Setup;

const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(2);

/// What the reply to a node's state contains.
#[derive(Clone, Copy, Eq, PartialEq)]
pub enum Direction {
    /// Nothing.
    ToPeer,
    /// The state of the node that replies.
    Both,
}

/// State that a node sends to the other one after each change, after each contact, and periodically. It needs no quorum.
pub trait Replicated: Clone + Send + Sync + 'static {
    type State: Payload;

    /// The number of the [`PeerCall`].
    const CALL_NUMBER: u8;
    const DIRECTION: Direction;
    const ACTOR_NAME: &'static str;
    const METRIC_LABEL: &'static str;
    const REFRESH_INTERVAL: Duration;
    const MIN_EXCHANGE_INTERVAL: Duration = DEFAULT_MIN_EXCHANGE_INTERVAL;

    /// The snapshots whose change needs an exchange, or changes [`Self::is_in_use`].
    fn changes(&self) -> WatchedInputs;

    /// Whether there is anything to replicate. If not, the stream has no timer and no metrics.
    fn is_in_use(&self) -> bool;

    /// This node's state; `None` if it has nothing to tell, as on a standby.
    fn local_state(&self) -> Option<Self::State>;

    /// Takes the other node's state. `None` refuses it, and the exchange is repeated.
    fn merge(&self, state: Self::State) -> impl Future<Output = Option<()>> + Send;

    /// Called when the other node is unreachable or has left the cluster.
    fn peer_lost(&self) {}
}

pub(crate) fn start<R: Replicated>(setup: &mut Setup<'_>, state: R) {
    let handlers = &mut *setup.peer_handlers;
    match R::DIRECTION {
        Direction::ToPeer => handlers.serve(
            PeerCall::new(R::CALL_NUMBER),
            &state,
            |ours: R, theirs| async move { ours.merge(theirs).await },
        ),
        Direction::Both => handlers.serve(
            PeerCall::new(R::CALL_NUMBER),
            &state,
            |ours: R, theirs| async move {
                ours.merge(theirs).await?;
                ours.local_state()
            },
        ),
    }
    let (changes, peer) = (state.changes(), setup.node.peer.clone());
    setup.stream(WholeStateStream {
        state,
        changes,
        peer,
    });
}

struct WholeStateStream<R> {
    state: R,
    changes: WatchedInputs,
    peer: PeerClient,
}

impl<R: Replicated> WholeStateStream<R> {
    async fn send<Reply: Payload>(&self, state: R::State) -> Option<Reply> {
        let call = PeerCall::new(R::CALL_NUMBER);
        self.peer.call(call, state, EXCHANGE_TIMEOUT).await.ok()
    }
}

impl<R: Replicated> ReplicationStream for WholeStateStream<R> {
    const ACTOR_NAME: &'static str = R::ACTOR_NAME;
    const METRIC_LABEL: &'static str = R::METRIC_LABEL;
    const MIN_EXCHANGE_INTERVAL: Duration = R::MIN_EXCHANGE_INTERVAL;

    fn refresh_interval(&self) -> Option<Duration> {
        self.state.is_in_use().then_some(R::REFRESH_INTERVAL)
    }

    async fn changed(&mut self) -> Result<(), watch::Closed> {
        self.changes.changed().await;
        Ok(())
    }

    async fn exchange(&mut self) -> ExchangeOutcome {
        let Some(state) = self.state.local_state() else {
            return ExchangeOutcome::Complete;
        };
        let exchanged = async {
            match R::DIRECTION {
                Direction::ToPeer => self.send::<()>(state).await,
                Direction::Both => self.state.merge(self.send(state).await?).await,
            }
        };
        exchanged
            .await
            .map_or(ExchangeOutcome::Failed, |()| ExchangeOutcome::Complete)
    }

    async fn peer_lost(&mut self) {
        self.state.peer_lost();
    }
}
